//! Which ACLs a link creates and deletes. Pure.
//!
//! Invariants:
//! - An ACL that only promoted topics need belongs to this cluster, and the link neither creates nor deletes it.
//! - A grant that its owner has revoked is deleted, or else listed. The link never creates it again.
//! - The denial with which an operator stops the source's producers is not copied.

use std::collections::BTreeSet;
use std::ops::Bound;

use jangbu_base::config::links::{selects_group, selects_topic};
use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::protocol::proto::links::{Finding, Spec};
use jangbu_base::security::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use jangbu_controller::links::Item;

pub(super) struct Sides<'a> {
    pub(super) spec: &'a Spec,
    pub(super) source: BTreeSet<Acl>,
    pub(super) local: BTreeSet<Acl>,
    /// Those that the link has created or taken over.
    pub(super) owned: BTreeSet<Acl>,
    pub(super) kept: BTreeSet<Item>,
    pub(super) mirrors: BTreeSet<String>,
    pub(super) promoted: BTreeSet<String>,
}

/// In the order in which it is carried out. No step in between allows more than the source does, before or after.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) keep: Vec<Item>,
    pub(super) release: Vec<Item>,
    pub(super) create: Vec<Acl>,
    pub(super) delete: Vec<Acl>,
    pub(super) findings: Vec<Finding>,
}

fn denies_writes(acl: &Acl) -> bool {
    (acl.permission, acl.operation) == (Permission::Deny, Operation::Write)
}

fn is_single(acl: &Acl) -> bool {
    acl.pattern_type == PatternType::Literal && acl.name != "*"
}

/// Those of `topics` that an ACL is for.
fn covered<'a>(acl: &'a Acl, topics: &'a BTreeSet<String>) -> impl Iterator<Item = &'a String> {
    let first = if acl.name == "*" && !is_single(acl) { "" } else { &acl.name };
    let following = topics.range::<str, _>((Bound::Included(first), Bound::Unbounded));
    following.take_while(|name| acl.resource_type == ResourceType::Topic && acl.covers(name))
}

fn covers_any(acl: &Acl, topics: &BTreeSet<String>) -> bool {
    covered(acl, topics).next().is_some()
}

/// A link for some topics copies only the ACLs that their applications need, and so none that administer the cluster.
fn is_wanted(spec: &Spec, mirrors: &BTreeSet<String>, acl: &Acl) -> bool {
    match acl.resource_type {
        _ if denies_writes(acl) && acl.principal == "User:*" => false,
        ResourceType::Topic if is_single(acl) => selects_topic(spec, &acl.name),
        ResourceType::Group if is_single(acl) => {
            spec.skips_groups || selects_group(spec, &acl.name)
        }
        _ if spec.topics.is_empty() => true,
        ResourceType::Topic => covers_any(acl, mirrors),
        ResourceType::Group | ResourceType::TransactionalId => true,
        _ => acl.operation == Operation::IdempotentWrite,
    }
}

impl Sides<'_> {
    pub(super) fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let grants = self.local.iter().filter(|acl| acl.permission == Permission::Allow);
        let moved: BTreeSet<_> = grants
            .filter(|acl| covers_any(acl, &self.promoted))
            .map(|acl| &*acl.principal)
            .collect();
        // An application that has moved needs more than the ACLs of its topics.
        let serves_moved = |acl: &Acl| {
            let is_for_clients =
                matches!(acl.resource_type, ResourceType::Group | ResourceType::TransactionalId)
                    || acl.operation == Operation::IdempotentWrite;
            is_for_clients && acl.permission == Permission::Allow && moved.contains(&*acl.principal)
        };
        let wanted = |acl: &&Acl| is_wanted(self.spec, &self.mirrors, acl);
        for acl in self.source.iter().filter(wanted).filter(|acl| !self.is_handed_over(acl)) {
            self.follow(acl, serves_moved(acl) || covers_any(acl, &self.promoted), &mut plan);
        }
        let is_gone = |acl: &&Acl| !(self.source.contains(acl) && wanted(acl));
        for acl in self.owned.iter().filter(is_gone) {
            if self.local.contains(acl) && (serves_moved(acl) || self.is_handed_over(acl)) {
                let detail = "was removed on the source, and stays for a promoted topic; remove it here if it is not needed";
                plan.list(Severity::Notice, acl, detail);
                continue;
            }
            let narrowed = |name: &String| Acl {
                name: name.clone(),
                pattern_type: PatternType::Literal,
                ..acl.clone()
            };
            if self.local.contains(acl) {
                plan.create.extend(covered(acl, &self.promoted).map(narrowed));
            }
            plan.delete.push(acl.clone());
        }
        self.kept.iter().for_each(|item| self.review(item, &mut plan));
        plan.create.sort_by_key(|acl| acl.permission != Permission::Deny);
        plan.delete.sort_by_key(|acl| acl.permission == Permission::Deny);
        plan
    }

    fn is_handed_over(&self, acl: &Acl) -> bool {
        covers_any(acl, &self.promoted) && !covers_any(acl, &self.mirrors)
    }

    /// `is_in_use` says that promoted topics depend on this ACL of the source too.
    fn follow(&self, acl: &Acl, is_in_use: bool, plan: &mut Plan) {
        let (shared, revoked) = (Item::SharedAcl(acl.clone()), Item::RevokedAcl(acl.clone()));
        let is_grant = acl.permission == Permission::Allow;
        if self.local.contains(acl) {
            if is_grant && !self.owned.contains(acl) && !self.kept.contains(&shared) {
                plan.keep.push(shared);
            }
        } else if self.kept.contains(&revoked)
            || (is_in_use && is_grant && (self.owned.contains(acl) || self.kept.contains(&shared)))
        {
            plan.list(
                Severity::Warning,
                acl,
                "was revoked here, but the source still has it; remove it there, or add it here",
            );
            plan.keep.extend(Some(revoked).filter(|it| !self.kept.contains(it)));
        } else if !(is_in_use && denies_writes(acl)) {
            plan.create.push(acl.clone());
        }
    }

    fn review(&self, item: &Item, plan: &mut Plan) {
        match item {
            Item::SharedAcl(acl) if !self.local.contains(acl) || self.is_handed_over(acl) => {
                plan.release.push(item.clone())
            }
            Item::SharedAcl(acl) if !self.source.contains(acl) => {
                let detail =
                    "was revoked on the source, but this cluster was given it too; remove it here";
                plan.list(Severity::Warning, acl, detail);
            }
            Item::RevokedAcl(acl) if self.local.contains(acl) || !self.source.contains(acl) => {
                plan.release.push(item.clone())
            }
            _ => {}
        }
    }
}

impl Plan {
    fn list(&mut self, severity: Severity, acl: &Acl, detail: &str) {
        self.findings.push(finding(
            Kind::Acl,
            severity,
            &acl.to_string(),
            &format!("the ACL {acl} {detail}"),
        ));
    }
}

/// For a former source with the ACLs `local`, of which the other cluster had copied `copied`: those that the reversed link owns, and
/// the grants that were revoked here too late to be followed.
///
/// A grant that was never copied is owned too, or its revocation on the other side could not be followed. Denials and rights on
/// the cluster are the exception, because their removal would grant access or lock out an administrator.
pub(crate) fn take_over(
    spec: &Spec,
    topics: &BTreeSet<String>,
    local: &BTreeSet<Acl>,
    copied: &BTreeSet<Acl>,
) -> (Vec<Acl>, Vec<Acl>) {
    let is_late_grant = |acl: &Acl| {
        let is_in_scope = spec.topics.is_empty() || (is_single(acl) && covers_any(acl, topics));
        // Without any copy, the other cluster may never have seen these ACLs.
        !copied.is_empty()
            && is_in_scope
            && acl.permission == Permission::Allow
            && acl.resource_type != ResourceType::Cluster
    };
    let wanted = local.iter().filter(|acl| is_wanted(spec, topics, acl));
    let owned = wanted.filter(|acl| copied.contains(acl) || is_late_grant(acl));
    let revoked = copied.difference(local).filter(|acl| acl.permission == Permission::Allow);
    (owned.cloned().collect(), revoked.cloned().collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn grant(user: &str, resource_type: ResourceType, name: &str) -> Acl {
        let (name, pattern_type) = name
            .strip_suffix('*')
            .map_or((name, PatternType::Literal), |it| (it, PatternType::Prefixed));
        Acl {
            principal: format!("User:{user}"),
            resource_type,
            name: name.to_owned(),
            pattern_type,
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        }
    }

    fn sides<'a>(spec: &'a Spec, source: &[Acl]) -> Sides<'a> {
        Sides {
            spec,
            source: source.iter().cloned().collect(),
            local: BTreeSet::new(),
            owned: BTreeSet::new(),
            kept: BTreeSet::new(),
            mirrors: ["a1", "a2"].map(str::to_owned).into(),
            promoted: BTreeSet::new(),
        }
    }

    /// Returns the number of findings.
    fn round(sides: &mut Sides<'_>) -> usize {
        let plan = sides.plan();
        sides.kept.extend(plan.keep);
        sides.kept.retain(|item| !plan.release.contains(item));
        for acl in plan.create {
            if sides.local.insert(acl.clone()) {
                sides.owned.insert(acl);
            }
        }
        for acl in plan.delete {
            assert!(sides.owned.remove(&acl), "only an owned ACL is deleted");
            sides.local.remove(&acl);
        }
        plan.findings.len()
    }

    #[test]
    fn a_promoted_topic_keeps_its_acls_and_its_revocations() {
        let spec = Spec::default();
        let [own, prefix, group, intern, other] = [
            grant("shop", ResourceType::Topic, "a1"),
            grant("audit", ResourceType::Topic, "a*"),
            grant("shop", ResourceType::Group, "g"),
            grant("intern", ResourceType::Topic, "a1"),
            grant("late", ResourceType::Topic, "a2"),
        ];
        let mut sides = sides(&spec, &[own.clone(), prefix, group.clone(), intern.clone(), other]);
        round(&mut sides);
        sides.promoted.extend(sides.mirrors.take("a1"));
        sides.local.remove(&intern);
        sides.source = [intern].into();
        assert_eq!(round(&mut sides), 2, "what stays is listed");
        assert_eq!(sides.local, [own, grant("audit", ResourceType::Topic, "a1"), group].into());
    }

    #[test]
    fn a_grant_of_both_clusters_stays_but_its_revocation_is_listed() {
        let (spec, both) = (Spec::default(), grant("ada", ResourceType::Topic, "a1"));
        let mut sides = sides(&spec, std::slice::from_ref(&both));
        sides.local.insert(both.clone());
        assert_eq!(round(&mut sides), 0);
        sides.source.clear();
        assert_eq!((round(&mut sides), sides.local.contains(&both)), (1, true));
        sides.local.clear();
        assert_eq!((round(&mut sides), sides.kept.len()), (0, 0));
    }

    proptest! {
        /// Steps grant and revoke on the active cluster, follow, or fail over and reverse.
        #[test]
        fn a_revoked_grant_never_returns_to_the_cluster_that_revoked_it(steps in prop::collection::vec((0..4u8, 0..3usize), 0..40)) {
            let spec = Spec::default();
            let mut sides = sides(&spec, &[grant("admin", ResourceType::Topic, "a1")]);
            round(&mut sides);
            // By cluster. Every grant is new, so none has a reason to return.
            let (mut revoked, mut active) = ([BTreeSet::new(), BTreeSet::new()], 0);
            for (number, (step, choice)) in steps.into_iter().enumerate() {
                match step {
                    0 => drop(sides.source.insert(grant(&format!("u{number}"), ResourceType::Topic, "a1"))),
                    1 => {
                        let chosen = sides.source.iter().nth(1 + choice).cloned();
                        revoked[active].extend(chosen.and_then(|acl| sides.source.take(&acl)));
                    }
                    2 => {
                        let listed = round(&mut sides);
                        prop_assert!(sides.local.is_subset(&sides.source));
                        prop_assert_eq!(sides.source.difference(&sides.local).count(), listed);
                    }
                    _ => {
                        let (owned, late) = take_over(&spec, &sides.mirrors, &sides.source, &sides.owned);
                        std::mem::swap(&mut sides.source, &mut sides.local);
                        sides.owned = owned.into_iter().collect();
                        sides.kept = late.into_iter().map(Item::RevokedAcl).collect();
                        active = 1 - active;
                        round(&mut sides);
                    }
                }
                prop_assert!(sides.source.is_disjoint(&revoked[active]) && sides.local.is_disjoint(&revoked[1 - active]));
            }
        }
    }
}

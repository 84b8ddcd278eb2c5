//! Which ACLs a link creates and deletes. Pure.
//!
//! Invariants:
//! - What a denial of the source forbids is forbidden here too, or else the denial is listed. That holds for whatever the link
//!   copies, and for whatever a copied grant covers.
//! - A denial arrives before the grants that it limits, and stays while one of them stays that no longer follows the source.
//! - An ACL that only promoted topics need belongs to this cluster, and the link neither creates nor deletes it.
//! - A grant that its owner has revoked is deleted, or else listed. The link never creates it again.
//! - The denial with which an operator stops the source's producers is listed, and not copied.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Bound;

use jangbu_base::config::links::{selects_group, selects_topic};
use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::protocol::proto::links::{Finding, Spec};
use jangbu_base::security::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use jangbu_controller::links::Item;

use super::overlap::{Index, is_one_user, is_single, stem};

pub(super) struct Sides<'a> {
    pub(super) spec: &'a Spec,
    pub(super) source: BTreeSet<Acl>,
    pub(super) local: BTreeSet<Acl>,
    /// Those that the link has created or taken over.
    pub(super) owned: BTreeSet<Acl>,
    pub(super) kept: BTreeSet<Item>,
    pub(super) mirrors: BTreeSet<String>,
    pub(super) promoted: BTreeSet<String>,
    pub(super) is_reversal: bool,
    /// Whether this cluster allows everything on a resource without ACLs.
    pub(super) allows_if_no_acl: bool,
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

/// The principals with a grant on a promoted topic.
struct Moved<'a> {
    principals: BTreeSet<&'a str>,
    /// Whether one of them can be any user.
    has_anyone: bool,
}

impl<'a> Moved<'a> {
    fn new(principals: BTreeSet<&'a str>) -> Self {
        Self { has_anyone: !principals.iter().all(|it| is_one_user(it)), principals }
    }

    /// An application that has moved needs more than the ACLs of its topics, and may have them through another principal.
    fn need(&self, acl: &Acl) -> bool {
        let is_for_clients =
            matches!(acl.resource_type, ResourceType::Group | ResourceType::TransactionalId)
                || acl.operation == Operation::IdempotentWrite;
        let is_theirs = match is_one_user(&acl.principal) {
            true => self.has_anyone || self.principals.contains(&*acl.principal),
            false => !self.principals.is_empty(),
        };
        is_for_clients && is_grant(acl) && is_theirs
    }
}

fn is_grant(acl: &Acl) -> bool {
    acl.permission == Permission::Allow
}

fn denies_writes(acl: &Acl) -> bool {
    (acl.permission, acl.operation) == (Permission::Deny, Operation::Write)
}

fn stops_producers(acl: &Acl) -> bool {
    denies_writes(acl) && acl.principal == "User:*" && acl.host == "*"
}

/// Those of `topics` that an ACL is for.
fn covered<'a>(acl: &'a Acl, topics: &'a BTreeSet<String>) -> impl Iterator<Item = &'a String> {
    let following = topics.range::<str, _>((Bound::Included(stem(acl)), Bound::Unbounded));
    following.take_while(|name| acl.resource_type == ResourceType::Topic && acl.covers(name))
}

fn covers_any(acl: &Acl, topics: &BTreeSet<String>) -> bool {
    covered(acl, topics).next().is_some()
}

/// A link for some topics selects only the ACLs that their applications need, and so none that administer the cluster.
fn is_selected(spec: &Spec, mirrors: &BTreeSet<String>, acl: &Acl) -> bool {
    match acl.resource_type {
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
        let on_promoted = |acl: &&Acl| is_grant(acl) && covers_any(acl, &self.promoted);
        let moved =
            Moved::new(self.local.iter().filter(on_promoted).map(|it| &*it.principal).collect());
        let lasting = self.local.iter().filter(|acl| self.is_lasting_grant(acl, &moved));
        let wanted = self.wanted(lasting.clone());
        let is_left = |acl: &&Acl| self.is_left_out(acl) && !stops_producers(acl);
        let left_out: Index<'_> = self.source.difference(&self.local).filter(is_left).collect();
        for &acl in wanted.iter().filter(|acl| !self.is_left_out(acl) && !self.is_handed_over(acl))
        {
            let is_in_use = moved.need(acl) || covers_any(acl, &self.promoted);
            self.follow(acl, is_in_use, &left_out, &mut plan);
        }
        // What is for one promoted topic is limited by the narrowed denials.
        let lasting: Index<'_> =
            lasting.filter(|acl| !(is_single(acl) && self.is_handed_over(acl))).collect();
        for acl in self.owned.iter().filter(|acl| !wanted.contains(acl)) {
            self.retire(acl, &moved, &lasting, &mut plan);
        }
        self.kept.iter().for_each(|item| self.review(item, &mut plan));
        self.list_missing_denials(&mut plan);
        self.list_open_cluster(&mut plan);
        self.list_former_denials(&mut plan);
        self.list_own_grants(&mut plan);
        plan.create.sort_by_key(is_grant);
        plan.delete.sort_by_key(|acl| !is_grant(acl));
        plan
    }

    fn is_selected(&self, acl: &Acl) -> bool {
        is_selected(self.spec, &self.mirrors, acl)
    }

    fn is_handed_over(&self, acl: &Acl) -> bool {
        covers_any(acl, &self.promoted) && !covers_any(acl, &self.mirrors)
    }

    /// Whether the link has created, taken over or recorded a grant.
    fn is_copy(&self, acl: &Acl) -> bool {
        self.owned.contains(acl) || self.kept.contains(&Item::SharedAcl(acl.clone()))
    }

    /// Whether a grant came from the source, but does not go when the source removes it.
    fn is_lasting_grant(&self, acl: &Acl, moved: &Moved<'_>) -> bool {
        is_grant(acl)
            && self.is_copy(acl)
            && (moved.need(acl)
                || self.is_handed_over(acl)
                || !(self.owned.contains(acl) || self.source.contains(acl)))
    }

    /// Whether a denial may be part of a cut-over, so that it would stop here the applications that it stops on the source.
    fn is_left_out(&self, acl: &Acl) -> bool {
        stops_producers(acl)
            || (denies_writes(acl) && covers_any(acl, &self.promoted))
            || (!is_grant(acl) && self.is_handed_over(acl))
    }

    /// The source's ACLs that the link selects, and its denials that limit those or `lasting`. A denial on the cluster could lock
    /// out an administrator, so it must be selected.
    fn wanted<'a>(&'a self, lasting: impl Iterator<Item = &'a Acl>) -> BTreeSet<&'a Acl> {
        let (mut wanted, others): (BTreeSet<&Acl>, BTreeSet<&Acl>) =
            self.source.iter().partition(|acl| self.is_selected(acl));
        let grants: Index<'_> = wanted.iter().copied().chain(lasting).collect();
        wanted.extend(others.into_iter().filter(|acl| {
            !is_grant(acl) && acl.resource_type != ResourceType::Cluster && grants.opposes(acl)
        }));
        wanted
    }

    /// `is_in_use` says that promoted topics depend on this ACL of the source too.
    fn follow<'a>(&self, acl: &'a Acl, is_in_use: bool, left_out: &Index<'a>, plan: &mut Plan) {
        let revoked = Item::RevokedAcl(acl.clone());
        if self.local.contains(acl) {
            if is_grant(acl) && !self.is_copy(acl) {
                plan.keep.push(Item::SharedAcl(acl.clone()));
            }
        } else if self.kept.contains(&revoked) || (is_in_use && is_grant(acl) && self.is_copy(acl))
        {
            plan.list(
                Severity::Warning,
                acl,
                "was revoked here, but the source still has it; remove it there, or add it here",
            );
            plan.keep.extend(Some(revoked).filter(|it| !self.kept.contains(it)));
        } else if let Some(denial) = left_out.opposite(acl) {
            let detail = format!(
                "is not copied, because this cluster lacks {denial}, which limits it; add that here, or remove it on the source"
            );
            plan.list(Severity::Warning, acl, &detail);
        } else {
            plan.create.push(acl.clone());
        }
    }

    /// For an owned ACL that the source has removed, or that the link no longer selects.
    fn retire<'a>(&self, acl: &'a Acl, moved: &Moved<'_>, lasting: &Index<'a>, plan: &mut Plan) {
        let mut stays = |reason: &str| {
            if !self.source.contains(acl) {
                let detail = format!(
                    "was removed on the source, and stays {reason}; remove it here if it is not needed"
                );
                plan.list(Severity::Notice, acl, &detail);
            }
        };
        if !self.local.contains(acl) {
            plan.delete.push(acl.clone());
        } else if moved.need(acl) || self.is_handed_over(acl) {
            stays("for a promoted topic");
        } else if let Some(grant) = lasting.opposite(acl) {
            stays(&format!("because it limits {grant}"));
        } else {
            let narrowed = |name: &String| Acl {
                name: name.clone(),
                pattern_type: PatternType::Literal,
                ..acl.clone()
            };
            plan.create.extend(covered(acl, &self.promoted).map(narrowed));
            plan.delete.push(acl.clone());
        }
    }

    /// Checks the outcome of `plan`, so that the first invariant does not depend on the rules that made it.
    fn list_missing_denials(&self, plan: &mut Plan) {
        let (created, deleted) = (plan.create.clone(), BTreeSet::from_iter(plan.delete.clone()));
        let outcome: BTreeSet<_> = self.local.difference(&deleted).chain(&created).collect();
        let is_copy = |acl: &&Acl| self.is_copy(acl) || !self.local.contains(*acl);
        let copies: Index<'_> = outcome.iter().copied().filter(is_copy).collect();
        let all: Index<'_> = outcome.iter().copied().collect();
        for acl in self.source.iter().filter(|acl| !is_grant(acl) && !outcome.contains(acl)) {
            let guards_subjects = acl.resource_type == ResourceType::Topic
                && !self.spec.skips_schemas
                && (self.allows_if_no_acl || all.opposes(acl));
            let is_relevant = guards_subjects
                || self.is_selected(acl)
                || covers_any(acl, &self.mirrors)
                || covers_any(acl, &self.promoted)
                || copies.opposes(acl);
            let detail = match self.is_left_out(acl) {
                true => {
                    "is not copied, because it may stop clients for a cut-over; add it here if it is meant to last"
                }
                false => {
                    "is not copied, because the link does not select it, so this cluster may allow what it denies; add it here"
                }
            };
            if is_relevant {
                plan.list(Severity::Notice, acl, detail);
            }
        }
    }

    /// Whoever may alter the cluster can grant themselves any mirror.
    fn list_open_cluster(&self, plan: &mut Plan) {
        let is_on_cluster = |acl: &&Acl| acl.resource_type == ResourceType::Cluster;
        let is_open = self.allows_if_no_acl
            && !self.local.iter().chain(&plan.create).any(|acl| is_on_cluster(&acl));
        if let Some(acl) = self.source.iter().find(is_on_cluster).filter(|_| is_open) {
            let detail = "is not copied, and there is no ACL on the Cluster resource here, so any user can change ACLs; add one";
            plan.list(Severity::Notice, acl, detail);
        }
    }

    /// After a reversal, clients use the source, which may never have got a denial. Records that were set aside are only here.
    fn list_former_denials(&self, plan: &mut Plan) {
        let is_unshared = |acl: &&Acl| {
            self.is_reversal
                && !is_grant(acl)
                && !self.owned.contains(*acl)
                && (!acl.name.contains(super::tail::INFIX) || covers_any(acl, &self.mirrors))
                && self.is_selected(acl)
                && !self.is_handed_over(acl)
        };
        for acl in self.local.difference(&self.source).filter(is_unshared) {
            let detail = "exists only on the former source, so it does not apply to clients; add it on the other cluster, or remove it";
            plan.list(Severity::Notice, acl, detail);
        }
    }

    /// An administrator's grants are left out, because that user can add any.
    fn list_own_grants(&self, plan: &mut Plan) {
        let administers = |acl: &&Acl| {
            is_grant(acl)
                && acl.resource_type == ResourceType::Cluster
                && acl.operation.covers(Permission::Allow, Operation::Alter)
        };
        let administrators: BTreeSet<_> =
            self.local.iter().filter(administers).map(|acl| &acl.principal).collect();
        let is_own = |acl: &&Acl| {
            is_grant(acl)
                && covers_any(acl, &self.mirrors)
                && !self.is_copy(acl)
                && !administrators.contains(&acl.principal)
        };
        for acl in self.local.difference(&self.source).filter(is_own) {
            let detail = "exists only here, and gives access to a mirror; a reversal copies it to the source. Remove it, or add it there";
            plan.list(Severity::Notice, acl, detail);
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
/// A grant that was never copied is owned too, or its revocation on the other side could not be followed. Rights on the cluster are
/// the exception, because their removal could lock out an administrator. A denial is owned only if it was copied, and if all grants
/// that it limits are owned.
pub(crate) fn take_over(
    spec: &Spec,
    topics: &BTreeSet<String>,
    local: &BTreeSet<Acl>,
    copied: &BTreeSet<Acl>,
) -> (Vec<Acl>, Vec<Acl>) {
    let is_late = |acl: &Acl| {
        let is_in_scope = spec.topics.is_empty() || (is_single(acl) && covers_any(acl, topics));
        // Without any copy, the other cluster may never have seen these ACLs.
        !copied.is_empty() && is_in_scope && acl.resource_type != ResourceType::Cluster
    };
    let (grants, denials): (Vec<&Acl>, Vec<&Acl>) = local.iter().partition(|acl| is_grant(acl));
    let (mut owned, own): (Vec<&Acl>, Vec<&Acl>) = grants
        .into_iter()
        .partition(|acl| is_selected(spec, topics, acl) && (copied.contains(*acl) || is_late(acl)));
    let own: Index<'_> = own.into_iter().collect();
    owned.extend(denials.into_iter().filter(|acl| {
        is_selected(spec, topics, acl) && copied.contains(*acl) && !own.opposes(acl)
    }));
    let revoked = copied.difference(local).filter(|acl| is_grant(acl));
    (owned.into_iter().cloned().collect(), revoked.cloned().collect())
}

//! Which ACLs a link creates, deletes, takes over and hands over. Pure.
//!
//! Invariants:
//! - What a denial of the source forbids is forbidden here too, or else the denial is listed. That holds for whatever the link
//!   copies, and for whatever a copied grant covers.
//! - A denial arrives before the grants that it limits, and stays while one of them stays that was handed over.
//! - An ACL that the applications of promoted topics need belongs to this cluster. The link neither deletes it nor creates it again.
//! - A grant on a mirror is the source's or an administrator's, or else it is listed.
//! - A new copy of a grant opens none of this cluster's own topics, or else it is listed. What a withheld grant covers is still closed.
//! - The denial with which an operator stops the source's producers is listed, and not copied.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Bound;

use jangbu_base::config::links::{selects_group, selects_topic};
use jangbu_base::protocol::link_findings::{Cause, finding, is_waived};
use jangbu_base::protocol::proto::links::{Finding, Spec};
use jangbu_base::security::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use jangbu_broker::topics::mirror::administers;

use super::overlap::{Index, is_one_user, is_single, stem};

/// The principal of a [`placeholder`].
const WITHHELD: &str = "User:jangbu-withheld-grant";

pub(super) struct Sides<'a> {
    pub(super) spec: &'a Spec,
    pub(super) source: BTreeSet<Acl>,
    pub(super) local: BTreeSet<Acl>,
    /// Those that the link has created or taken over.
    pub(super) owned: BTreeSet<Acl>,
    /// Those that other links own.
    pub(super) of_others: BTreeSet<Acl>,
    /// Those of the source that were handed over, or revoked here before a reversal.
    pub(super) released: BTreeSet<Acl>,
    pub(super) mirrors: BTreeSet<String>,
    pub(super) promoted: BTreeSet<String>,
    /// Those of this cluster that no link writes, other than the promoted ones.
    pub(super) own_topics: BTreeSet<String>,
    pub(super) mirrored_groups: BTreeSet<String>,
    pub(super) administrators: BTreeSet<String>,
    pub(super) waivers: Vec<String>,
    /// The link copies subjects, which the ACLs of any topic may guard.
    pub(super) has_schemas: bool,
    pub(super) is_reversal: bool,
    /// Whether this cluster allows everything on a resource without ACLs.
    pub(super) allows_if_no_acl: bool,
}

/// In the order in which it is carried out. No step in between allows more than the source does, before or after.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// Additions to [`Sides::released`].
    pub(super) remember: Vec<Acl>,
    pub(super) create: Vec<Acl>,
    pub(super) adopt: Vec<Acl>,
    pub(super) release: Vec<Acl>,
    pub(super) delete: Vec<Acl>,
    pub(super) forget: Vec<Acl>,
    pub(crate) findings: Vec<Finding>,
    /// The mirrors that a grant of this cluster opens to more clients than the source does.
    pub(crate) exposed: BTreeSet<String>,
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

/// An ACL that allows nothing, but closes the topics of `grant` where a topic without ACLs is open to everyone.
fn placeholder(grant: &Acl) -> Acl {
    let (principal, host) = (WITHHELD.to_owned(), "*".to_owned());
    Acl {
        principal,
        host,
        operation: Operation::Delete,
        permission: Permission::Deny,
        ..grant.clone()
    }
}

/// Whether `rule` applies to every client and operation of `grant`.
fn decides(rule: &Acl, grant: &Acl) -> bool {
    (rule.principal == grant.principal || rule.principal == "User:*")
        && (rule.host == grant.host || rule.host == "*")
        && rule.operation.covers(rule.permission, grant.operation)
}

/// Those of `topics` that an ACL is for.
fn covered<'a>(acl: &'a Acl, topics: &'a BTreeSet<String>) -> impl Iterator<Item = &'a String> {
    let following = topics.range::<str, _>((Bound::Included(stem(acl)), Bound::Unbounded));
    following.take_while(|name| acl.resource_type == ResourceType::Topic && acl.covers(name))
}

/// The same ACL for each of `topics` that it covers.
fn narrowed<'a>(acl: &'a Acl, topics: &'a BTreeSet<String>) -> impl Iterator<Item = Acl> {
    let literal = Acl { pattern_type: PatternType::Literal, ..acl.clone() };
    covered(acl, topics).map(move |name| Acl { name: name.clone(), ..literal.clone() })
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
    /// What a new denial that also covers promoted topics means for the mirrors. Add it to the source's ACLs before the plan.
    pub(super) fn narrowed_denials(&self) -> Vec<Acl> {
        let late = self.source.difference(&self.local).filter(|acl| self.is_narrowed(acl));
        late.flat_map(|acl| narrowed(acl, &self.mirrors)).collect()
    }

    /// Whether a new ACL of the source is a denial that is copied for each mirror instead.
    fn is_narrowed(&self, acl: &Acl) -> bool {
        !is_grant(acl) && !denies_writes(acl) && covers_any(acl, &self.promoted)
    }

    pub(super) fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let on_promoted = |acl: &&Acl| is_grant(acl) && covers_any(acl, &self.promoted);
        let moved =
            Moved::new(self.local.iter().filter(on_promoted).map(|it| &*it.principal).collect());
        let is_needed = |acl: &Acl| {
            let is_mirrored = acl.resource_type == ResourceType::Group
                && is_single(acl)
                && self.mirrored_groups.contains(&acl.name);
            self.is_handed_over(acl) || (moved.need(acl) && !is_mirrored)
        };
        let lasting = self.local.iter().filter(|acl| is_grant(acl) && is_needed(acl));
        let wanted = self.wanted(lasting.clone());
        let handed: Index<'_> = lasting.clone().collect();
        let late = self.source.difference(&self.local).filter(|acl| self.is_left_out(acl, &handed));
        let late = BTreeSet::from_iter(late);
        let left_out: Index<'_> = late.iter().copied().filter(|it| !stops_producers(it)).collect();
        let is_own = |acl: &&Acl| administers(acl) && !self.owned.contains(*acl);
        let own_administrators: BTreeSet<_> =
            self.local.iter().filter(is_own).map(|it| &it.principal).collect();
        for &acl in
            wanted.iter().filter(|acl| !self.owned.contains(**acl) || !self.local.contains(**acl))
        {
            let is_own = !is_grant(acl)
                || acl.resource_type == ResourceType::Cluster
                || own_administrators.contains(&acl.principal);
            if late.contains(acl) {
                continue;
            } else if !self.local.contains(acl) {
                self.follow(acl, is_needed(acl), &left_out, &mut plan);
            } else if !is_needed(acl) && (!is_own || self.of_others.contains(acl)) {
                plan.adopt.push(acl.clone());
            }
        }
        // What is for one promoted topic is limited by the narrowed denials.
        let lasting: Index<'_> =
            lasting.filter(|acl| !(is_single(acl) && self.is_handed_over(acl))).collect();
        for acl in &self.owned {
            let is_wanted = wanted.contains(acl);
            if is_needed(acl) || (!is_wanted && !is_grant(acl) && lasting.opposes(acl)) {
                plan.remember.extend(self.source.get(acl).cloned());
                plan.release.push(acl.clone());
            } else if !is_wanted {
                plan.create.extend(narrowed(acl, &self.promoted));
                plan.delete.push(acl.clone());
            }
        }
        let is_over = |acl: &&Acl| {
            !(self.source.contains(*acl) || self.local.contains(*acl))
                || (self.owned.contains(*acl) && !is_needed(acl))
        };
        plan.forget.extend(self.released.iter().filter(is_over).cloned());
        self.guard_own_topics(&mut plan);
        self.list_missing(&late, &mut plan);
        self.list_open_cluster(&mut plan);
        self.list_former_denials(&mut plan);
        self.list_local_grants(&mut plan);
        plan.create.sort_by_key(is_grant);
        plan.delete.sort_by_key(|acl| !is_grant(acl));
        plan
    }

    fn is_selected(&self, acl: &Acl) -> bool {
        is_selected(self.spec, &self.mirrors, acl)
    }

    /// Whether it covers only promoted topics.
    fn is_handed_over(&self, acl: &Acl) -> bool {
        covers_any(acl, &self.promoted) && !covers_any(acl, &self.mirrors)
    }

    /// Whether a denial may be part of a cut-over, so that it would stop here the applications that it stops on the source.
    /// `handed` has the grants that were handed over.
    fn is_left_out<'a>(&self, acl: &'a Acl, handed: &Index<'a>) -> bool {
        let is_theirs = match acl.resource_type {
            ResourceType::Topic => covers_any(acl, &self.promoted),
            ResourceType::Group if self.mirrored_groups.iter().any(|it| acl.covers(it)) => false,
            ResourceType::Group | ResourceType::TransactionalId => handed.opposes(acl),
            _ => false,
        };
        stops_producers(acl) || (!is_grant(acl) && is_theirs)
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

    /// For an ACL of the source that this cluster lacks.
    fn follow<'a>(&self, acl: &'a Acl, is_needed: bool, left_out: &Index<'a>, plan: &mut Plan) {
        let is_revoked = is_grant(acl) && self.released.contains(acl);
        if self.is_handed_over(acl) || (is_revoked && is_needed) {
            return;
        }
        if is_revoked && !is_waived(&self.waivers, Cause::RevokedGrant, &acl.principal) {
            let detail = "was revoked here, but the source still has it";
            plan.list(Cause::RevokedGrant, acl, detail, "remove it there");
        } else if let Some(denial) = left_out.opposite(acl) {
            let detail =
                format!("is not copied, because this cluster lacks {denial}, which limits it");
            plan.list(Cause::MissingAcl, acl, &detail, "add that here, or remove it on the source");
        } else {
            plan.create.push(acl.clone());
        }
    }

    /// Lists the new grants that would open a topic of this cluster, and withholds them unless they are waived.
    fn guard_own_topics(&self, plan: &mut Plan) {
        let (created, deleted) = (plan.create.clone(), BTreeSet::from_iter(plan.delete.clone()));
        let denials = created.iter().filter(|acl| !is_grant(acl));
        let rules = Vec::from_iter(self.local.difference(&deleted).chain(denials));
        let is_administrator = |principal: &String| {
            self.administrators.contains(principal)
                || created.iter().any(|it| administers(it) && it.principal == *principal)
        };
        let mut withheld = BTreeSet::new();
        for acl in created.iter().filter(|acl| is_grant(acl)) {
            let Some(name) = self.opened_by(acl, &rules) else { continue };
            if is_administrator(&acl.principal) {
                continue;
            }
            let detail = format!("of the source would also open this cluster's own topic {name}");
            let remedy = "deny that access here, or narrow the ACL on the source";
            plan.list(Cause::LocalGrant, acl, &detail, remedy);
            if !is_waived(&self.waivers, Cause::LocalGrant, &acl.principal) {
                withheld.insert(acl);
            }
        }
        let placeholders =
            withheld.iter().filter(|_| self.allows_if_no_acl).map(|it| placeholder(it));
        let placeholders = BTreeSet::from_iter(placeholders);
        plan.delete.retain(|acl| !placeholders.contains(acl));
        plan.create.extend(placeholders);
        let exists = |acl: &Acl| acl.principal == WITHHELD && self.local.contains(acl);
        plan.create.retain(|acl| !withheld.contains(acl) && !exists(acl));
    }

    /// An own topic that is closed now, and on which none of `rules` already allows or denies what `grant` allows.
    fn opened_by<'a>(&'a self, grant: &'a Acl, rules: &[&Acl]) -> Option<&'a String> {
        covered(grant, &self.own_topics).find(|name| {
            let is_on_topic =
                |acl: &Acl| acl.resource_type == ResourceType::Topic && acl.covers(name);
            let is_open = self.allows_if_no_acl && !self.local.iter().any(is_on_topic);
            !is_open && !rules.iter().any(|rule| is_on_topic(rule) && decides(rule, grant))
        })
    }

    /// Checks the outcome of `plan`, so that the first invariant does not depend on the rules that made it.
    fn list_missing(&self, late: &BTreeSet<&Acl>, plan: &mut Plan) {
        let (created, deleted) = (plan.create.clone(), BTreeSet::from_iter(plan.delete.clone()));
        let outcome: BTreeSet<_> = self.local.difference(&deleted).chain(&created).collect();
        let is_copy = |acl: &&Acl| {
            self.owned.contains(*acl) || self.source.contains(*acl) || !self.local.contains(*acl)
        };
        let copies: Index<'_> = outcome.iter().copied().filter(is_copy).collect();
        let all: Index<'_> = outcome.iter().copied().collect();
        let guarded: BTreeSet<_> =
            outcome.iter().map(|it| (it.resource_type, &it.name, it.pattern_type)).collect();
        for acl in self.source.iter().filter(|acl| !outcome.contains(acl)) {
            let guards_subjects = acl.resource_type == ResourceType::Topic && self.has_schemas;
            let is_relevant = match is_grant(acl) {
                // Any ACL closes its resource to everyone else.
                true => {
                    guards_subjects
                        && self.allows_if_no_acl
                        && !self.is_selected(acl)
                        && !guarded.contains(&(acl.resource_type, &acl.name, acl.pattern_type))
                }
                false => {
                    (guards_subjects && (self.allows_if_no_acl || all.opposes(acl)))
                        || self.is_selected(acl)
                        || covers_any(acl, &self.mirrors)
                        || covers_any(acl, &self.promoted)
                        || copies.opposes(acl)
                }
            };
            if late.contains(acl) && self.is_narrowed(acl) && covers_any(acl, &self.mirrors) {
                let detail = "also covers a promoted topic, so it is copied only for the mirrors, and misses topics that are created after the switch";
                plan.list(Cause::MissingAcl, acl, detail, "add it here");
            } else if is_relevant && late.contains(acl) {
                let detail = "is not copied, because it may stop clients for a cut-over";
                plan.list(Cause::DifferentAcl, acl, detail, "add it here if it is meant to last");
            } else if is_relevant && !self.is_handed_over(acl) {
                let detail = "is not copied, because the link does not select it, so this cluster may allow more";
                plan.list(Cause::MissingAcl, acl, detail, "add it here");
            }
        }
    }

    /// Whoever may alter the cluster can grant themselves any mirror.
    fn list_open_cluster(&self, plan: &mut Plan) {
        let is_on_cluster = |acl: &Acl| acl.resource_type == ResourceType::Cluster;
        let is_open =
            self.allows_if_no_acl && !self.local.iter().chain(&plan.create).any(is_on_cluster);
        if is_open && self.source.iter().any(is_on_cluster) {
            let detail = "the source has ACLs on the Cluster resource, but this cluster has none, so any user can change ACLs";
            plan.findings.push(finding(Cause::OpenCluster, "", detail, "add one"));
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
            let detail = "exists only on the former source, so it does not apply to clients";
            plan.list(Cause::DifferentAcl, acl, detail, "add it there, or remove it here");
        }
    }

    /// An administrator's grants are left out, because that user can add any.
    fn list_local_grants(&self, plan: &mut Plan) {
        let is_local = |acl: &&Acl| {
            is_grant(acl)
                && covers_any(acl, &self.mirrors)
                && !self.owned.contains(*acl)
                && !self.administrators.contains(&acl.principal)
        };
        for acl in self.local.difference(&self.source).filter(is_local) {
            let detail = "exists only here, and gives access to a mirror";
            plan.list(
                Cause::LocalGrant,
                acl,
                detail,
                "remove or narrow it, or add it on the source",
            );
            if !is_waived(&self.waivers, Cause::LocalGrant, &acl.principal) {
                plan.exposed.extend(covered(acl, &self.mirrors).cloned());
            }
        }
    }
}

impl Plan {
    fn list(&mut self, cause: Cause, acl: &Acl, detail: &str, remedy: &str) {
        let detail = format!("the ACL {acl} {detail}");
        self.findings.push(finding(cause, &acl.principal, &detail, remedy));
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

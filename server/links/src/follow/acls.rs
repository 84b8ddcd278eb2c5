//! Copies the source's ACLs, and hands them over in a reversal.
//!
//! Not here: which ACLs change (`acls/plan.rs`).

mod overlap;
mod plan;
pub(crate) mod tail;

use std::collections::BTreeSet;
use std::sync::Arc;

use jangbu_base::config::links::{is_internal, selects_topic};
use jangbu_base::protocol::link_findings::{Cause, Finding, finding};
use jangbu_base::security::acl::{Acl, Operation, Permission, ResourceType};
use jangbu_broker::topics::mirror::administrators;
use jangbu_controller::Topic;
use jangbu_controller::links::{Item, Step, copy_acls, is_locked, own_acls, owned_acls};

use self::plan::Sides;
pub(crate) use self::plan::{Plan, take_over};
use super::INTERVAL;
use crate::runner::{Runner, ago};
use crate::source::Result;

/// ACLs in one command.
const TOGETHER_MAX: usize = 1000;

impl Runner {
    pub(super) async fn follow_acls(&self) -> Result<Vec<Finding>> {
        if self.is_ended() { Ok(Vec::new()) } else { Ok(self.copy_acls().await?.findings) }
    }

    pub(super) async fn copy_acls(&self) -> Result<Plan> {
        self.follow_acls_with(self.is(|link| link.has_schemas)).await
    }

    /// Returns the plan that it has carried out, or for a draft would. `has_schemas` says that the link copies subjects.
    pub(crate) async fn follow_acls_with(&self, has_schemas: bool) -> Result<Plan> {
        let mut seen = self.following.acls.lock().await;
        let (source, is_skipped) = (self.checked_source().await?, self.link.spec.skips_acls);
        let found = if is_skipped { Ok(None) } else { source.acls().await };
        if let Ok(found) = &found
            && self.is(|link| link.has_acls != found.is_some())
            && !self.is_draft()
        {
            self.change_if_final(Step::HasAcls(found.is_some())).await?;
        }
        let found = match found {
            Ok(Some(found)) => found,
            Ok(None) if !is_skipped => return Ok(Plan::default()),
            // The rules apply even if the ACLs are skipped or hidden from the link.
            uncopied => {
                let differences = match source.enforces_acls().await {
                    Ok(true) => self.follow_enforcement(false).await,
                    other => other.map(|_| Vec::new()),
                };
                uncopied.map_err(|reason| format!("cannot read the source's ACLs: {reason}"))?;
                return Ok(Plan { findings: differences?, ..Plan::default() });
            }
        };
        let has_group_acls = found.iter().any(|acl| acl.principal.starts_with("Group:"));
        let differences = self.follow_enforcement(has_group_acls).await?;
        let mut sides =
            self.sides(found, self.layout(ago(INTERVAL)).await?.topics.keys(), has_schemas);
        sides.source.extend(sides.narrowed_denials());
        let mut plan = sides.plan();
        plan.findings.extend(differences);
        if self.is_draft() {
            return Ok(plan);
        }
        let items = |acls: &[Acl]| Vec::from_iter(acls.iter().cloned().map(Item::ReleasedAcl));
        if self.is_upgraded() {
            self.keep(&items(&plan.remember), &[]).await?;
        } else {
            // No waiver can be stored yet, and no ACL can change its owner.
            (plan.adopt, plan.release, plan.exposed) = Default::default();
        }
        let [create, adopt, release, delete] =
            [&plan.create, &plan.adopt, &plan.release, &plan.delete].map(Vec::from_iter);
        let mut steps =
            Vec::from_iter(create.chunks(TOGETHER_MAX).map(|some| copy_acls(some, &[])));
        steps.extend(adopt.chunks(TOGETHER_MAX).map(|some| own_acls(some, &[])));
        steps.extend(release.chunks(TOGETHER_MAX).map(|some| own_acls(&[], some)));
        steps.extend(delete.chunks(TOGETHER_MAX).map(|some| copy_acls(&[], some)));
        for step in steps {
            self.change(step).await.map_err(|error| format!("cannot copy ACLs: {error}"))?;
        }
        self.keep(&[], &items(&plan.forget)).await?;
        // After the copy, because probes use the copied ACLs.
        if *seen != sides.source {
            *seen = sides.source;
            self.forget_probes();
        }
        Ok(plan)
    }

    /// Those of the source's topics `listed` that are about to be mirrored count as mirrors.
    fn sides<'a>(
        &self,
        source: Vec<Acl>,
        listed: impl Iterator<Item = &'a String>,
        has_schemas: bool,
    ) -> Sides<'_> {
        let (topics, kept, waivers) = (self.topics(&[]), self.kept(), self.waivers(&[]));
        let source = self.tail_denials(&source, &topics).into_iter().chain(source).collect();
        let names = |is_mirror| {
            topics.iter().filter(move |it| it.is_mirror() == is_mirror).map(|it| it.name.clone())
        };
        let (mut promoted, mut released) = (BTreeSet::from_iter(names(false)), BTreeSet::new());
        for item in kept {
            match item {
                Item::DeletedTopic(name, _) => drop(promoted.insert(name)),
                Item::ReleasedAcl(acl) => drop(released.insert(acl)),
                _ => {}
            }
        }
        // Before the upgrade is final, no waiver could let a running link copy a withheld grant.
        let guards_own = self.is_upgraded() || self.is_draft();
        let image = self.broker().controller.image();
        let link = image.links.get(&self.link.name).filter(|it| it.id == self.link.id);
        let is_new = |name: &&String| {
            selects_topic(&self.link.spec, name)
                && image.topic(name).is_none()
                && !promoted.contains(*name)
        };
        let others = image.running_links().filter(|(name, _)| *name != self.link.name);
        let groups = link.iter().flat_map(|it| &it.groups).filter(|(_, it)| is_locked(it.state()));
        let is_own = |topic: &&Arc<Topic>| {
            guards_own
                && !topic.is_mirror()
                && topic.mirror.as_ref().is_none_or(|it| it.tail.is_none())
                && !is_internal(&topic.name)
                && !promoted.contains(&topic.name)
        };
        Sides {
            spec: &self.link.spec,
            source,
            local: image.acls.iter().cloned().collect(),
            owned: link.map(owned_acls).unwrap_or_default(),
            of_others: others.flat_map(|(_, link)| owned_acls(link)).collect(),
            released,
            mirrors: names(true).chain(listed.filter(is_new).cloned()).collect(),
            own_topics: image.topics().filter(is_own).map(|it| it.name.clone()).collect(),
            promoted,
            mirrored_groups: groups.map(|(name, _)| name.clone()).collect(),
            administrators: administrators(self.broker(), &image, &[]),
            waivers,
            has_schemas,
            is_reversal: link.is_some_and(|it| it.is_reversal),
            allows_if_no_acl: self.broker().security.config.allow_everyone_if_no_acl,
        }
    }

    /// The denials that keep the ACLs of the `source` from exposing the records that were set aside from `topics`.
    fn tail_denials(&self, source: &[Acl], topics: &[Arc<Topic>]) -> Vec<Acl> {
        let is_tail = |it: &&Arc<Topic>| it.mirror.as_ref().is_some_and(|it| it.tail.is_some());
        let tails: Vec<_> =
            self.broker().controller.image().topics().filter(is_tail).cloned().collect();
        let mut denials = Vec::new();
        for new in &tails {
            let stem = new.name.trim_end_matches(|it: char| it.is_ascii_digit());
            for old in topics.iter().filter(|old| tail::prefix(&old.name) == stem) {
                denials.extend(tail::implied_denials(source, (&old.name, &new.name)));
            }
        }
        denials
    }

    /// The source's ACLs as the link last saw them.
    pub(crate) fn copied_acls(&self) -> BTreeSet<Acl> {
        let shared = self.kept().into_iter().filter_map(|item| match item {
            Item::ReleasedAcl(acl) => Some(acl),
            _ => None,
        });
        self.read(owned_acls).unwrap_or_default().into_iter().chain(shared).collect()
    }

    /// The entry for a node at which clients could not log in with a token after a failover.
    pub(super) fn missing_keys(&self) -> Option<Finding> {
        let failure = self.broker().security.key_set_failure().filter(|it| !it.has_earlier_keys)?;
        let (node, error) = (self.broker().id(), failure.error);
        let detail = format!(
            "broker {node} refuses bearer tokens, because it cannot read --oauth-jwks: {error:.400}"
        );
        Some(finding(Cause::TokenKeys, "", &detail, "make the key set reachable"))
    }

    /// What may keep the source's clients from working here.
    pub(crate) async fn access_warnings(&self, topics: &[String]) -> Vec<String> {
        let users = async { self.source().await?.users().await }.await.unwrap_or_default();
        let (image, mut warnings) = (self.broker().controller.image(), Vec::new());
        let missing: Vec<_> =
            users.into_iter().filter(|user| image.users.get(user).is_none()).collect();
        if !missing.is_empty() {
            let names = missing.join(", ");
            warnings.push(format!("passwords cannot be copied; create these users with `jangbu user create`: {names:.1000}"));
        }
        let is_broad = |acl: &&Acl| {
            (acl.resource_type, acl.permission) == (ResourceType::Topic, Permission::Allow)
        };
        let own = Vec::from_iter(
            image.topics().filter(|it| it.mirror.is_none() && !is_internal(&it.name)),
        );
        let copies = image.links.get(&self.link.name).map(owned_acls).unwrap_or_default();
        let opens = |acl: &Acl| {
            let name = &own.iter().find(|it| acl.covers(&it.name))?.name;
            Some(format!("the copied ACL {acl} also covers {name}; add a denial if it must not"))
        };
        warnings.extend(copies.iter().filter(is_broad).filter_map(opens).take(5));
        let denies_writes = |acl: &&Acl| {
            (acl.resource_type, acl.permission, acl.operation)
                == (ResourceType::Topic, Permission::Deny, Operation::Write)
                && topics.iter().any(|name| acl.covers(name))
        };
        let denials = image.acls.iter().filter(denies_writes).take(5);
        warnings
            .extend(denials.map(|acl| format!("an ACL of this cluster stops producers: {acl}")));
        warnings
    }
}

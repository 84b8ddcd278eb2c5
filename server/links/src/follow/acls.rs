//! Copies the source's ACLs, and hands them over in a reversal.
//!
//! Not here: which ACLs change (`acls/plan.rs`).

mod overlap;
mod plan;
pub(crate) mod tail;

use std::collections::BTreeSet;
use std::sync::Arc;

use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::Finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::security::acl::{Acl, Operation, Permission, ResourceType};
use jangbu_controller::Topic;
use jangbu_controller::links::{Item, copy_acls, owned_acls};

use self::plan::Sides;
pub(crate) use self::plan::take_over;
use crate::runner::Runner;
use crate::source::Result;

/// ACLs in one command.
const TOGETHER_MAX: usize = 1000;

impl Runner {
    pub(super) async fn follow_acls(&self) -> Result<Vec<Finding>> {
        if self.is_ended() {
            return Ok(Vec::new());
        }
        let mut seen = self.following.acls.lock().await;
        let (source, is_skipped) = (self.checked_source().await?, self.link.spec.skips_acls);
        let found = match if is_skipped { Ok(None) } else { source.acls().await } {
            Ok(Some(found)) => found,
            Ok(None) if !is_skipped => return Ok(Vec::new()),
            // The rules apply even if the ACLs are skipped or hidden from the link.
            uncopied => {
                let differences = match source.enforces_acls().await {
                    Ok(true) => self.follow_enforcement(false).await,
                    other => other.map(|_| Vec::new()),
                };
                uncopied.map_err(|reason| format!("cannot read the source's ACLs: {reason}"))?;
                return differences;
            }
        };
        let has_group_acls = found.iter().any(|acl| acl.principal.starts_with("Group:"));
        let differences = self.follow_enforcement(has_group_acls).await?;
        let Some(owned) = self.read(owned_acls) else { return Ok(differences) };
        let topics = self.topics(&[]);
        let names = |is_mirror| {
            topics
                .iter()
                .filter(|it| it.is_mirror() == is_mirror)
                .map(|it| it.name.clone())
                .collect()
        };
        let local = self.broker().controller.image().acls.iter().cloned().collect();
        let (kept, mut promoted): (_, BTreeSet<_>) = (self.kept(), names(false));
        promoted.extend(kept.iter().filter_map(|item| match item {
            Item::DeletedTopic(name, _) => Some(name.clone()),
            _ => None,
        }));
        let sides = Sides {
            spec: &self.link.spec,
            source: self.tail_denials(&found, &topics).into_iter().chain(found).collect(),
            local,
            owned,
            kept,
            mirrors: names(true),
            promoted,
            is_reversal: self.read(|link| link.is_reversal) == Some(true),
            allows_if_no_acl: self.broker().security.config.allow_everyone_if_no_acl,
        };
        let plan = sides.plan();
        self.keep(&plan.keep, &plan.release).await?;
        let (created, deleted) = (Vec::from_iter(&plan.create), Vec::from_iter(&plan.delete));
        let steps = created.chunks(TOGETHER_MAX).map(|some| copy_acls(some, &[]));
        let steps: Vec<_> =
            steps.chain(deleted.chunks(TOGETHER_MAX).map(|some| copy_acls(&[], some))).collect();
        for step in steps {
            self.change(step).await.map_err(|error| format!("cannot copy ACLs: {error}"))?;
        }
        // After the copy, because probes use the copied ACLs.
        if *seen != sides.source {
            *seen = sides.source;
            self.forget_probes();
        }
        Ok(plan.findings.into_iter().chain(differences).collect())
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
            Item::SharedAcl(acl) | Item::RevokedAcl(acl) => Some(acl),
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
        Some(finding(Kind::Acl, Severity::Warning, "", &detail))
    }

    /// What may keep the source's clients from working here.
    pub(crate) async fn access_warnings(&self, topics: &[String]) -> Vec<String> {
        let users = async { self.source().await?.users().await }.await.unwrap_or_default();
        let has_copies = self.read(|link| !link.acls.is_empty()) == Some(true);
        let (image, mut warnings) = (self.broker().controller.image(), Vec::new());
        let missing: Vec<_> =
            users.into_iter().filter(|user| image.users.get(user).is_none()).collect();
        if !missing.is_empty() {
            let names = missing.join(", ");
            warnings.push(format!("passwords cannot be copied; create these users with `jangbu user create`: {names:.1000}"));
        }
        if has_copies && self.broker().security.config.authorize {
            warnings.push(
                "super users and principal mapping rules are node settings, and are not copied"
                    .to_owned(),
            );
        }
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

//! Copies the source's ACLs, except the one with which an operator stops the source's producers before a promotion.

use std::collections::BTreeSet;

use jangbu_base::config::links::{selects_group, selects_topic};
use jangbu_base::protocol::proto::links::Spec;
use jangbu_base::security::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use jangbu_controller::links::{copy_acls, owned_acls};

use crate::runner::Runner;
use crate::source::Result;

/// ACLs in one command.
const TOGETHER_MAX: usize = 1000;

fn stops_producers(acl: &Acl) -> bool {
    (acl.permission, acl.operation) == (Permission::Deny, Operation::Write)
        && acl.principal == "User:*"
}

/// A link for some topics copies only the ACLs that their applications need, and so none that administer the cluster.
fn is_wanted(spec: &Spec, mirrors: &[String], acl: &Acl) -> bool {
    let is_single = acl.pattern_type == PatternType::Literal && acl.name != "*";
    match acl.resource_type {
        _ if stops_producers(acl) => false,
        ResourceType::Topic if is_single => selects_topic(spec, &acl.name),
        ResourceType::Group if is_single => spec.skips_groups || selects_group(spec, &acl.name),
        _ if spec.topics.is_empty() => true,
        ResourceType::Topic => mirrors.iter().any(|name| acl.covers(name)),
        ResourceType::Group | ResourceType::TransactionalId => true,
        _ => acl.operation == Operation::IdempotentWrite,
    }
}

impl Runner {
    pub(super) async fn follow_acls(&self) -> Result<()> {
        if self.link.spec.skips_acls || self.is_ended() {
            return Ok(());
        }
        let found = self.checked_source().await?.acls().await;
        let found = found.map_err(|reason| format!("cannot read the source's ACLs: {reason}"))?;
        let (Some(found), Some(owned)) = (found, self.read(owned_acls)) else { return Ok(()) };
        let mirrors: Vec<_> = self.topics(&[]).iter().map(|topic| topic.name.clone()).collect();
        let wanted: BTreeSet<_> =
            found.into_iter().filter(|it| is_wanted(&self.link.spec, &mirrors, it)).collect();
        let existing = self.broker().controller.image().acls.clone();
        let mut created: Vec<_> = wanted.iter().filter(|acl| !existing.contains(acl)).collect();
        let mut deleted: Vec<_> = owned.difference(&wanted).collect();
        // So that no step in between allows more than the source does, before or after.
        created.sort_by_key(|acl| acl.permission != Permission::Deny);
        deleted.sort_by_key(|acl| acl.permission == Permission::Deny);
        let steps = created.chunks(TOGETHER_MAX).map(|some| copy_acls(some, &[]));
        let steps: Vec<_> =
            steps.chain(deleted.chunks(TOGETHER_MAX).map(|some| copy_acls(&[], some))).collect();
        for step in steps {
            self.change(step).await.map_err(|error| format!("cannot copy ACLs: {error}"))?;
        }
        Ok(())
    }

    /// What may keep the source's clients from working here, or lets anyone in.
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
        if has_copies && !self.broker().security.config.authorize {
            warnings.push("the source has ACLs, but this cluster enforces none; start its nodes with --authorize".to_owned());
        } else if has_copies {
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

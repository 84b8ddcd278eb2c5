//! Plans and makes the changes to ACLs.
//!
//! Invariant: in between, no ACL allows what both the old and the new set deny. So denials come first and go last.

use std::collections::BTreeSet;

use jangbu_admin::acl::slips::{defect_in, slips_in};
use jangbu_cli::apply::Kind;
use jangbu_client::{Acl, AclFilter, AclPermission, AclResourceType, Client, ErrorCode};

use super::file::access::Rule;
use super::review::{Action, Review};
use super::target::in_steps;

#[derive(Default)]
pub(super) struct Plan {
    create: Vec<Acl>,
    delete: Vec<AclFilter>,
}

/// `None` if the cluster has no authorizer.
pub(super) async fn existing(client: &Client) -> jangbu_client::Result<Option<Vec<Acl>>> {
    match client.describe_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
        other => other.map(Some),
    }
}

/// Refuses the file for a new Deny that matches nobody. Such an Allow exposes nothing, and gets a warning.
fn check(acl: &Acl, line: usize, review: &mut Review) {
    match defect_in(acl) {
        Some(defect) if acl.permission == AclPermission::Deny => {
            // An entry with several operations is several ACLs.
            if review.mistakes.last().is_none_or(|last| last.line != line) {
                review.refuse(line, defect);
            }
        }
        Some(defect) => review.warn(line, defect),
        None => slips_in(acl).into_iter().for_each(|slip| review.warn(line, slip)),
    }
}

impl Plan {
    pub(super) async fn new(
        rules: Option<&[Rule]>,
        client: &Client,
        review: &mut Review,
    ) -> anyhow::Result<Self> {
        let mut plan = Self::default();
        let Some(rules) = rules else { return Ok(plan) };
        let Some(existing) = existing(client).await? else {
            if let Some(first) = rules.first() {
                let message = "the cluster does not enforce ACLs; start it with --authorize, or use `jangbu apply --skip acls`";
                review.refuse(first.line, message);
            }
            return Ok(plan);
        };
        let mut wanted = BTreeSet::new();
        for rule in rules {
            for acl in &rule.value {
                if wanted.insert(acl) && existing.binary_search(acl).is_err() {
                    check(acl, rule.line, review);
                    if acl.principal.starts_with("Group:") {
                        review.new_group_acl.get_or_insert(rule.line);
                    }
                    review.change(Action::Create, "acl", acl, Vec::new());
                    plan.create.push(acl.clone());
                }
            }
        }
        for acl in existing.iter().filter(|acl| !wanted.contains(acl)) {
            if review.prunes(Kind::Acls) {
                review.change(Action::Delete, "acl", acl, Vec::new());
                plan.delete.push(acl.clone().into());
            }
        }
        // The caller's own right to change ACLs may depend on those of the cluster.
        let cluster = AclResourceType::Cluster;
        plan.create
            .sort_by_key(|it| (it.resource.kind == cluster, it.permission == AclPermission::Allow));
        plan.delete.sort_by_key(|it| {
            (it.kind == Some(cluster), it.permission == Some(AclPermission::Deny))
        });
        Ok(plan)
    }

    pub(super) async fn create(&self, client: &Client) -> anyhow::Result<()> {
        Ok(client.create_acls(&self.create).await?)
    }

    pub(super) async fn delete(&self, client: &Client) -> anyhow::Result<()> {
        in_steps(&self.delete, "ACLs deleted", async |some| client.delete_acls(some).await).await?;
        Ok(())
    }
}

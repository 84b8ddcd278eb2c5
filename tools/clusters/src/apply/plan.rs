//! Compares a whole file with a cluster, and makes the changes in a safe order.
//!
//! Schemas are first, since topics may enforce them. Links follow topics. Quotas, users and ACLs are last, since they may restrict the caller.

use super::file::ClusterFile;
use super::review::Review;
use super::target::Target;
use super::{acls, links, quotas, schemas, topics, users};

pub(super) struct Plan<'a> {
    pub review: Review,
    target: &'a Target,
    schemas: Option<schemas::Plan<'a>>,
    topics: topics::Plan,
    links: links::Plan,
    quotas: quotas::Plan,
    users: users::Plan<'a>,
    acls: acls::Plan,
}

impl<'a> Plan<'a> {
    /// Changes nothing. The plan may be executed only if its review has no mistakes.
    pub(super) async fn new(
        file: &'a ClusterFile,
        target: &'a Target,
        mut review: Review,
    ) -> anyhow::Result<Self> {
        let client = &target.client;
        for kind in review.options.prune.clone().into_iter().filter(|kind| !file.has(*kind)) {
            review
                .refuse(0, format!("--prune {kind} needs that section; an empty list deletes all"));
        }
        let schemas = match &target.registry {
            Some(registry) => Some(schemas::Plan::new(file, registry, &mut review).await?),
            None => None,
        };
        let links = links::Plan::new(file, client, &mut review).await?;
        let topics = topics::Plan::new(file, target, &links.mirrors, &mut review).await?;
        let quotas = quotas::Plan::new(file.quotas.as_deref(), client, &mut review).await?;
        let validated = review.changes.len();
        let users = users::Plan::new(file.users.as_deref(), client, &mut review).await?;
        let acls = acls::Plan::new(file.acls.as_deref(), client, &mut review).await?;
        if review.changes.len() > validated && !client.may_alter_cluster().await? {
            review.refuse(0, "changing users and ACLs needs Alter on the cluster");
        }
        Ok(Self { review, target, schemas, topics, links, quotas, users, acls })
    }

    /// Returns false if `stop` ended it. An import watches for signals itself, because it must restore the registry's mode.
    pub(super) async fn execute(&self, stop: impl Future<Output = ()>) -> anyhow::Result<bool> {
        assert!(self.review.mistakes.is_empty(), "a file with mistakes is never applied");
        if let Some(schemas) = &self.schemas {
            schemas.import().await?;
        }
        let client = &self.target.client;
        let rest = async {
            if let Some(schemas) = &self.schemas {
                schemas.execute().await?;
            }
            self.topics.execute(self.target).await?;
            self.links.execute(client).await?;
            self.quotas.execute(client).await?;
            // A new administrator must exist before the old one goes.
            self.users.set(client).await?;
            self.acls.create(client).await?;
            self.users.delete(client).await?;
            self.acls.delete(client).await
        };
        tokio::select! {
            done = rest => done.map(|()| true),
            () = stop => Ok(false),
        }
    }
}

//! Turns an assignment of the consumer protocol (KIP-848) into topic names and committed offsets.
//!
//! The metadata may lack an assigned topic, because a broker lags or the topic has been deleted. Such a topic delays neither the
//! other topics nor a revocation: the coordinator sends no new assignment until a revocation is acknowledged.
//!
//! Not here: revoking and adding the partitions (`rebalance.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::watch;
use uuid::Uuid;

use super::heartbeat::{Assignment, Says};
use super::member::{Joined, Link};
use super::recreated::assigned_topics;
use crate::cluster::Scope;
use crate::{Result, TopicPartition, logging};

impl Link {
    /// Resolves all of `target`, or the part with known topics if that differs from what the member owns. Retries until then, or
    /// until an error is final.
    pub(super) async fn resolve(
        self,
        target: Assignment,
        owned: BTreeSet<TopicPartition>,
        says: watch::Sender<Says>,
    ) -> Result<Joined> {
        let coordinator = &self.committer.coordinator;
        let held = says.borrow().owned.clone();
        let (mut failures, mut is_acknowledged) = (0_u32, false);
        loop {
            let error = match self.resolve_once(&target, &held, &owned).await {
                Ok(Some(joined)) => return Ok(joined),
                Ok(None) => {
                    if !std::mem::replace(&mut is_acknowledged, true) {
                        says.send_modify(Says::acknowledge);
                    }
                    None
                }
                Err(error) if error.is_retriable() => Some(error),
                Err(error) => return Err(error),
            };
            let group = &coordinator.group;
            logging::debug!(group, ?error, "cannot apply the assignment yet; retrying");
            failures = failures.saturating_add(1);
            tokio::time::sleep(coordinator.cluster.config.backoff(failures)).await;
        }
    }

    /// `None` if unknown topics are all that separates `held` from `target`.
    async fn resolve_once(
        &self,
        target: &Assignment,
        held: &Assignment,
        owned: &BTreeSet<TopicPartition>,
    ) -> Result<Option<Joined>> {
        let (known, assigned) = self.known_part(target).await?;
        if known != *target && known == *held {
            return Ok(None);
        }
        let added: Vec<TopicPartition> = assigned.difference(owned).cloned().collect();
        let topics = assigned_topics(&self.committer.coordinator, &added).await;
        let committed = self.committer.commits(&added).await?;
        Ok(Some(Joined { assigned, committed, topics, heartbeat: None, held: Some(known) }))
    }

    /// The partitions whose topics the metadata has, by topic id and by name.
    async fn known_part(&self, all: &Assignment) -> Result<(Assignment, BTreeSet<TopicPartition>)> {
        let cluster = &self.committer.coordinator.cluster;
        let is_unknown = |id: &Uuid| cluster.name(*id).is_none();
        let unknown: Vec<Uuid> = all.keys().copied().filter(is_unknown).collect();
        if !unknown.is_empty() {
            cluster.refresh(Scope::Ids(&unknown)).await?;
        }
        let (mut known, mut named) = (Assignment::new(), BTreeSet::new());
        for (id, partitions) in all {
            let Some(topic) = cluster.name(*id) else { continue };
            known.insert(*id, partitions.clone());
            named.extend(partitions.iter().map(|partition| TopicPartition {
                topic: Arc::clone(&topic),
                partition: *partition,
            }));
        }
        Ok((known, named))
    }
}

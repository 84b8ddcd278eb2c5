//! What handlers and partition leaders call on the coordinator of a share group.
//!
//! Not here: authorization, which callers check.

use std::collections::BTreeSet;
use std::time::Duration;

use jangbu_base::protocol::proto::share::operation::Kind;
use jangbu_base::protocol::proto::share::{Operation, Outcome, State};
use jangbu_boxed::boxed;
use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::{Group, Resetter, ShareBeat, Unstarted};
use crate::groups::consumer::{Catalog, Heard, Refusal};
use crate::groups::effects::Reply;
use crate::groups::replies::{reply, stored};
use crate::groups::shard::Ask;
use crate::groups::{Coordinator, MemberDescription};
use crate::runtime::log_of;

/// How long a subscription to an unknown topic waits for this node's metadata to catch up.
const METADATA_TIMEOUT: Duration = Duration::from_millis(500);

/// A share group with its members.
#[derive(Debug)]
pub struct ShareDescription {
    pub id: String,
    /// Kafka's name of the state.
    pub state: &'static str,
    pub epoch: i32,
    pub members: Vec<ShareMember>,
}

/// A member of a share group.
#[derive(Debug)]
pub struct ShareMember {
    pub member: MemberDescription,
    pub epoch: i32,
    pub rack: Option<String>,
    /// Its subscription.
    pub topics: BTreeSet<String>,
}

impl Group {
    /// Assignments name only topics that exist.
    pub fn describe(&self, topics: &Catalog) -> ShareDescription {
        let members = self.data.members.iter().map(|(id, subscription)| {
            let current = self.data.currents.get(id).cloned().unwrap_or_default();
            let assigned = current.assigned.into_iter();
            let named =
                assigned.filter_map(|(topic, all)| Some((topics.name(topic)?.to_owned(), all)));
            let member = MemberDescription {
                id: id.clone(),
                instance: None,
                client_id: subscription.client_id.clone(),
                host: subscription.client_host.clone(),
                assignment: named.collect(),
                tasks: None,
            };
            let (rack, topics) = (subscription.rack.clone(), subscription.topics.clone());
            ShareMember { member, epoch: current.epoch, rack, topics }
        });
        ShareDescription {
            id: self.id.clone(),
            state: self.state(),
            epoch: self.epoch(),
            members: members.collect(),
        }
    }
}

impl Coordinator {
    /// Handles a well-formed heartbeat.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `UNKNOWN_MEMBER_ID`, `FENCED_MEMBER_EPOCH`, `GROUP_MAX_SIZE_REACHED`, and those of the shard.
    #[boxed]
    pub async fn share_heartbeat(&self, beat: &ShareBeat) -> Result<Heard, Refusal> {
        if beat.epoch == 0 {
            self.check_writable(&beat.group)?;
        }
        let broker = self.broker();
        if beat.topics.iter().flatten().any(|name| broker.topic(name).is_none()) {
            // If this fails, a topic that was just created counts as newer than the subscription, which skips no record.
            let _ = tokio::time::timeout(METADATA_TIMEOUT, broker.controller.linearize()).await;
        }
        let asked = self.ask_share(&beat.group, |ask| {
            ask.machine.share_beat(beat, &self.kept, ask.token, ask.now, ask.fx)
        });
        match asked.await? {
            Reply::Heard(heard) => heard,
            _ => Err(ResponseError::UnknownServerError.into()),
        }
    }

    /// Runs a request against the newest metadata and waits for its reply.
    pub(in crate::groups) async fn ask_share(
        &self,
        group: &str,
        work: impl FnOnce(Ask<'_>) -> Result<(), Refusal>,
    ) -> Result<Reply, Refusal> {
        self.refresh();
        let waits = self.named_shard(group)?.try_ask(work)?;
        match reply(self.broker(), waits).await? {
            Reply::Stored(Err(code)) => Err(code.into()),
            reply => Ok(reply),
        }
    }

    /// Loads, writes or checks a delivery state for a partition leader.
    #[boxed]
    pub async fn share_state(&self, operation: Operation) -> Outcome {
        match self.operate(operation).await {
            Ok(state) => Outcome { error_code: 0, state },
            Err(code) => Outcome { error_code: code.code().into(), state: None },
        }
    }

    async fn operate(&self, operation: Operation) -> Result<Option<State>, ResponseError> {
        let (key, kind) = operation.key.zip(operation.kind).ok_or(ResponseError::InvalidRequest)?;
        let topic = Uuid::from_slice(&key.topic_id).map_err(|_| ResponseError::InvalidRequest)?;
        let (id, partition) = (key.group.as_str(), (topic, key.partition));
        let (shard, mut loaded) = (self.named_shard(id)?, None);
        let asked = match kind {
            Kind::Load(load) => shard.ask(|ask| {
                self.check_writable(id)?;
                let state = ask.machine.load_share_state(id, partition, &load, ask.token, ask.fx);
                loaded = Some(state.map_err(|refusal| refusal.code)?);
                Ok(())
            }),
            Kind::Write(state) => shard
                .ask(|ask| ask.machine.write_share_state(id, partition, state, ask.token, ask.fx)),
            Kind::Check(owner) => {
                shard.linearize().await?;
                shard.act(|ask| ask.machine.check_share_state(id, partition, owner))??;
                return Ok(None);
            }
        };
        if matches!(asked, Err(ResponseError::FencedStateEpoch | ResponseError::GroupIdNotFound)) {
            // A deposed coordinator does not know the newest groups and owners.
            shard.linearize().await?;
        }
        stored(self.broker(), asked?).await.map(|()| loaded)
    }

    /// One share group.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, and those of the shard.
    pub fn describe_share(&self, group: &str) -> Result<ShareDescription, ResponseError> {
        self.named_shard(group)?.act(|ask| {
            Ok(ask
                .machine
                .share(group)
                .map_err(|refusal| refusal.code)?
                .describe(ask.machine.catalog()))
        })?
    }

    /// The share groups of this node whose id `is_wanted` selects.
    pub fn share_groups(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<ShareDescription> {
        let describe = |ask: Ask<'_>| {
            let wanted = ask.machine.shares().filter(|group| is_wanted(&group.id));
            wanted.map(|group| group.describe(ask.machine.catalog())).collect::<Vec<_>>()
        };
        self.shards().iter().flat_map(|shard| shard.act(describe).unwrap_or_default()).collect()
    }

    /// [`Self::share_unstarted`] of the groups that this node coordinates.
    pub fn all_share_unstarted(&self) -> Vec<(String, Vec<Unstarted>)> {
        let read = |ask: Ask<'_>| {
            let all = ask.machine.shares().map(|it| (it, it.unstarted(ask.machine.catalog())));
            let some = all.filter(|(_, unstarted)| !unstarted.is_empty());
            some.map(|(group, unstarted)| (group.id.clone(), unstarted)).collect::<Vec<_>>()
        };
        self.shards().iter().flat_map(|shard| shard.act(read).unwrap_or_default()).collect()
    }

    /// The partitions of a group's topics that have no state yet.
    pub fn share_unstarted(&self, group: &str) -> Vec<Unstarted> {
        let read =
            |ask: Ask<'_>| Some(ask.machine.share(group).ok()?.unstarted(ask.machine.catalog()));
        self.shard(group).and_then(|shard| shard.act(read)).ok().flatten().unwrap_or_default()
    }

    /// The committed states of a group, by topic id and partition.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, and those of the shard.
    pub fn share_states(&self, group: &str) -> Result<Vec<(Uuid, i32, State)>, ResponseError> {
        self.named_shard(group)?.act(|ask| {
            ask.machine.share(group).map_err(|refusal| refusal.code)?;
            let states = ask.table.get(group).into_iter().flat_map(|stored| stored.share_states());
            Ok(states.map(|(topic, index, state)| (topic, index, state.clone())).collect())
        })?
    }

    /// Visits the committed states of the groups that this node coordinates, under the lock of their shard.
    pub fn each_share_state(&self, mut visit: impl FnMut(&str, Uuid, i32, &State)) {
        for shard in self.shards().iter().filter(|shard| shard.has_share_groups()) {
            shard.0.inspect(|table| {
                for (group, stored) in table.iter() {
                    stored
                        .share_states()
                        .for_each(|(topic, index, state)| visit(group, topic, index, state));
                }
            });
        }
    }

    /// Raises offsets to their log start, so that a reset below it does not count as records lost to retention.
    #[boxed]
    pub async fn clamp_to_logs(&self, offsets: &mut [(Uuid, i32, i64)]) {
        let source = |&(topic, index, _): &(Uuid, i32, i64)| log_of(self.broker(), topic, index);
        let sources = offsets.iter().filter_map(source).collect();
        let logs = self.broker().reported_ranges(&sources).await;
        for entry in offsets.iter_mut().filter(|entry| entry.2 >= 0) {
            let log = source(entry).and_then(|id| logs.get(&id));
            entry.2 = entry.2.max(log.map_or(0, |log| log.start));
        }
    }

    /// Sets all or none of these start offsets of existing partitions, and creates the group if needed. A negative offset removes the state.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP`, `GROUP_ID_NOT_FOUND` for a group of another type, and those of the shard.
    #[boxed]
    pub async fn reset_share_offsets(
        &self,
        group: &str,
        offsets: Vec<(Uuid, i32, i64)>,
    ) -> Result<(), (ResponseError, String)> {
        self.check_writable(group).map_err(|code| (code, String::new()))?;
        self.set_share_offsets(group, offsets, Resetter::Operator).await
    }

    pub(in crate::groups) async fn set_share_offsets(
        &self,
        group: &str,
        offsets: Vec<(Uuid, i32, i64)>,
        by: Resetter,
    ) -> Result<(), (ResponseError, String)> {
        let asked = self.ask_share(group, |ask| {
            ask.machine.reset_share_offsets(group, (&offsets, by), ask.token, ask.fx)
        });
        asked.await.map(|_| ()).map_err(|refusal| (refusal.code, refusal.message))
    }

    /// Deletes a group's states of these topics.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP`, `GROUP_ID_NOT_FOUND`, and those of the shard.
    #[boxed]
    pub async fn delete_share_offsets(
        &self,
        group: &str,
        topics: Vec<Uuid>,
    ) -> Result<(), (ResponseError, String)> {
        self.check_writable(group).map_err(|code| (code, String::new()))?;
        let topics = BTreeSet::from_iter(topics);
        let asked = self.ask_share(group, |ask| {
            ask.machine.delete_share_offsets(group, &topics, ask.token, ask.fx)
        });
        asked.await.map(|_| ()).map_err(|refusal| (refusal.code, refusal.message))
    }
}

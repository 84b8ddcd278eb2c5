//! A consumer group of either protocol, whose members commit and fetch the offsets of their assigned partitions.
//!
//! Every commit has a unique offset, so a fetch identifies the commit that it returns.

use std::rc::Rc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest,
    SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use super::actor::Actor;
use super::offsets::Offset;
use super::run::Run;
use super::topics;
use crate::client::{Error, Route, text};
use crate::oracle::Checked;

const GROUP: &str = "readers";
const TOPIC: &str = "grouped";
const PARTITIONS: u8 = 2;
const SESSION_TIMEOUT_MS: i32 = 10_000;
const REBALANCE_TIMEOUT_MS: i32 = 5000;

struct Member {
    actor: Actor,
    coordinator: Route,
    is_classic: bool,
    id: StrBytes,
    /// The generation or member epoch; 0 if the member has to join.
    epoch: i32,
    assigned: TopicPartitions,
}

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let partitions = topics::create(run, topics::placed(run, TOPIC, PARTITIONS.into())).await;
    let offsets: Rc<[_]> =
        partitions.iter().map(|partition| Offset::new(GROUP, partition)).collect();
    let needs = topics::coordinator_partition(run, &offsets[0].coordinator()).await;
    let is_classic = run.chance(50);
    for number in 0..=run.draw(0..PARTITIONS) {
        let name = format!("{}-member-{number}", if is_classic { "classic" } else { "consumer" });
        let member = Member {
            id: text(if is_classic { "" } else { &name }),
            actor: Actor::new(run, "liveness/commit-offset", name, [&needs]),
            coordinator: offsets[0].coordinator(),
            is_classic,
            epoch: 0,
            assigned: TopicPartitions::default(),
        };
        run.spawn(member.run(Rc::clone(&offsets)));
    }
    Ok(())
}

impl Member {
    async fn run(mut self, offsets: Rc<[Offset]>) -> Checked {
        let run = Rc::clone(&self.actor.run);
        while !run.is_healed() {
            match self.poll(&offsets).await {
                Ok(()) if run.chance(30) => {
                    offsets[run.draw(0..offsets.len())].fetch(&mut self.actor.client).await?;
                }
                Ok(()) => run.pause(500..2000).await,
                Err(error) => self.recover(&error),
            }
        }
        for offset in offsets.iter() {
            offset.fetch(&mut self.actor.client).await?;
        }
        Ok(())
    }

    async fn poll(&mut self, offsets: &[Offset]) -> Result<(), Error> {
        match (self.is_classic, self.epoch) {
            (true, 0) => self.join().await?,
            (true, _) => self.classic_heartbeat().await?,
            (false, _) => self.consumer_heartbeat().await?,
        }
        let assigned = self.assigned.partitions.clone();
        self.actor.client.trail.state(format!("has {assigned:?} in epoch {}", self.epoch));
        for offset in offsets.iter().filter(|offset| assigned.contains(&offset.partition.index)) {
            self.commit(offset).await?;
        }
        Ok(())
    }

    fn recover(&mut self, error: &Error) {
        if error.is_retriable() || *error == Error::Broker(ResponseError::StaleMemberEpoch) {
            return;
        }
        self.epoch = 0;
        self.assigned.partitions.clear();
        if self.is_classic && *error == Error::Broker(ResponseError::UnknownMemberId) {
            self.id = StrBytes::default();
        }
    }

    /// An assignment has one byte for each partition.
    async fn join(&mut self) -> Result<(), Error> {
        let request = JoinGroupRequest::default()
            .with_group_id(text(GROUP))
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type(text("simulation"))
            .with_protocols(vec![
                JoinGroupRequestProtocol::default().with_name(text("roundrobin")),
            ]);
        let joined = self.actor.client.call(&self.coordinator, &request).await?;
        self.id = joined.member_id;
        if joined.error_code == ResponseError::MemberIdRequired.code() {
            return Err(Error::Broker(ResponseError::MemberIdRequired));
        }
        let assignments = joined.members.iter().zip(0..).map(|(member, first)| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment((first..PARTITIONS).step_by(joined.members.len()).collect())
        });
        let request = SyncGroupRequest::default()
            .with_group_id(text(GROUP))
            .with_member_id(self.id.clone())
            .with_generation_id(joined.generation_id)
            .with_assignments(assignments.collect());
        let synced = self.actor.client.call(&self.coordinator, &request).await?;
        self.assigned.partitions = synced.assignment.into_iter().map(i32::from).collect();
        self.epoch = joined.generation_id;
        Ok(())
    }

    async fn classic_heartbeat(&mut self) -> Result<(), Error> {
        let request = HeartbeatRequest::default()
            .with_group_id(text(GROUP))
            .with_member_id(self.id.clone())
            .with_generation_id(self.epoch);
        self.actor.client.call(&self.coordinator, &request).await.map(drop)
    }

    async fn consumer_heartbeat(&mut self) -> Result<(), Error> {
        let owned = Some(self.assigned.clone()).filter(|owned| !owned.partitions.is_empty());
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP))
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![text(TOPIC)]))
            .with_topic_partitions(Some(owned.into_iter().collect()));
        let response = self.actor.client.call(&self.coordinator, &request).await?;
        self.epoch = response.member_epoch;
        if let Some(mut assignment) = response.assignment {
            let topic = assignment.topic_partitions.pop().unwrap_or_default();
            (self.assigned.topic_id, self.assigned.partitions) = (topic.topic_id, topic.partitions);
        }
        Ok(())
    }

    async fn commit(&mut self, offset: &Offset) -> Result<(), Error> {
        let (began, value) = (Instant::now(), self.actor.run.unique_id().into());
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(offset.partition.index)
            .with_committed_offset(value);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(text(TOPIC))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(text(GROUP))
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(vec![topic]);
        let write = offset.history.borrow_mut().write(value);
        self.actor.client.call(&self.coordinator, &request).await?;
        offset.history.borrow_mut().took_effect(write);
        self.actor.completed(began);
        Ok(())
    }
}

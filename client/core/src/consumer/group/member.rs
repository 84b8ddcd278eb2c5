//! What a member asks of its coordinator: to join, to stay and to leave (KIP-62, KIP-345, KIP-394).
//!
//! Not here: the same in the consumer protocol (`heartbeat.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::watch;

use super::assignors::Member;
use super::coordinator::Coordinator;
use super::heartbeat::Assignment;
use super::offsets::Commits;
use super::pattern::Pattern;
use super::protocol::{Partitions, Subscription, decode_assignment, encode_assignment, flat};
use super::recreated::{SeenTopics, assigned_topics};
use super::topics::{Baseline, Counts};
use super::{Assignor, Committer, GroupConfig, GroupProtocol, Identity};
use crate::client::millis;
use crate::cluster::{Scope, is_replaced};
use crate::{Error, ErrorCode, Result, TopicPartition, logging};

/// The kind of group that consumers make.
const PROTOCOL_TYPE: StrBytes = StrBytes::from_static_str("consumer");

/// LeaveGroup names several members from this version on.
const VERSION_MEMBERS: i16 = 3;

/// The most attempts to leave while the coordinator moves or loads.
const LEAVE_ATTEMPTS_MAX: u32 = 6;

/// What a rebalance gave a member.
#[derive(Debug, Clone)]
pub(crate) struct Joined {
    pub(super) assigned: BTreeSet<TopicPartition>,
    /// Commits of the partitions it did not have before.
    pub(super) committed: Commits,
    /// The topics of those partitions.
    pub(super) topics: SeenTopics,
    /// That of a member of the classic protocol, which has begun by then.
    pub(super) heartbeat: Option<Heartbeat>,
    /// `assigned` as the coordinator of the consumer protocol has it.
    pub(super) held: Option<Assignment>,
}

/// What a member read last, also if it has given that up since, and the generation in which it got it.
pub(super) type Last = Option<(BTreeSet<TopicPartition>, i32)>;

/// What the heartbeat has to tell; what comes later counts.
#[derive(Debug, Clone)]
pub(super) enum Signal {
    /// The group waits for its members to join again.
    Rebalance,
    /// The coordinator wants the member to read these, and nothing else.
    Assigned(Assignment),
    /// The group has gone on without this member.
    Lost(Error),
    /// The coordinator does not take it as a member.
    Refused(Error),
}

/// What a heartbeat tells. It beats in the background for as long as somebody can hear it.
pub(super) type Heartbeat = watch::Receiver<Option<Signal>>;

/// Starts a heartbeat.
pub(super) fn start<F>(beat: impl FnOnce(watch::Sender<Option<Signal>>) -> F) -> Heartbeat
where
    F: Future<Output = ()> + Send + 'static,
{
    let (signals, heartbeat) = watch::channel(None);
    let heard = signals.clone();
    let beating = beat(signals);
    tokio::spawn(async move {
        tokio::select! {
            () = beating => {}
            () = heard.closed() => {}
        }
    });
    heartbeat
}

/// A member's side of the conversation. Clones are the same member.
#[derive(Debug, Clone)]
pub(super) struct Link {
    pub(super) committer: Committer,
    pub(super) config: Arc<GroupConfig>,
    pub(super) topics: Arc<BTreeSet<String>>,
    /// A regular expression for topics, instead of `topics`, which the coordinator of the consumer protocol matches.
    pub(super) pattern: Option<Arc<str>>,
    /// The same in a classic group. Each join puts the matching topics into `topics`.
    pub(super) matcher: Option<Pattern>,
    pub(super) baseline: Baseline,
    pub(super) rack: Option<String>,
    /// When the application last polled.
    pub(super) polled: Arc<Mutex<Instant>>,
}

impl Link {
    /// Whether a classic member subscribes to the topic.
    pub(super) fn wants(&self, topic: &str) -> bool {
        self.matcher.as_ref().map_or(self.topics.contains(topic), |it| it.matches(topic))
    }

    /// Joins until it works, a refusal is final, or the group has gone on without this member, which still has partitions.
    pub(super) async fn join(
        mut self,
        owned: BTreeSet<TopicPartition>,
        last: Last,
    ) -> Result<Joined> {
        let coordinator = self.committer.coordinator.apart();
        let mut failures = 0;
        loop {
            let error = match self.join_once(&coordinator, &owned, &last).await {
                Ok(joined) => return Ok(joined),
                Err(error) => error,
            };
            match error.code() {
                // A broker's way to hand out an id before the member counts (KIP-394).
                Some(ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress)
                    if failures < 3 =>
                {
                    failures += 1;
                    continue;
                }
                Some(ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress) => {}
                _ if is_lost(&error) && !owned.is_empty() => return Err(error),
                Some(ErrorCode::UnknownMemberId) => {
                    self.committer.become_member(Identity::nobody(self.config.instance_id.clone()));
                }
                Some(ErrorCode::IllegalGeneration) => {}
                _ if error.is_retriable() => {}
                _ => return Err(error),
            }
            coordinator.doubt(&error);
            failures += 1;
            logging::debug!(group = coordinator.group, %error, "failed to join the group; retrying");
            tokio::time::sleep(coordinator.cluster.config.backoff(failures)).await;
        }
    }

    async fn join_once(
        &mut self,
        coordinator: &Coordinator,
        owned: &BTreeSet<TopicPartition>,
        last: &Last,
    ) -> Result<Joined> {
        self.baseline.complete(&coordinator.cluster).await;
        if let Some(matcher) = &self.matcher {
            coordinator.cluster.refresh(Scope::All).await?;
            self.topics = Arc::new(matcher.topics(&coordinator.cluster));
        }
        let response = self.ask_to_join(coordinator, owned, last).await?;
        let generation = response.generation_id;
        let member = response.member_id.to_string();
        let instance = self.config.instance_id.clone();
        self.committer.become_member(Identity { member: member.clone(), generation, instance });
        // The session runs from here on, however long it takes to share out partitions and to take them up.
        let settled = Arc::new(OnceLock::new());
        let heartbeat = start(|signals| self.clone().beat(Arc::clone(&settled), signals));
        let (mut assignments, mut counts) = (BTreeMap::new(), None);
        if response.leader.as_str() == member {
            let (assigned, known) = self.decide(&response).await?;
            (assignments, counts) = (assigned, Some(known));
        }
        let given = assignments.iter().map(|(member, partitions)| {
            SyncGroupRequestAssignment::default()
                .with_member_id(StrBytes::from_string(member.clone()))
                .with_assignment(encode_assignment(partitions))
        });
        let request = SyncGroupRequest::default()
            .with_group_id(coordinator.group_id())
            .with_generation_id(generation)
            .with_member_id(StrBytes::from_string(member))
            .with_group_instance_id(self.instance())
            .with_protocol_type(Some(PROTOCOL_TYPE))
            .with_protocol_name(response.protocol_name)
            .with_assignments(given.collect());
        let synced = coordinator.call(&request, self.config.rebalance_timeout).await?;
        coordinator.check(synced.error_code, "SyncGroup")?;
        let malformed = |reason| Error::malformed("an assignment", reason);
        let assigned = flat(&decode_assignment(&synced.assignment).map_err(malformed)?);
        let added: Vec<TopicPartition> = assigned.difference(owned).cloned().collect();
        let topics = assigned_topics(&self.committer.coordinator, &added).await;
        let committed = self.committer.commits(&added).await?;
        let _ = settled.set(counts);
        Ok(Joined { assigned, committed, topics, heartbeat: Some(heartbeat), held: None })
    }

    async fn ask_to_join(
        &self,
        coordinator: &Coordinator,
        owned: &BTreeSet<TopicPartition>,
        last: &Last,
    ) -> Result<JoinGroupResponse> {
        let identity = self.committer.identity();
        let subscription = Subscription {
            topics: self.topics.iter().cloned().collect(),
            owned: by_topic(owned),
            generation: identity.generation,
            rack: self.rack.clone(),
            last: None,
        };
        let remembered = last.as_ref().map(|(all, generation)| (by_topic(all), *generation));
        let remembering = Subscription { last: remembered, ..subscription.clone() }.encode();
        let metadata = subscription.encode();
        let protocols = self.config.assignors.iter().map(|assignor| {
            let is_sticky = *assignor == Assignor::Sticky;
            JoinGroupRequestProtocol::default()
                .with_name(StrBytes::from_static_str(assignor.name()))
                .with_metadata(if is_sticky { remembering.clone() } else { metadata.clone() })
        });
        let request = JoinGroupRequest::default()
            .with_group_id(coordinator.group_id())
            .with_session_timeout_ms(millis(self.config.session_timeout))
            .with_rebalance_timeout_ms(millis(self.config.rebalance_timeout))
            .with_member_id(StrBytes::from_string(identity.member.clone()))
            .with_group_instance_id(self.instance())
            .with_protocol_type(PROTOCOL_TYPE)
            .with_protocols(protocols.collect());
        let response = coordinator.call(&request, self.config.rebalance_timeout).await?;
        if ErrorCode::try_from_code(response.error_code) == Some(ErrorCode::MemberIdRequired) {
            let member = response.member_id.to_string();
            self.committer.become_member(Identity { member, ..identity });
        }
        coordinator.check(response.error_code, "JoinGroup")?;
        Ok(response)
    }

    fn instance(&self) -> Option<StrBytes> {
        self.config.instance_id.clone().map(StrBytes::from_string)
    }

    /// As the group's leader: who gets what, and of how many partitions of each topic that a member wants.
    async fn decide(
        &self,
        response: &JoinGroupResponse,
    ) -> Result<(BTreeMap<String, Partitions>, Counts)> {
        let chosen = response.protocol_name.as_deref().unwrap_or_default();
        let known = self.config.assignors.iter().find(|assignor| assignor.name() == chosen);
        let assignor = known
            .ok_or_else(|| Error::malformed("a response", format!("unknown assignor {chosen}")))?;
        let mut members = Vec::new();
        for member in &response.members {
            let subscription = Subscription::decode(&member.metadata)
                .map_err(|reason| Error::malformed("a member's subscription", reason))?;
            let instance = member.group_instance_id.as_ref().map(ToString::to_string);
            members.push(Member { id: member.member_id.to_string(), instance, subscription });
        }
        let topics = members.iter().flat_map(|member| member.subscription.topics.clone()).collect();
        let counts = self.counts(&topics).await?;
        // A static member that comes back as the leader finds everybody with what they had (KIP-814).
        let assigned = if response.skip_assignment {
            BTreeMap::new()
        } else {
            assignor.assign(&members, &counts)
        };
        Ok((assigned, counts))
    }

    /// Tells the coordinator from time to time that the member is there, until it is not any more. `settled` is set when the
    /// member has its assignment; it has the partitions to be watched, if the member leads the group.
    async fn beat(
        self,
        settled: Arc<OnceLock<Option<Counts>>>,
        signals: watch::Sender<Option<Signal>>,
    ) {
        tokio::select! {
            () = self.beat_until_lost(&settled, &signals) => {}
            () = self.watch_topics(&settled, &signals) => {}
            () = self.watch_pattern(&settled, &signals) => {}
        }
    }

    async fn beat_until_lost(
        &self,
        settled: &OnceLock<Option<Counts>>,
        signals: &watch::Sender<Option<Signal>>,
    ) {
        let (mut last_response, mut told, mut failures) = (Instant::now(), false, 0_u32);
        let interval = self.config.heartbeat_interval;
        loop {
            let backoff = self.committer.coordinator.cluster.config.backoff(failures);
            tokio::time::sleep(if failures == 0 { interval } else { interval.min(backoff) }).await;
            if self.leave_if_idle(signals).await {
                return;
            }
            match self.beat_once().await {
                Ok(()) => (last_response, failures) = (Instant::now(), 0),
                Err(error) if error.code() == Some(ErrorCode::RebalanceInProgress) => {
                    (last_response, failures) = (Instant::now(), 0);
                    // Before that the response to SyncGroup tells it.
                    if settled.get().is_some() && !std::mem::replace(&mut told, true) {
                        let _ = signals.send(Some(Signal::Rebalance));
                    }
                }
                Err(error) => {
                    self.committer.coordinator.doubt(&error);
                    failures = failures.saturating_add(1);
                    if !error.is_retriable()
                        || last_response.elapsed() > self.config.session_timeout
                    {
                        let _ = signals.send(Some(Signal::Lost(error)));
                        return;
                    }
                }
            }
        }
    }

    /// Leaves the group if the application has not polled for too long, and then returns true.
    pub(super) async fn leave_if_idle(&self, signals: &watch::Sender<Option<Signal>>) -> bool {
        let after = self.polled.lock().expect("nobody panics with this lock").elapsed();
        if after <= self.config.rebalance_timeout {
            return false;
        }
        self.committer.evict(&[]);
        self.leave().await;
        let what = "the next poll; the member left its group";
        let _ = signals.send(Some(Signal::Lost(Error::Timeout { about: None, what, after })));
        true
    }

    async fn beat_once(&self) -> Result<()> {
        let identity = self.committer.identity();
        let request = HeartbeatRequest::default()
            .with_group_id(self.committer.coordinator.group_id())
            .with_generation_id(identity.generation)
            .with_member_id(StrBytes::from_string(identity.member))
            .with_group_instance_id(self.instance());
        let response = self.committer.coordinator.call(&request, Duration::ZERO).await?;
        self.committer.coordinator.check(response.error_code, "heartbeat")
    }

    /// Leaves the group, so that the others need not wait. A static member of a classic group stays until its session ends.
    pub(super) fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let identity = self.committer.identity();
            self.committer.become_member(Identity::nobody(identity.instance.clone()));
            if identity.member.is_empty() || self.committer.coordinator.fenced().is_some() {
                return;
            }
            let is_classic = self.config.protocol == GroupProtocol::Classic;
            if is_classic && self.config.instance_id.is_some() {
                return;
            }
            let (coordinator, member) =
                (&self.committer.coordinator, StrBytes::from(identity.member));
            for attempt in 1..=LEAVE_ATTEMPTS_MAX {
                let left = if is_classic {
                    self.leave_once(&member).await
                } else {
                    self.depart(&member).await
                };
                let Err(error) = left else { return };
                logging::debug!(%error, "failed to leave the group");
                // Closing does not wait repeatedly for a broker that does not respond; the session expires.
                if !is_replaced(&error) && !error.code().is_some_and(|code| code.is_retriable()) {
                    return;
                }
                coordinator.doubt(&error);
                tokio::time::sleep(coordinator.cluster.config.backoff(attempt)).await;
            }
        })
    }

    async fn leave_once(&self, member: &StrBytes) -> Result<()> {
        let (coordinator, member) = (&self.committer.coordinator, member.clone());
        let request = |version: i16| {
            let request = LeaveGroupRequest::default().with_group_id(coordinator.group_id());
            if version < VERSION_MEMBERS {
                return request.with_member_id(member);
            }
            request.with_members(vec![MemberIdentity::default().with_member_id(member)])
        };
        coordinator.check(coordinator.call_by_version(request).await?.error_code, "leave")
    }
}

/// Whether the group has gone on without the member that joins, so that what it had is somebody else's by now.
pub(super) fn is_lost(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::FencedInstanceId
        )
    )
}

fn by_topic(all: &BTreeSet<TopicPartition>) -> Partitions {
    let mut found = Partitions::new();
    for place in all {
        found.entry(place.topic.to_string()).or_default().push(place.partition);
    }
    found
}

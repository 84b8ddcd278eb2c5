//! A broker that keeps one group, for tests of its member: it does what a test tells it, and notes what it is asked.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, MetadataRequest, MetadataResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::sync::watch;

use crate::client::topic_name;
use crate::consumer::group::protocol::{Partitions, Subscription, encode_assignment, flat};
pub(super) use crate::mock::Asked;
use crate::mock::{api_versions, listen};
use crate::{ErrorCode, TopicPartition};

/// The broker's own number.
const NODE: i32 = 1;
/// The member that joins; it leads the group.
const MEMBER: &str = "member";

/// What the broker does.
#[derive(Debug, Clone, Default)]
pub(super) struct Rules {
    /// The topics there are, and how many partitions each has.
    pub(super) topics: BTreeMap<&'static str, i32>,
    /// What another member wants, who says nothing else.
    pub(super) other: Option<&'static str>,
    /// It is as old as Kafka 2.3.
    pub(super) is_old: bool,
    /// JoinGroup is held back.
    pub(super) holds: bool,
    /// The leader is told not to assign.
    pub(super) skips: bool,
    /// Until somebody has joined, heartbeats are told that the group rebalances.
    pub(super) rebalances: bool,
    /// Until somebody has joined without an id, nobody is known.
    pub(super) forgets: bool,
    /// The group has no committed offsets.
    pub(super) lacks_commits: bool,
}

impl Rules {
    /// Those for topics of one partition each.
    pub(super) fn of(topics: &[&'static str]) -> Self {
        Self { topics: topics.iter().map(|topic| (*topic, 1)).collect(), ..Self::default() }
    }
}

/// The broker. Clones are the same one.
#[derive(Debug, Clone)]
pub(super) struct Broker {
    port: u16,
    rules: watch::Sender<Rules>,
    notes: watch::Sender<Vec<String>>,
}

impl Broker {
    pub(super) async fn start(rules: Rules) -> Self {
        let broker =
            |port| Self { port, rules: watch::Sender::new(rules), notes: watch::Sender::default() };
        listen(broker, |broker, asked| async move { Some(broker.respond(asked).await) }).await
    }

    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Changes what it does.
    pub(super) fn tell(&self, change: impl FnOnce(&mut Rules)) {
        self.rules.send_modify(change);
    }

    pub(super) fn note(&self, what: String) {
        self.notes.send_modify(|notes| notes.push(what));
    }

    /// The notes of these kinds, in order.
    pub(super) fn noted(&self, kinds: &[&str]) -> Vec<String> {
        let notes = self.notes.borrow().clone();
        let is_one = |note: &String| kinds.iter().any(|kind| note.starts_with(kind));
        notes.into_iter().filter(is_one).collect()
    }

    /// Waits for one more note of this kind.
    pub(super) async fn hears(&self, kind: &str) {
        let count = |notes: &Vec<String>| notes.iter().filter(|one| one.starts_with(kind)).count();
        let mut notes = self.notes.subscribe();
        let before = count(&notes.borrow());
        let _ = notes.wait_for(|notes| count(notes) > before).await;
    }

    async fn respond(&self, asked: Asked) -> Bytes {
        match asked.header.request_api_key {
            ApiVersionsRequest::KEY => asked.respond(&self.versions()),
            MetadataRequest::KEY => asked.respond(&self.metadata(&asked.read())),
            FindCoordinatorRequest::KEY => {
                asked.respond(&FindCoordinatorResponse::default().with_node_id(NODE.into()))
            }
            JoinGroupRequest::KEY => asked.respond(&self.join(&asked.read()).await),
            SyncGroupRequest::KEY => asked.respond(&self.sync(&asked.read())),
            HeartbeatRequest::KEY => asked.respond(&self.beat()),
            LeaveGroupRequest::KEY => asked.respond(&self.leave(&asked.read())),
            OffsetCommitRequest::KEY => asked.respond(&self.commit(&asked.read())),
            OffsetFetchRequest::KEY => asked.respond(&self.offsets(&asked.read())),
            key => panic!("a request of the kind {key} is not expected"),
        }
    }

    fn versions(&self) -> ApiVersionsResponse {
        let is_old = self.rules.borrow().is_old;
        api_versions(&[
            (MetadataRequest::KEY, 4),
            (FindCoordinatorRequest::KEY, 2),
            (JoinGroupRequest::KEY, if is_old { 5 } else { 9 }),
            (SyncGroupRequest::KEY, if is_old { 3 } else { 5 }),
            (HeartbeatRequest::KEY, if is_old { 3 } else { 4 }),
            (LeaveGroupRequest::KEY, if is_old { 2 } else { 5 }),
            (OffsetCommitRequest::KEY, if is_old { 7 } else { 8 }),
            (OffsetFetchRequest::KEY, if is_old { 5 } else { 7 }),
        ])
    }

    fn metadata(&self, request: &MetadataRequest) -> MetadataResponse {
        let counts = self.rules.borrow().topics.clone();
        let names: Vec<String> = match &request.topics {
            Some(asked) => {
                let names = asked.iter().filter_map(|topic| topic.name.as_ref());
                names.map(|name| name.to_string()).collect()
            }
            None => counts.keys().map(|topic| (*topic).to_owned()).collect(),
        };
        let topic = |name: &String| {
            let count = counts.get(name.as_str()).copied().unwrap_or(0);
            let unknown = ErrorCode::UnknownTopicOrPartition.code();
            // Without a leader nobody fetches.
            let partition = |number| {
                MetadataResponsePartition::default()
                    .with_partition_index(number)
                    .with_leader_id((-1).into())
            };
            MetadataResponseTopic::default()
                .with_name(Some(topic_name(name)))
                .with_error_code(if count == 0 { unknown } else { 0 })
                .with_partitions((0..count).map(partition).collect())
        };
        let broker = MetadataResponseBroker::default()
            .with_node_id(NODE.into())
            .with_host(StrBytes::from_static_str("127.0.0.1"))
            .with_port(self.port.into());
        MetadataResponse::default()
            .with_brokers(vec![broker])
            .with_topics(names.iter().map(topic).collect())
    }

    /// Every JoinGroup makes a generation.
    fn generation(&self) -> i32 {
        i32::try_from(self.noted(&["join"]).len()).unwrap()
    }

    async fn join(&self, request: &JoinGroupRequest) -> JoinGroupResponse {
        let protocol = &request.protocols[0];
        let said = Subscription::decode(&protocol.metadata).unwrap();
        let (topics, owned) = (said.topics.join(" "), list(&flat(&said.owned)));
        self.note(format!("join for [{topics}] with [{owned}]"));
        let _ = self.rules.subscribe().wait_for(|rules| !rules.holds).await;
        let rules = self.rules.borrow().clone();
        if rules.forgets && !request.member_id.is_empty() {
            let code = ErrorCode::UnknownMemberId.code();
            return JoinGroupResponse::default().with_error_code(code);
        }
        self.tell(|rules| (rules.forgets, rules.rebalances) = (false, false));
        let member = |id: &'static str, metadata: Bytes| {
            let id = StrBytes::from_static_str(id);
            JoinGroupResponseMember::default().with_member_id(id).with_metadata(metadata)
        };
        let other = rules.other.map(|topic| {
            let topics = vec![topic.to_owned()];
            member("other", Subscription { topics, ..Subscription::default() }.encode())
        });
        let members = [member(MEMBER, protocol.metadata.clone())].into_iter().chain(other);
        JoinGroupResponse::default()
            .with_generation_id(self.generation())
            .with_protocol_name(Some(protocol.name.clone()))
            .with_leader(StrBytes::from_static_str(MEMBER))
            .with_member_id(StrBytes::from_static_str(MEMBER))
            .with_skip_assignment(rules.skips)
            .with_members(members.collect())
    }

    fn sync(&self, request: &SyncGroupRequest) -> SyncGroupResponse {
        if request.generation_id != self.generation() {
            let code = ErrorCode::IllegalGeneration.code();
            return SyncGroupResponse::default().with_error_code(code);
        }
        let given = request.assignments.iter().find(|given| given.member_id.as_str() == MEMBER);
        let before = || encode_assignment(&Partitions::from([("t".to_owned(), vec![0])]));
        let assignment = given.map_or_else(before, |given| given.assignment.clone());
        SyncGroupResponse::default().with_assignment(assignment)
    }

    fn beat(&self) -> HeartbeatResponse {
        self.note("beat".to_owned());
        let rebalances = self.rules.borrow().rebalances;
        let code = if rebalances { ErrorCode::RebalanceInProgress.code() } else { 0 };
        HeartbeatResponse::default().with_error_code(code)
    }

    fn leave(&self, request: &LeaveGroupRequest) -> LeaveGroupResponse {
        let named = request.members.first().map_or(&request.member_id, |member| &member.member_id);
        self.note(format!("leave of {}", named.as_str()));
        LeaveGroupResponse::default()
    }

    fn commit(&self, request: &OffsetCommitRequest) -> OffsetCommitResponse {
        let generation = request.generation_id_or_member_epoch;
        for topic in &request.topics {
            for partition in &topic.partitions {
                let place = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                let offset = partition.committed_offset;
                self.note(format!("commit of {place} at {offset} in generation {generation}"));
                self.note(format!("epoch {}", partition.committed_leader_epoch));
            }
        }
        OffsetCommitResponse::default()
    }

    /// Every partition has a commit, or none has.
    fn offsets(&self, request: &OffsetFetchRequest) -> OffsetFetchResponse {
        self.note(format!("offsets, stable: {}", request.require_stable));
        let offset = if self.rules.borrow().lacks_commits { -1 } else { 5 };
        let partition = |number: &i32| {
            OffsetFetchResponsePartition::default()
                .with_partition_index(*number)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(3)
        };
        let topics = request.topics.iter().flatten().map(|topic| {
            OffsetFetchResponseTopic::default()
                .with_name(topic.name.clone())
                .with_partitions(topic.partition_indexes.iter().map(partition).collect())
        });
        OffsetFetchResponse::default().with_topics(topics.collect())
    }
}

/// Partitions as they are noted.
pub(super) fn list<'a>(places: impl IntoIterator<Item = &'a TopicPartition>) -> String {
    let names: Vec<String> = places.into_iter().map(ToString::to_string).collect();
    names.join(" ")
}

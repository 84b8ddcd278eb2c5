//! A member of the consumer protocol (KIP-848) against a mock coordinator, for the orders of events that a real broker seldom shows.

mod coordinator;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;
use uuid::Uuid;

use super::super::Phase;
use super::{PATIENCE, poll_until, reads};
use crate::{
    Client, Config, Consumer, ConsumerConfig, ErrorCode, GroupConfig, GroupProtocol, TopicPartition,
};
use coordinator::{Coordinator, Filter, State};

/// The topic `t`.
const KNOWN: Uuid = Uuid::from_u128(1);
/// A topic that the metadata does not have.
const UNKNOWN: Uuid = Uuid::from_u128(2);
const ANY: Filter = |_| true;

/// A coordinator that assigns t-0, and a consumer that is subscribed but has not polled.
async fn setup() -> (Coordinator, Consumer) {
    let state = State {
        topics: BTreeMap::from([(KNOWN, "t")]),
        assignment: BTreeMap::from([(KNOWN, vec![0])]),
        ..State::default()
    };
    let coordinator = Coordinator::start(state).await;
    let config = Config::for_brokers(&format!("127.0.0.1:{}", coordinator.port));
    let group = GroupConfig {
        protocol: GroupProtocol::Consumer,
        auto_commit: Some(Duration::from_millis(10)),
        ..GroupConfig::new("g")
    };
    let client = Client::connect(config).await.unwrap();
    let mut consumer = client.consumer(ConsumerConfig::default().with_group(group));
    consumer.subscribe(["t"]).unwrap();
    (coordinator, consumer)
}

/// The same once the member has acknowledged t-0.
async fn stable() -> (Coordinator, Consumer) {
    let (coordinator, mut consumer) = setup().await;
    poll_until(&mut consumer, |_| coordinator.acknowledgements().contains(&vec![0])).await;
    (coordinator, consumer)
}

impl Coordinator {
    /// The owned partitions of each heartbeat that has them, except joins.
    fn acknowledgements(&self) -> Vec<Vec<i32>> {
        let state = self.state.borrow();
        let of_members = state.heartbeats.iter().filter(|beat| beat.member_epoch > 0);
        let owned = of_members.filter_map(|beat| beat.topic_partitions.as_ref());
        owned.map(|all| all.iter().flat_map(|topic| topic.partitions.clone()).collect()).collect()
    }

    async fn wait_for(&self, done: impl FnMut(&State) -> bool) {
        timeout(PATIENCE, self.state.subscribe().wait_for(done)).await.unwrap().unwrap();
    }

    /// Changes the assignment and waits until the member has received it, which the heartbeat after that one proves.
    async fn assign(&self, assignment: &[(Uuid, &[i32])]) {
        let assignment = assignment.iter().map(|(id, partitions)| (*id, partitions.to_vec()));
        self.state.send_modify(|state| state.assignment = assignment.collect());
        let count = self.state.borrow().heartbeats.len();
        self.wait_for(|state| state.heartbeats.len() >= count + 2).await;
    }

    fn fail(&self, filter: Filter, code: ErrorCode) {
        self.state.send_modify(|state| state.failure = Some((filter, code)));
    }
}

#[tokio::test]
async fn a_partition_that_is_assigned_and_revoked_between_two_polls_is_released() {
    let (coordinator, mut consumer) = stable().await;
    coordinator.assign(&[(KNOWN, &[0, 1])]).await;
    coordinator.assign(&[(KNOWN, &[0])]).await;
    poll_until(&mut consumer, |_| coordinator.acknowledgements().len() > 1).await;
    assert_eq!(coordinator.acknowledgements(), [[0], [0]]);
}

#[tokio::test]
async fn an_assignment_that_is_superseded_before_the_next_poll_is_not_adopted() {
    let (coordinator, mut consumer) = stable().await;
    coordinator.assign(&[(KNOWN, &[0, 1])]).await;
    consumer.rebalance().await.unwrap();
    while !matches!(consumer.group.as_ref().unwrap().phase, Phase::Adopting(_)) {
        let done = timeout(PATIENCE, consumer.tasks.join_next()).await.unwrap().unwrap();
        consumer.handle(done).unwrap();
    }
    coordinator.assign(&[(KNOWN, &[0])]).await;
    consumer.rebalance().await.unwrap();
    assert!(reads(&consumer, "t"), "{:?}", consumer.assignment());
    poll_until(&mut consumer, |_| coordinator.acknowledgements().len() > 1).await;
    assert_eq!(coordinator.acknowledgements(), [[0], [0]]);
}

#[tokio::test]
async fn a_repeated_assignment_is_acknowledged_once() {
    let (coordinator, mut consumer) = stable().await;
    poll_until(&mut consumer, |_| coordinator.state.borrow().heartbeats.len() > 5).await;
    assert_eq!(coordinator.acknowledgements(), [[0]]);
}

#[tokio::test]
async fn a_topic_that_the_metadata_lacks_delays_neither_other_topics_nor_commits() {
    let (coordinator, mut consumer) = stable().await;
    coordinator.assign(&[(KNOWN, &[1]), (UNKNOWN, &[0])]).await;
    poll_until(&mut consumer, |_| coordinator.acknowledgements().contains(&vec![1])).await;
    assert_eq!(consumer.assignment(), [TopicPartition::new("t", 1)]);
    consumer.seek("t", 1, 7);
    poll_until(&mut consumer, |_| coordinator.state.borrow().commits.contains(&(1, 7))).await;
    coordinator.state.send_modify(|state| state.topics.extend([(UNKNOWN, "u")]));
    poll_until(&mut consumer, |_| coordinator.acknowledgements().contains(&vec![1, 0])).await;
    assert_eq!(consumer.assignment(), [TopicPartition::new("t", 1), TopicPartition::new("u", 0)]);
}

#[tokio::test]
async fn a_revocation_is_acknowledged_while_only_an_unknown_topic_is_new() {
    let (coordinator, mut consumer) = stable().await;
    coordinator.assign(&[(KNOWN, &[0, 1]), (UNKNOWN, &[0])]).await;
    coordinator.assign(&[(KNOWN, &[0]), (UNKNOWN, &[0])]).await;
    poll_until(&mut consumer, |_| coordinator.acknowledgements().len() > 1).await;
    assert_eq!(coordinator.acknowledgements(), [[0], [0]]);
}

#[tokio::test]
async fn a_denied_subscription_fails_the_poll_and_the_next_poll_joins_again() {
    let (coordinator, mut consumer) = setup().await;
    coordinator.fail(ANY, ErrorCode::TopicAuthorizationFailed);
    let error = consumer.poll(PATIENCE).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::TopicAuthorizationFailed), "{error}");
    poll_until(&mut consumer, |consumer| reads(consumer, "t")).await;
}

#[tokio::test]
async fn a_pattern_is_removed_although_the_heartbeat_that_removes_it_fails() {
    for code in [ErrorCode::NotCoordinator, ErrorCode::FencedMemberEpoch] {
        let (coordinator, mut consumer) = setup().await;
        consumer.subscribe_pattern("t.*").unwrap();
        poll_until(&mut consumer, |consumer| reads(consumer, "t")).await;
        coordinator.fail(|beat| beat.subscribed_topic_regex.as_deref() == Some(""), code);
        consumer.subscribe(["t"]).unwrap();
        let is_removed = |_: &Consumer| {
            let state = coordinator.state.borrow();
            state.heartbeats.iter().any(|beat| beat.subscribed_topic_regex.as_deref() == Some(""))
        };
        poll_until(&mut consumer, is_removed).await;
        assert!(coordinator.state.borrow().failure.is_none());
    }
}

#[tokio::test]
async fn a_member_leaves_although_its_coordinator_has_moved() {
    let (coordinator, consumer) = stable().await;
    coordinator.fail(|beat| beat.member_epoch < 0, ErrorCode::NotCoordinator);
    consumer.close().await.unwrap();
    assert!(coordinator.state.borrow().heartbeats.iter().any(|beat| beat.member_epoch == -1));
}

#[tokio::test]
async fn a_commit_is_retried_with_a_new_epoch_but_not_in_a_new_membership() {
    for is_fenced in [false, true] {
        let (coordinator, mut consumer) = stable().await;
        coordinator.state.send_modify(|state| state.commit_epoch_min = 2);
        let committer = consumer.committer().unwrap();
        let offsets = BTreeMap::from([(TopicPartition::new("t", 0), 7)]);
        let commit = tokio::spawn(async move { committer.commit(&offsets).await });
        coordinator.wait_for(|state| !state.commits.is_empty()).await;
        if is_fenced {
            coordinator.fail(ANY, ErrorCode::FencedMemberEpoch);
        } else {
            coordinator.state.send_modify(|state| state.epoch = 2);
        }
        poll_until(&mut consumer, |_| commit.is_finished()).await;
        let code = commit.await.unwrap().err().map(|error| error.code());
        assert_eq!(code, is_fenced.then_some(Some(ErrorCode::UnknownMemberId)));
        assert_eq!(coordinator.state.borrow().commits.contains(&(2, 7)), !is_fenced);
    }
}

#[tokio::test]
async fn the_error_from_a_broker_without_the_protocol_names_the_classic_one() {
    for is_classic_only in [false, true] {
        let (coordinator, mut consumer) = setup().await;
        coordinator.state.send_modify(|state| state.is_classic_only = is_classic_only);
        coordinator.fail(ANY, ErrorCode::UnsupportedVersion);
        let error = consumer.poll(PATIENCE).await.unwrap_err();
        assert!(error.to_string().contains("use the classic protocol"), "{error}");
    }
}

#[tokio::test]
async fn a_fenced_static_member_neither_rejoins_nor_leaves_for_its_successor() {
    let (coordinator, mut consumer) = stable().await;
    coordinator.state.send_modify(|state| state.failure = Some((ANY, ErrorCode::FencedInstanceId)));
    for _ in 0..3 {
        let error = consumer.poll(PATIENCE).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::FencedInstanceId));
        assert!(consumer.assignment().is_empty());
        consumer.subscribe(["t"]).unwrap();
    }
    consumer.close().await.unwrap();
    let state = coordinator.state.borrow();
    assert_eq!(state.heartbeats.iter().filter(|beat| beat.member_epoch <= 0).count(), 1);
}

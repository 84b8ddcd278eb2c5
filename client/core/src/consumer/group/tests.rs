//! A member of a classic group, beside a broker that does what it is told: what is said when, and what goes on meanwhile.

mod broker;
mod consumer_protocol;
mod late_topics;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::{
    Assignor, GroupConfig, ListenerError, NewAssignment, RebalanceListener, Revocation, Signal,
};
use crate::{Client, Config, Consumer, ConsumerConfig, Error, TopicPartition};
use broker::{Broker, Rules, list};

/// Nothing waits for it unless something is wrong.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(10);

/// Notes what it is told among what the broker is asked.
struct Told(Broker);

impl RebalanceListener for Told {
    async fn on_revoke(&self, revocation: &Revocation) {
        self.0.note(format!("revoked {}", list(&revocation.partitions())));
    }

    async fn on_assign(&self, added: &mut NewAssignment) -> Result<(), ListenerError> {
        self.0.note(format!("assigned {}", list(&added.partitions())));
        Ok(())
    }

    async fn lost(&self, partitions: &[TopicPartition]) {
        self.0.note(format!("lost {}", list(partitions)))
    }
}

/// Takes partitions up once the broker has heard of the member.
struct Patient(Broker);

impl RebalanceListener for Patient {
    async fn on_assign(&self, _: &mut NewAssignment) -> Result<(), ListenerError> {
        self.0.hears("beat").await;
        Ok(())
    }
}

async fn member(broker: &Broker, assignor: Assignor) -> Consumer {
    let config = Config::for_brokers(&broker.address())
        .with_request_timeout(Duration::from_secs(5))
        .with_metadata_age_max(Duration::ZERO);
    let group = GroupConfig {
        heartbeat_interval: Duration::from_millis(10),
        assignors: vec![assignor],
        auto_commit: None,
        ..GroupConfig::new("g")
    };
    let client = Client::connect(config).await.unwrap();
    let mut consumer = client.consumer(ConsumerConfig::default().with_group(group));
    consumer.listen(Arc::new(Told(broker.clone()))).unwrap();
    consumer
}

async fn poll_until(consumer: &mut Consumer, done: impl Fn(&Consumer) -> bool) {
    let polling = async {
        while !done(consumer) {
            consumer.poll(POLL).await.unwrap();
        }
    };
    timeout(PATIENCE, polling).await.expect("the member comes to where the test wants it");
}

fn reads(consumer: &Consumer, topic: &str) -> bool {
    consumer.assignment() == [TopicPartition::new(topic, 0)]
}

/// A member that reads the topic `t`.
async fn reader(broker: &Broker, assignor: Assignor) -> Consumer {
    let mut consumer = member(broker, assignor).await;
    consumer.subscribe(["t"]).unwrap();
    poll_until(&mut consumer, |consumer| reads(consumer, "t")).await;
    consumer
}

#[tokio::test]
async fn a_member_is_heard_while_the_application_is_busy() {
    let broker = Broker::start(Rules { holds: true, ..Rules::of(&["t"]) }).await;
    let mut consumer = member(&broker, Assignor::Range).await;
    consumer.listen(Arc::new(Patient(broker.clone()))).unwrap();
    consumer.subscribe(["t"]).unwrap();
    poll_until(&mut consumer, |_| !broker.noted(&["join"]).is_empty()).await;
    broker.tell(|rules| rules.holds = false);
    timeout(PATIENCE, broker.hears("beat")).await.expect("it beats without a poll");
    poll_until(&mut consumer, |consumer| reads(consumer, "t")).await;
}

#[tokio::test]
async fn a_commit_does_not_wait_for_others_to_join() {
    let broker = Broker::start(Rules::of(&["t"])).await;
    let mut consumer = reader(&broker, Assignor::CooperativeSticky).await;
    broker.tell(|rules| (rules.holds, rules.rebalances) = (true, true));
    poll_until(&mut consumer, |_| broker.noted(&["join"]).len() == 2).await;
    consumer.seek("t", 0, 7);
    consumer.commit().await.unwrap();
    assert_eq!(broker.noted(&["commit"]), ["commit of t-0 at 7 in generation 1"]);
}

#[tokio::test]
async fn whoever_subscribes_to_something_else_while_it_joins_joins_for_that_afterwards() {
    let broker = Broker::start(Rules { holds: true, ..Rules::of(&["t", "u"]) }).await;
    let mut consumer = member(&broker, Assignor::Range).await;
    consumer.subscribe(["t"]).unwrap();
    poll_until(&mut consumer, |_| !broker.noted(&["join"]).is_empty()).await;
    consumer.subscribe(["u"]).unwrap();
    consumer.poll(POLL).await.unwrap();
    broker.tell(|rules| rules.holds = false);
    poll_until(&mut consumer, |consumer| reads(consumer, "u")).await;
    assert_eq!(
        broker.noted(&["join", "assigned"]),
        ["join for [t] with []", "join for [u] with []", "assigned u-0"]
    );
}

#[tokio::test]
async fn a_cooperative_member_gives_up_what_it_wants_no_more_before_it_joins() {
    let broker = Broker::start(Rules::of(&["t", "u"])).await;
    let mut consumer = reader(&broker, Assignor::CooperativeSticky).await;
    consumer.subscribe(["u"]).unwrap();
    poll_until(&mut consumer, |consumer| reads(consumer, "u")).await;
    assert_eq!(
        broker.noted(&["join", "revoked", "assigned"]),
        [
            "join for [t] with []",
            "assigned t-0",
            "revoked t-0",
            "join for [u] with []",
            "assigned u-0"
        ]
    );
}

#[tokio::test]
async fn partitions_are_lost_when_the_group_turns_out_to_have_gone_on_without_the_member() {
    let broker = Broker::start(Rules::of(&["t"])).await;
    let mut consumer = reader(&broker, Assignor::CooperativeSticky).await;
    broker.tell(|rules| (rules.forgets, rules.rebalances) = (true, true));
    poll_until(&mut consumer, |_| broker.noted(&["assigned"]).len() == 2).await;
    assert_eq!(
        broker.noted(&["join", "lost", "assigned"]),
        [
            "join for [t] with []",
            "assigned t-0",
            "join for [t] with [t-0]",
            "lost t-0",
            "join for [t] with []",
            "assigned t-0"
        ]
    );
}

#[tokio::test]
async fn the_leader_sees_topics_come_that_only_others_want_also_if_it_has_not_assigned() {
    for skips in [false, true] {
        let rules = Rules { other: Some("later"), skips, ..Rules::of(&["t"]) };
        let broker = Broker::start(rules).await;
        let mut consumer = reader(&broker, Assignor::Range).await;
        broker.tell(|rules| {
            rules.topics.insert("later", 1);
        });
        poll_until(&mut consumer, |_| broker.noted(&["join"]).len() > 1).await;
    }
}

#[tokio::test]
async fn old_brokers_are_asked_for_no_more_than_they_know() {
    for is_old in [false, true] {
        let broker = Broker::start(Rules { is_old, ..Rules::of(&["t"]) }).await;
        reader(&broker, Assignor::Range).await.close().await.unwrap();
        let offsets = format!("offsets, stable: {}", !is_old);
        assert_eq!(broker.noted(&["offsets", "leave"]), [&*offsets, "leave of member"]);
    }
}

#[tokio::test]
async fn leader_epochs_pass_from_commits_to_fetches_and_back() {
    let broker = Broker::start(Rules::of(&["t"])).await;
    let consumer = reader(&broker, Assignor::Range).await;
    let place = TopicPartition::new("t", 0);
    let assigned = &consumer.assigned[&place];
    assert_eq!((assigned.next, assigned.last_epoch), (5, 3));
    assigned.tracker.lock().fetched(5..9, 4);
    for offset in [5, 9, 10] {
        consumer.committer().unwrap().commit(&[(place.clone(), offset)].into()).await.unwrap();
    }
    assert_eq!(broker.noted(&["epoch"]), ["epoch 3", "epoch 4", "epoch -1"]);
}

#[tokio::test]
async fn a_member_that_has_joined_again_does_not_commit_the_partitions_that_it_lost() {
    let broker = Broker::start(Rules::of(&["t", "u"])).await;
    let mut consumer = reader(&broker, Assignor::CooperativeSticky).await;
    consumer.subscribe(["u"]).unwrap();
    consumer.group.as_mut().unwrap().pending = Some(Signal::Lost(Error::Closed));
    poll_until(&mut consumer, |consumer| reads(consumer, "u")).await;
    let offsets = ["t", "u"].map(|topic| (TopicPartition::new(topic, 0), 7));
    let error = consumer.committer().unwrap().commit(&offsets.into()).await.unwrap_err();
    assert_eq!(error.topic(), Some("t"));
    let commits = broker.noted(&["commit"]);
    assert!(matches!(&commits[..], [only] if only.starts_with("commit of u-0")), "{commits:?}");
}

//! Recovery plans for constructed surveys, and the restoration that follows them.

use jangbu_engine::PartitionId;
use prost::Message;
use uuid::Uuid;

use super::super::image::{Topic, TopicPartition};
use super::super::{acls, proto, restoration, users};
use super::*;
use jangbu_base::config::kafka::{ExtraSettings, TopicSettings};
use jangbu_base::protocol::proto::recovery::{Log, LogId};

const NOW_MS: i64 = 1_800_000_000_000;

fn on(group: u32, brokers: &[i32]) -> TopicPartition {
    TopicPartition::new(PartitionId(group), brokers.to_vec())
}

/// Metadata with brokers 1 to 5 and one topic, whose log ends at `index`.
fn metadata(index: u64, partitions: &[TopicPartition]) -> Metadata {
    let (image, machine) = machine();
    image.update(|data| {
        (data.next_group, data.next_producer_id) = (100, 2000);
        data.brokers.extend((1..=5).map(|id| (id, Broker { id, ..Broker::default() })));
        data.insert(Topic {
            name: "t".into(),
            id: Uuid::from_u128(1),
            partitions: partitions.to_vec(),
            configs: BTreeMap::new(),
            settings: TopicSettings::defaults(),
            extra: ExtraSettings::defaults(),
            retention_paused_until_ms: 0,
            mirror: None,
            traffic: Default::default(),
        });
    });
    let last = Some(LogId { term: 1, index });
    Metadata { last, state: machine.checkpoint().into(), voters: vec![1, 2, 3] }
}

/// A log with ten records per entry.
fn log(group: u32, term: u64, index: u32) -> Log {
    let last = Some(LogId { term, index: index.into() });
    Log { group, last, end_offset: 10 * i64::from(index), ..Log::default() }
}

fn survey(node: i32, partitions: &[TopicPartition], logs: &[Log]) -> Survey {
    let metadata = Some(metadata(9, partitions));
    Survey {
        node,
        metadata,
        logs: logs.to_vec(),
        term_max: 7,
        time_ms: NOW_MS,
        ..Survey::default()
    }
}

fn image_of(plan: &Plan) -> Arc<SharedImage> {
    let (image, mut machine) = machine();
    machine.restore(&plan.metadata, Offset(0)).unwrap();
    image
}

#[test]
fn each_partition_continues_from_its_most_up_to_date_log() {
    let placed = [on(1, &[1, 2, 3]), on(2, &[1, 2, 3]), on(3, &[1, 3, 4]), on(4, &[3, 4, 5])];
    let plan = plan(&[
        survey(1, &placed, &[log(1, 2, 5), log(2, 2, 90), log(3, 2, 8)]),
        survey(2, &placed, &[log(1, 2, 7), log(2, 3, 6), log(77, 1, 1)]),
    ])
    .unwrap();
    let found: Vec<_> = plan.partitions.iter().map(|p| (p.source, p.end_offset, p.loss)).collect();
    let expected =
        [(2, 70, Loss::Nothing), (2, 60, Loss::Nothing), (1, 80, Loss::Tail), (1, 0, Loss::All)];
    assert_eq!(found, expected);
    assert_eq!((plan.lost, plan.orphans, plan.metadata_complete), ([3, 4, 5].into(), 1, true));
    for PartitionPlan { before, after, .. } in &plan.partitions {
        assert_eq!(after.restore_to, 3);
        assert!(after.members().all(|(id, replica)| before.replica_of(id) != Some(replica)));
    }
}

#[test]
fn one_of_two_replicas_has_everything_unless_it_is_unreadable() {
    let placed = [on(1, &[1, 2]), on(2, &[1, 2])];
    let unreadable = Log { group: 2, unreadable: true, ..Log::default() };
    let plan = plan(&[survey(1, &placed, &[log(1, 2, 5), unreadable])]).unwrap();
    let losses: Vec<_> = plan.partitions.iter().map(|p| p.loss).collect();
    assert_eq!(losses, [Loss::Nothing, Loss::All]);
}

#[test]
fn a_survivor_that_is_known_to_be_corrupt_does_not_rule_out_loss() {
    let placed = on(1, &[1, 2]);
    let mut survey = survey(1, std::slice::from_ref(&placed), &[log(1, 2, 5)]);
    let ((image, mut machine), stored) = (machine(), survey.metadata.as_mut().unwrap());
    machine.restore(&stored.state, Offset(0)).unwrap();
    image.update(|data| data.set_damaged(placed.group, placed.replica_of(1).unwrap(), false));
    stored.state = machine.checkpoint().into();
    assert_eq!(plan(&[survey]).unwrap().partitions[0].loss, Loss::Tail);
}

#[test]
fn a_survivor_stops_draining_and_keeps_its_other_configs() {
    let mut survey = survey(1, &[on(1, &[1, 2, 3])], &[log(1, 2, 5)]);
    let ((image, mut machine), stored) = (machine(), survey.metadata.as_mut().unwrap());
    machine.restore(&stored.state, Offset(0)).unwrap();
    let configs = [(DRAINING, "true"), ("log.retention.ms", "5")];
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    image.update(|data| data.set_broker_configs(Some(1), configs.clone().into()));
    stored.state = machine.checkpoint().into();
    let image = image_of(&plan(&[survey]).unwrap());
    let data = image.read();
    assert!(!data.brokers[&1].draining);
    assert_eq!(data.broker_configs[&Some(1)], BTreeMap::from([configs[1].clone()]));
}

#[test]
fn an_observer_supplies_the_newest_metadata_and_no_id_is_reused() {
    let newer = Some(metadata(12, &[on(1, &[4]), on(2, &[4])]));
    let observer = Survey { metadata: newer, ..survey(4, &[], &[]) };
    let plan = plan(&[observer, survey(5, &[on(1, &[4])], &[])]).unwrap();
    assert_eq!((plan.metadata_source, plan.metadata_complete), (4, false));
    assert_eq!((plan.partitions.len(), plan.index, &plan.voters[..]), (2, Index(13), &[4][..]));
    let image = image_of(&plan);
    let data = image.read();
    assert_eq!((data.last_broker, data.next_group), (1005, 1_000_100));
    assert_eq!((data.next_producer_id, data.last_term), (1_000_000_002_000, plan.term));
    assert!(plan.term > Term(1_000_007));
    assert_eq!(data.removed, [1, 2, 3].into());
}

#[test]
fn a_reassignment_continues_to_the_survivors_of_its_target() {
    let mut moving = on(1, &[1, 2, 3]);
    moving.move_to(vec![4, 5]);
    let placed = [moving];
    let plan = plan(&[
        survey(1, &placed, &[log(1, 2, 5000)]),
        survey(4, &placed, &[log(1, 2, 10)]),
        survey(5, &placed, &[log(1, 2, 4999)]),
    ])
    .unwrap();
    let after = &plan.partitions[0].after;
    assert_eq!((&after.brokers, &after.target), (&vec![5, 1], &vec![4, 5]));
    assert_eq!((after.restore_to, plan.partitions[0].loss), (0, Loss::Tail));
}

#[test]
fn a_removed_node_and_survivors_without_metadata_are_refused() {
    let state = plan(&[survey(1, &[], &[])]).unwrap().metadata.into();
    let recovered = Some(Metadata { state, ..metadata(50, &[]) });
    let surveys = [Survey { metadata: recovered, ..survey(1, &[], &[]) }, survey(2, &[], &[])];
    assert!(plan(&surveys).unwrap_err().contains("node 2 was removed"));
    assert!(plan(&[Survey::default()]).unwrap_err().contains("no survivor has readable"));
}

#[test]
fn replicas_are_added_as_brokers_join_until_the_replication_factor_is_restored() {
    let image = image_of(&plan(&[survey(1, &[on(1, &[1, 2, 3])], &[log(1, 2, 5)])]).unwrap());
    let join = |id| {
        image.update(|data| {
            data.brokers.insert(id, Broker { id, ..Broker::default() });
            for heal in restoration::plan(data, &BTreeSet::new()) {
                data.change_placement(heal.group, |placed| {
                    placed.move_to(heal.target);
                    placed.arrive();
                });
            }
            let placed = data.placement(PartitionId(1)).unwrap();
            (placed.brokers.clone(), placed.restore_to)
        })
    };
    assert_eq!(join(1), (vec![1], 3));
    assert_eq!(join(6), (vec![1, 6], 3));
    assert_eq!(join(7), (vec![1, 6, 7], 0));
    assert_eq!(join(8), (vec![1, 6, 7], 0));
}

#[test]
fn users_acls_and_listeners_survive_a_recovery() {
    let (acl, user) = (acls::tests::reading("t"), users::tests::first("admin", 1));
    let listener =
        proto::Endpoint { name: "OUTSIDE".into(), host: "h".into(), port: 9093, protocol: 3 };
    let mut survey = survey(1, &[], &[]);
    let metadata = survey.metadata.as_mut().unwrap();
    let mut state = proto::State::decode(&metadata.state[..]).unwrap();
    (state.acls, state.users) = (vec![acl], vec![user]);
    state.brokers[0].listeners.push(listener);
    metadata.state = state.encode_to_vec();
    let recovered = proto::State::decode(plan(&[survey]).unwrap().metadata).unwrap();
    assert_eq!((recovered.acls, recovered.users), (state.acls, state.users));
    assert_eq!(recovered.brokers, state.brokers[..1]);
}

#[test]
fn a_partition_that_may_have_lost_its_end_continues_above_every_earlier_recovery() {
    let placed = [on(1, &[1]), on(2, &[1, 2, 3]), on(3, &[2, 3])];
    let recover = |time_ms| {
        let own = Survey { time_ms, ..survey(1, &placed, &[log(1, 2, 5), log(2, 2, 9)]) };
        let plan = plan(&[own]).unwrap();
        (plan.term, Vec::from_iter(plan.partitions.iter().map(|one| one.continues_at)))
    };
    let (first, second) = (recover(NOW_MS), recover(NOW_MS + 10_000));
    let [None, Some(tail), Some(all)] = first.1[..] else { panic!("{first:?}") };
    assert!(tail.min(all) > Offset(1 << 32));
    assert!(second.0 > first.0);
    assert!(second.1[1..].iter().all(|next| *next > Some(Offset(tail.max(all).0 + 1_000_000))));
}

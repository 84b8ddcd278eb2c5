//! After any commands, the indexes and the journals agree with a scan of all partitions.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::{Strategy, any, proptest};
use proptest::sample::subsequence;

use super::*;
use crate::Broker;
use jangbu_base::resources::journal::Cursor;

const NAMES: [&str; 4] = ["a.b", "a_b", "a.c", "d"];

/// The kind of a command, the topic or partition that it is for, and two lists of brokers.
type Step = (u8, usize, Vec<i32>, Vec<i32>);

fn step() -> impl Strategy<Value = Step> {
    let brokers = || subsequence(vec![0, 1, 2, 3], 0..4).prop_shuffle();
    (0..12_u8, 0..1000_usize, brokers(), brokers())
}

fn run(data: &mut Data, (kind, pick, target, then): Step) {
    let name = NAMES[pick % NAMES.len()].to_owned();
    let topic = data.topic(&name).cloned();
    let id = topic.as_ref().map_or(Uuid::from_u128(data.layout.into()), |topic| topic.id);
    let id = id.as_bytes().to_vec();
    let placed = data.placements().nth(pick % data.placements().count().max(1));
    let TopicPartition { group, brokers, reassignment, .. } = placed.cloned().unwrap_or_default();
    let partitions = [&target, &then].map(|on| proto::Replicas { brokers: on.clone() }).to_vec();
    let set = |name: &str| BTreeMap::from([(name.to_owned(), pick.to_string())]);
    let command = match (kind, topic) {
        (0..=2, None) => Command::CreateTopic(proto::CreateTopic {
            name,
            id,
            partitions,
            configs: BTreeMap::new(),
        }),
        (0, _) => Command::DeleteTopic(proto::DeleteTopic { id, last_term: 0 }),
        (1, Some(topic)) => {
            let existing = u32::try_from(topic.partitions.len()).unwrap();
            Command::CreatePartitions(proto::CreatePartitions { id, existing, partitions })
        }
        (2, Some(topic)) => {
            let (seen, configs) = (topic.configs.clone(), set("retention.ms"));
            Command::SetTopicConfigs(proto::SetTopicConfigs { id, seen, configs })
        }
        (3, _) => {
            let broker = target.first().copied();
            let (seen, configs) = (data.set_on(broker), set("log.retention.ms"));
            Command::SetBrokerConfigs(proto::SetBrokerConfigs { broker, seen, configs })
        }
        (4, _) => {
            // A snapshot that is ahead of the image.
            let mut ahead =
                checkpoint::decode(&checkpoint::encode(data), &Holder::default()).unwrap();
            ahead.change_placement(group, |placed| (placed.restore_to, placed.then) = (3, then));
            return data.replace(ahead);
        }
        (5..=7, _) => {
            let (group, seen) = (group.0, brokers);
            Command::Reassign(proto::Reassign { group, seen, target, then, keeps_factor: false })
        }
        _ => {
            Command::FinishReassignment(proto::FinishReassignment { group: group.0, reassignment })
        }
    };
    apply(data, command);
}

fn assert_indexes(data: &Data) {
    let scan = |keep: &dyn Fn(&TopicPartition) -> bool| {
        let mut found: Vec<_> = data.placements().filter(|placed| keep(placed)).collect();
        found.sort_by_key(|placed| placed.group);
        found
    };
    assert_eq!(Vec::from_iter(data.moving()), scan(&TopicPartition::is_moving));
    assert_eq!(Vec::from_iter(data.restoring()), scan(&|p| p.restore_to > p.brokers.len()));
    for id in 0..4 {
        let hosts = |p: &TopicPartition| p.replica_of(id).is_some() || p.then.contains(&id);
        assert_eq!(Vec::from_iter(data.hosted(id)), scan(&hosts));
        assert_eq!(Vec::from_iter(data.moving_on(id)), scan(&|p| hosts(p) && p.is_moving()));
        let position = |p: &TopicPartition| {
            let brokers = if p.is_moving() { &p.target } else { &p.brokers };
            brokers.iter().position(|broker| *broker == id)
        };
        let (replicas, leaders) =
            (scan(&|p| position(p).is_some()), scan(&|p| position(p) == Some(0)));
        assert_eq!(data.load(id), (replicas.len(), leaders.len()));
    }
    for name in ["a.b", "a_b", "a_c", "a.a"] {
        let collides = data.topics().any(|t| t.name.replace('.', "_") == name.replace('.', "_"));
        assert_eq!(data.colliding_topic(name).is_some(), collides);
    }
}

/// What a reader of a journal saw last.
#[derive(Default)]
struct Reader<K> {
    cursor: Cursor,
    seen: BTreeMap<K, String>,
}

impl<K: Copy + Ord + std::fmt::Debug> Reader<K> {
    fn assert_told(
        &mut self,
        journal: &jangbu_base::resources::journal::Journal<K>,
        now: BTreeMap<K, String>,
    ) {
        if let Some(told) = journal.since(&mut self.cursor) {
            for key in self.seen.keys().chain(now.keys()).filter(|key| !told.contains(key)) {
                assert_eq!(self.seen.get(key), now.get(key), "{key:?} is not in the journal");
            }
        }
        self.seen = now;
    }
}

proptest! {
    #[test]
    fn indexes_and_journals_agree_with_a_full_scan(steps in vec((step(), any::<bool>()), 0..60)) {
        let mut data = Data::default();
        data.brokers.extend((0..4).map(|id| (id, Broker { id, ..Broker::default() })));
        let (mut replicas, mut topics) = (Reader::default(), Reader::default());
        for (step, is_read) in steps {
            run(&mut data, step);
            assert_indexes(&data);
            if !is_read {
                continue;
            }
            let local = data.topics().flat_map(|topic| {
                let local = topic.partitions.iter().filter(|p| p.replica_of(0).is_some());
                local.map(move |p| (p.group, format!("{p:?} {:?}", topic.settings)))
            });
            replicas.assert_told(&data.replica_changes, local.collect());
            let placed = data.topics().map(|topic| {
                let brokers = Vec::from_iter(topic.partitions.iter().map(|p| &p.brokers));
                (topic.id, format!("{brokers:?}"))
            });
            topics.assert_told(&data.topic_changes, placed.collect());
        }
    }
}

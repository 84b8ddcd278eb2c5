//! The tables: what each view shows of what was seen.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_client::{Broker, BrokerId, GroupMember, Partition, TopicPartition};

use super::look::Group;
use super::seen::{NodeSyncs, Seen, place};
use super::table::{Cell, Column, Row, Sort, Table, numbers, words};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum View {
    Brokers,
    #[default]
    Topics,
    Groups,
    /// Partitions that are not as they should be.
    Behind,
    Syncs,
}

/// What a table is of: a view, or a topic or group that was opened in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject<'a> {
    All(View),
    Topic(&'a str),
    Group(&'a str),
}

const BROKERS: &[Column] = &[
    words("BROKER", "broker"),
    words("ADDRESS", "address"),
    words("RACK", "rack"),
    words("STATE", "state"),
    numbers("LEADERS", "leads"),
    numbers("REPLICAS", "replicas"),
    numbers("RECORDS/S", "records_per_second"),
    numbers("ON DISK", "disk_bytes"),
];
const TOPICS: &[Column] = &[
    words("TOPIC", "topic"),
    numbers("PARTITIONS", "partitions"),
    numbers("REPLICAS", "replicas"),
    numbers("OFFSETS", "offsets"),
    numbers("DEGRADED", "behind"),
    numbers("RECORDS/S", "records_per_second"),
    words("", "records_per_second_history"),
];
const GROUPS: &[Column] = &[
    words("GROUP", "group"),
    words("TYPE", "type"),
    words("STATE", "state"),
    numbers("MEMBERS", "members"),
    numbers("COORDINATOR", "coordinator"),
    numbers("LAG", "lag"),
    words("", "lag_history"),
];
const BEHIND: &[Column] = &[
    words("TOPIC", "topic"),
    numbers("PARTITION", "partition"),
    numbers("LEADER", "leader"),
    words("REPLICAS", "replicas"),
    words("ISR", "in_sync"),
    words("REASON", "why"),
];
const SYNCS: &[Column] = &[
    words("NODE", "node"),
    numbers("FSYNCS/S", "syncs_per_second"),
    numbers("P50 MS", "p50_ms"),
    numbers("P99 MS", "p99_ms"),
    words("", "p99_ms_history"),
    words("", "note"),
];
const OF_TOPIC: &[Column] = &[
    numbers("PARTITION", "partition"),
    numbers("LEADER", "leader"),
    words("REPLICAS", "replicas"),
    words("ISR", "in_sync"),
    numbers("END", "end"),
    numbers("RECORDS/S", "records_per_second"),
];
const OF_GROUP: &[Column] = &[
    words("TOPIC", "topic"),
    numbers("PARTITION", "partition"),
    numbers("COMMITTED", "committed"),
    numbers("END", "end"),
    numbers("LAG", "lag"),
    words("CLIENT", "client"),
    words("HOST", "host"),
];

impl View {
    pub(super) const ALL: [Self; 5] =
        [Self::Brokers, Self::Topics, Self::Groups, Self::Behind, Self::Syncs];

    /// What JSON calls it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Brokers => "brokers",
            Self::Topics => "topics",
            Self::Groups => "groups",
            Self::Behind => "behind",
            Self::Syncs => "syncs",
        }
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Brokers => "Brokers",
            Self::Topics => "Topics",
            Self::Groups => "Groups",
            Self::Behind => "Degraded",
            Self::Syncs => "Fsync",
        }
    }

    pub(super) fn index(self) -> usize {
        Self::ALL.iter().position(|view| *view == self).unwrap_or_default()
    }

    /// The view so many further, round and round.
    pub(super) fn further(self, steps: usize) -> Self {
        Self::ALL[(self.index() + steps) % Self::ALL.len()]
    }
}

impl Subject<'_> {
    pub(super) fn columns(self) -> &'static [Column] {
        match self {
            Self::All(View::Brokers) => BROKERS,
            Self::All(View::Topics) => TOPICS,
            Self::All(View::Groups) => GROUPS,
            Self::All(View::Behind) => BEHIND,
            Self::All(View::Syncs) => SYNCS,
            Self::Topic(_) => OF_TOPIC,
            Self::Group(_) => OF_GROUP,
        }
    }

    /// What is most wanted comes first: the busiest topic, the group furthest behind.
    pub(super) fn sort(self) -> Sort {
        let (first, most_wanted) = match self {
            Self::All(View::Topics) => (5, true),
            Self::All(View::Groups) => (5, true),
            Self::Group(_) => (4, true),
            Self::All(_) | Self::Topic(_) => (0, false),
        };
        Sort { column: first, is_descending: most_wanted }
    }

    /// Its table, not sorted yet.
    pub(super) fn table(self, seen: &Seen) -> Table {
        let rows = match self {
            Self::All(View::Brokers) => brokers(seen),
            Self::All(View::Topics) => topics(seen),
            Self::All(View::Groups) => {
                seen.look.groups.iter().map(|group| self::group(seen, group)).collect()
            }
            Self::All(View::Behind) => behind(seen),
            Self::All(View::Syncs) => {
                seen.syncs.iter().map(|(node, told)| syncs(seen, node, told)).collect()
            }
            Self::Topic(topic) => of_topic(seen, topic),
            Self::Group(group) => of_group(seen, group),
        };
        Table { columns: self.columns(), rows }
    }
}

fn id(broker: Option<BrokerId>) -> Cell {
    broker.map_or(Cell::Unknown, |broker| Cell::Count(broker.0.into()))
}

fn ids(brokers: &[BrokerId]) -> Cell {
    Cell::Ids(brokers.iter().map(|broker| broker.0).collect())
}

fn offset(offset: Option<i64>) -> Cell {
    offset.map_or(Cell::Unknown, Cell::Count)
}

/// All partitions with their topics.
fn partitions(seen: &Seen) -> impl Iterator<Item = (&String, &Partition)> {
    let topics = seen.look.topics.iter();
    topics.flat_map(|(topic, partitions)| partitions.iter().map(move |of| (topic, of)))
}

fn brokers(seen: &Seen) -> Vec<Row> {
    let mut leads: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    let mut holds: BTreeMap<BrokerId, usize> = BTreeMap::new();
    for (topic, partition) in partitions(seen) {
        if let Some(leader) = partition.leader {
            leads.entry(leader).or_default().push(place(topic, partition));
        }
        for replica in &partition.replicas {
            *holds.entry(*replica).or_default() += 1;
        }
    }
    let row = |broker: &Broker| {
        let state = match (broker.alive, broker.draining) {
            (false, _) => "dead",
            (true, true) => "draining",
            (true, false) if seen.look.cluster.controller == Some(broker.id) => "controller",
            (true, false) => "alive",
        };
        let leads = leads.get(&broker.id).map_or(&[][..], Vec::as_slice);
        Row {
            key: broker.id.0.to_string(),
            cells: vec![
                Cell::Count(broker.id.0.into()),
                Cell::Text(broker.address.clone()),
                Cell::Text(broker.rack.clone().unwrap_or_default()),
                Cell::Text(state.to_owned()),
                Cell::count(leads.len()),
                Cell::count(holds.get(&broker.id).copied().unwrap_or_default()),
                Cell::rate(seen.rate_of(leads.iter())),
                seen.look.bytes.get(&broker.id).map_or(Cell::Unknown, |bytes| Cell::Bytes(*bytes)),
            ],
        }
    };
    seen.look.cluster.brokers.iter().map(row).collect()
}

fn topics(seen: &Seen) -> Vec<Row> {
    let row = |(topic, partitions): (&String, &Vec<Partition>)| {
        let written = partitions.iter().filter_map(|of| {
            let at = place(topic, of);
            Some(seen.look.gaps.of(&at).count(0..*seen.look.ends.get(&at)?))
        });
        let behind = partitions.iter().filter(|partition| why(partition).is_some());
        Row {
            key: topic.clone(),
            cells: vec![
                Cell::Text(topic.clone()),
                Cell::count(partitions.len()),
                Cell::count(partitions.first().map_or(0, |partition| partition.replicas.len())),
                Cell::Count(written.sum()),
                Cell::count(behind.count()),
                Cell::rate(seen.topic_rate(topic)),
                Cell::History(seen.topic_rates(topic)),
            ],
        }
    };
    seen.look.topics.iter().map(row).collect()
}

fn group(seen: &Seen, group: &Group) -> Row {
    let described = &group.described;
    Row {
        key: described.id.clone(),
        cells: vec![
            Cell::Text(described.id.clone()),
            Cell::Text(described.kind.to_owned()),
            Cell::Text(described.state.clone()),
            Cell::count(described.members.len()),
            id(Some(described.coordinator)),
            offset(seen.lag(group)),
            Cell::History(seen.lags(&described.id)),
        ],
    }
}

/// Why a partition is not as it should be.
fn why(partition: &Partition) -> Option<String> {
    let (is, should) = (partition.in_sync.len(), partition.replicas.len());
    let Some(leader) = partition.leader else { return Some("no leader".to_owned()) };
    if is < should {
        return Some(format!("{} of {should} replicas are not in sync", should - is));
    }
    let preferred = *partition.replicas.first()?;
    (leader != preferred).then(|| format!("broker {} should lead", preferred.0))
}

fn behind(seen: &Seen) -> Vec<Row> {
    let row = |(topic, partition): (&String, &Partition)| {
        let why = why(partition)?;
        Some(Row {
            key: format!("{topic}-{}", partition.number),
            cells: vec![
                Cell::Text(topic.clone()),
                Cell::Count(partition.number.into()),
                id(partition.leader),
                ids(&partition.replicas),
                ids(&partition.in_sync),
                Cell::Text(why),
            ],
        })
    };
    partitions(seen).filter_map(row).collect()
}

/// How many partitions are not as they should be.
pub(super) fn behind_count(seen: &Seen) -> usize {
    partitions(seen).filter(|(_, partition)| why(partition).is_some()).count()
}

fn syncs(seen: &Seen, node: &str, told: &NodeSyncs) -> Row {
    let name = Cell::Text(node.to_owned());
    let nothing = |note: &str| {
        let unknown = [Cell::Unknown, Cell::Unknown, Cell::Unknown];
        let history = Cell::History(seen.slowest(node));
        [vec![name.clone()], unknown.to_vec(), vec![history, Cell::Text(note.to_owned())]].concat()
    };
    let cells = match told {
        NodeSyncs::Silent(reason) => nothing(reason),
        NodeSyncs::Once => nothing("waiting for the next sample"),
        NodeSyncs::Told { syncs, per_second } => {
            let within = |percent| syncs.within_ms(percent).map_or(Cell::Unknown, Cell::Within);
            let note = Cell::Text(String::new());
            let history = Cell::History(seen.slowest(node));
            vec![name, Cell::Rate(*per_second), within(50), within(99), history, note]
        }
    };
    Row { key: node.to_owned(), cells }
}

fn of_topic(seen: &Seen, topic: &str) -> Vec<Row> {
    let row = |partition: &Partition| {
        let at = place(topic, partition);
        Row {
            key: partition.number.to_string(),
            cells: vec![
                Cell::Count(partition.number.into()),
                id(partition.leader),
                ids(&partition.replicas),
                ids(&partition.in_sync),
                offset(seen.look.ends.get(&at).copied()),
                Cell::rate(seen.rate(&at)),
            ],
        }
    };
    seen.look.topics.get(topic).into_iter().flatten().map(row).collect()
}

fn of_group(seen: &Seen, group: &str) -> Vec<Row> {
    let Some(group) = seen.look.groups.iter().find(|known| known.described.id == group) else {
        return Vec::new();
    };
    let readers = crate::group::readers(&group.described);
    let row = |at: &TopicPartition| {
        let text = |field: fn(&GroupMember) -> &str| {
            let distinct: BTreeSet<&str> =
                readers.get(at).into_iter().flatten().map(|member| field(member)).collect();
            Cell::Text(Vec::from_iter(distinct).join(","))
        };
        Row {
            key: at.to_string(),
            cells: vec![
                Cell::Text(at.topic.to_string()),
                Cell::Count(at.partition.into()),
                offset(group.offsets.committed.get(at).copied()),
                offset(seen.look.ends.get(at).copied()),
                offset(seen.partition_lag(at, group)),
                text(|member| &member.client_id),
                text(|member| &member.host),
            ],
        }
    };
    seen.partitions(group).iter().map(row).collect()
}

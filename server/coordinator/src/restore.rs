//! The records that a restore appends to the internal topics, because clients have moved on since its point.
//!
//! Invariant: they depend only on the log, the points and the given time, so every replica appends the same.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use jangbu_base::protocol::proto::admin::Position;
use jangbu_base::protocol::proto::remote::Point;
use jangbu_controller::successor::Required;
use jangbu_controller::{Data, Topic};
use jangbu_engine::PartitionLog;
use jangbu_engine::batch::{Header, Marker};
use uuid::Uuid;

use crate::groups::Reader;
use crate::groups::share::Parked;
use crate::runtime::{InternalTopic, StateMachine, batch, partition_of};
use crate::{groups, schemas, transactions};

const READ_BYTES: usize = 1 << 20;
/// An offset with its metadata takes up to about 4 KiB.
const BATCH_RECORDS: usize = 128;

/// The positions that only later points than the restored one have. Each starts at the log start, because what its group
/// has made of the records is not restored either.
#[derive(Debug, Default)]
pub struct LaterGroups {
    readers: BTreeSet<Reader>,
    /// The partition count of the groups' topic.
    shards: usize,
    /// By topic and partition. A missing one is 0.
    pub log_starts: BTreeMap<(Uuid, i32), i64>,
}

impl LaterGroups {
    pub fn add(&mut self, readers: Vec<Reader>, shards: usize) {
        self.readers.extend(readers);
        self.shards = self.shards.max(shards);
    }
}

/// The registry's topic, because schema ids must be skipped even if the first one was assigned after the point. Also the groups'
/// topic, if the first group is younger than the point.
pub fn required_topics(source: &Data, later: &LaterGroups) -> Vec<Required> {
    let required = |topic: InternalTopic, partitions| Required {
        name: topic.name,
        configs: topic.configs,
        partitions,
        replication_factor: topic.replication_factor(source.own_configs()),
    };
    let groups =
        (!later.readers.is_empty()).then(|| required(groups::Machine::TOPIC, later.shards));
    groups.into_iter().chain([required(schemas::Machine::TOPIC, 1)]).collect()
}

/// The batches for partition `number` of `topic`, whose transactions have all ended; none for a user's topic. Blocks.
pub fn epilogue(
    (topic, number): (&Topic, usize),
    log: &PartitionLog,
    now_ms: i64,
    (point, later): (&Point, &LaterGroups),
) -> io::Result<Vec<Bytes>> {
    let (shards, topic) = (topic.partitions.len(), topic.name.as_str());
    if topic == groups::Machine::TOPIC.name {
        let image = Data::decode(&point.metadata).map_err(io::Error::other)?;
        let committed_ms = |topic: &str, offset: &groups::Committed| {
            let topic = image.topic(topic).filter(|topic| offset.is_of(topic.id))?;
            // In a mirror, the time tells a link whether the group has committed since the mirror began.
            Some(if topic.is_mirror() { offset.committed_ms } else { now_ms })
        };
        let term_floor = |id| {
            let floor = Some(image.topic_by_id(id)?)
                .filter(|it| it.is_mirror())
                .map(|it| it.term_floor().0);
            Some(floor.and_then(|floor| i32::try_from(floor).ok()).unwrap_or(0))
        };
        derive::<groups::Machine>(log, now_ms, |table| {
            let mut records = table.after_restore(now_ms, committed_ms, term_floor);
            for (key, end) in
                point.lacking.iter().filter_map(|one| Some((one.partition.as_ref()?, one.end)))
            {
                let topic =
                    Uuid::from_slice(&key.topic_id).ok().and_then(|id| image.topic_by_id(id));
                if let Some(topic) = topic {
                    records.iter_mut().for_each(|record| {
                        record.limit((&topic.name, topic.id), key.partition, end)
                    });
                }
            }
            let own = later.readers.iter().filter(|it| partition_of(&it.group, shards) == number);
            records.extend(own.filter_map(|reader| {
                let topic = image.topic(&reader.topic)?;
                let start = later.log_starts.get(&(topic.id, reader.partition));
                table.first_position(reader, (topic, start.copied().unwrap_or(0)), now_ms)
            }));
            records
        })
    } else if topic == transactions::Driver::TOPIC.name {
        derive::<transactions::Driver>(log, now_ms, |table| table.after_restore(now_ms))
    } else if topic == schemas::Machine::TOPIC.name {
        derive::<schemas::Machine>(log, now_ms, |table| vec![table.after_restore()])
    } else {
        Ok(Vec::new())
    }
}

/// Replays a partition of the groups' topic, outside a running broker.
#[derive(Default)]
pub struct Positions(<groups::Machine as StateMachine>::Table);

impl Positions {
    /// # Errors
    /// If the batch is malformed.
    pub fn apply(&mut self, stored: &[u8]) -> io::Result<()> {
        apply::<groups::Machine>(&mut self.0, stored)
    }

    /// Commits the open transaction of a producer.
    pub fn commit(&mut self, producer_id: i64) {
        self.0.end_transaction(producer_id, true);
    }

    pub fn of(&self, topic: &str, id: Uuid, partitions: i32) -> Vec<Position> {
        self.0.positions(topic, id, partitions)
    }

    /// What a share group has parked in a partition.
    pub fn parked(&self, group: &str, partition: (Uuid, i32)) -> Vec<u8> {
        self.0.parked(group, partition)
    }

    /// The lowest offset of [`Self::parked`] from `log_start` on.
    pub fn first_parked(&self, group: &str, partition: (Uuid, i32), log_start: i64) -> Option<i64> {
        let mut parked = Parked::decode(&self.parked(group, partition));
        parked.keep(log_start..i64::MAX);
        Parked::first_in(&parked.encode())
    }

    /// Who has a position, by the metadata `own`, in a partition that `restored` has under the same name. A topic that was restored
    /// in between has another id. A mirror's positions belong to its link.
    pub fn readers(&self, own: &Data, restored: &Data) -> Vec<Reader> {
        let mut readers = self.0.readers(own);
        readers.retain(|reader| {
            let topic = restored.topic(&reader.topic).filter(|it| it.skips_lost_offsets());
            topic.is_some_and(|topic| topic.partition(reader.partition).is_some())
        });
        readers
    }
}

fn derive<M: StateMachine>(
    log: &PartitionLog,
    now_ms: i64,
    records: impl FnOnce(&M::Table) -> Vec<M::Record>,
) -> io::Result<Vec<Bytes>> {
    let (mut table, state) = (M::Table::default(), log.state());
    let mut from = state.log_start_offset;
    loop {
        let entries = log.read(from, state.end_offset, READ_BYTES).map_err(io::Error::other)?;
        let Some(last) = entries.last() else { break };
        from = last.next_offset();
        for entry in &entries {
            apply::<M>(&mut table, &entry.payload)?;
        }
    }
    let pairs: Vec<_> = records(&table).iter().map(M::encode).collect();
    let chunks = pairs.chunks(BATCH_RECORDS);
    Ok(chunks.map(|pairs| batch::encode(&Vec::from_iter(pairs), None, now_ms)).collect())
}

fn apply<M: StateMachine>(table: &mut M::Table, stored: &[u8]) -> io::Result<()> {
    let header = Header::parse_stored(stored).map_err(io::Error::other)?;
    if header.is_control()
        && let Some(marker) = Marker::parse(stored)
    {
        M::end_transaction(None, marker.producer_id, marker.is_commit, table);
    }
    let applied = batch::decode(stored, |key, value| match M::decode(key, value) {
        Ok(record) if header.is_transactional() => {
            M::apply_pending(None, header.producer_id, record, table);
        }
        Ok(record) => M::apply(None, record, table),
        // The coordinator skips it too, with a warning.
        Err(_) => {}
    });
    applied.map_err(io::Error::other)
}

//! Counts the traffic of each partition, and the producers of one, while a sample runs.
//!
//! Invariants:
//! - Without a sample, a request pays one atomic load, and its batches nothing.
//! - A sample has at most one row for each local replica, and [`WRITERS_MAX`] producers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_base::resources::metrics::bounded_label;
use jangbu_base::security::principal::Caller;
use jangbu_diagnostics::load::{Load, PartitionLoad, ProducerLoad};
use jangbu_engine::PartitionId;
use jangbu_engine::batch::Header;
use jangbu_panics::sync::Mutex;

use crate::Broker;

const WRITERS_MAX: usize = 10_000;

/// Who wrote a batch.
#[derive(Debug, Clone, Copy)]
pub enum Writer<'a> {
    /// With its client id.
    Client(&'a Caller, &'a str),
    /// The link that the topic mirrors from.
    Link,
}

#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    records_in: u64,
    bytes_in: u64,
    bytes_out: u64,
}

#[derive(Debug, Default)]
struct Tally {
    /// If set, only this partition counts, and so do its producers.
    only: Option<PartitionId>,
    partitions: BTreeMap<PartitionId, Counts>,
    /// By principal, client id and host.
    writers: BTreeMap<[String; 3], Counts>,
    has_more_writers: bool,
}

/// The samples of partitions that run on a node.
#[derive(Debug, Default)]
pub struct Tap {
    is_open: AtomicBool,
    tallies: Mutex<BTreeMap<u64, Tally>>,
}

impl Counts {
    fn add(&mut self, batch: &Header) {
        self.records_in += u64::try_from(batch.record_count).unwrap_or(0);
        self.bytes_in += batch.batch_bytes as u64;
    }
}

impl Writer<'_> {
    fn identity(self) -> [String; 3] {
        match self {
            Self::Client(Caller { principal, host }, client_id) => {
                [principal.to_string(), bounded_label(client_id), host.to_string()]
            }
            Self::Link => [String::new(), "cluster link".to_owned(), String::new()],
        }
    }
}

impl Tap {
    /// Counts a stored batch.
    pub fn produced(&self, id: PartitionId, batch: &Header, writer: Writer<'_>) {
        self.each(id, |tally| {
            tally.partitions.entry(id).or_default().add(batch);
            if tally.only.is_none() {
                return;
            }
            let identity = writer.identity();
            if tally.writers.len() < WRITERS_MAX || tally.writers.contains_key(&identity) {
                tally.writers.entry(identity).or_default().add(batch);
            } else {
                tally.has_more_writers = true;
            }
        });
    }

    /// Counts the batches of a fetch response.
    pub fn fetched(&self, id: PartitionId, bytes: usize) {
        self.each(id, |tally| tally.partitions.entry(id).or_default().bytes_out += bytes as u64);
    }

    fn each(&self, id: PartitionId, count: impl FnMut(&mut Tally)) {
        let mut tallies = self.tallies.lock();
        tallies.values_mut().filter(|it| it.only.is_none_or(|only| only == id)).for_each(count);
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    pub(super) fn watch(&self, only: Option<PartitionId>) -> Watch<'_> {
        let mut tallies = self.tallies.lock();
        let id = tallies.last_key_value().map_or(0, |(last, _)| last + 1);
        tallies.insert(id, Tally { only, ..Tally::default() });
        self.is_open.store(true, Ordering::Relaxed);
        Watch { tap: self, id }
    }
}

/// A sample in progress.
pub(super) struct Watch<'a> {
    tap: &'a Tap,
    id: u64,
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let mut tallies = self.tap.tallies.lock();
        tallies.remove(&self.id);
        self.tap.is_open.store(!tallies.is_empty(), Ordering::Relaxed);
    }
}

impl Watch<'_> {
    /// The traffic of the `seconds` since it began.
    pub(super) fn report(self, broker: &Broker, seconds: f64) -> Load {
        let tally = self.tap.tallies.lock().get_mut(&self.id).map(std::mem::take);
        drop(self);
        let Tally { partitions, writers, has_more_writers, .. } = tally.unwrap_or_default();
        let rate = |count: u64| count as f64 / seconds;
        let partition = |(id, counts): (PartitionId, Counts)| {
            let found =
                broker.controller.image().partition(id).map(|(it, at)| (it.name.clone(), at));
            let (topic, index) = found?;
            Some(PartitionLoad {
                topic,
                partition: index.try_into().ok()?,
                leader: broker.leader_of(id).map(|leader| leader.broker),
                records_in_per_second: rate(counts.records_in),
                bytes_in_per_second: rate(counts.bytes_in),
                bytes_out_per_second: rate(counts.bytes_out),
            })
        };
        let producer = |([principal, client_id, host], counts): ([String; 3], Counts)| {
            let (records, bytes) = (rate(counts.records_in), rate(counts.bytes_in));
            ProducerLoad {
                principal,
                client_id,
                host,
                records_per_second: records,
                bytes_per_second: bytes,
            }
        };
        let overflow = || format!("only the first {WRITERS_MAX} producers were counted");
        Load {
            partitions: partitions.into_iter().filter_map(partition).collect(),
            producers: writers.into_iter().map(producer).collect(),
            warnings: Vec::from_iter(has_more_writers.then(overflow)),
            ..Load::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tap_is_open_only_while_a_sample_runs() {
        let tap = Tap::default();
        let (first, second) = (tap.watch(None), tap.watch(Some(PartitionId(2))));
        tap.fetched(PartitionId(1), 10);
        let counted = Vec::from_iter(tap.tallies.lock().values().map(|it| it.partitions.len()));
        assert_eq!(counted, [1, 0]);
        drop(first);
        assert!(tap.is_open());
        drop(second);
        assert!(!tap.is_open());
    }
}

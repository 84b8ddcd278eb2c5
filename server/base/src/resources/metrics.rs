//! What this node counts.
//!
//! Invariants:
//! - Counting costs a few atomic additions a request or batch, never one a record, and takes no lock
//!   but for responses with an error.
//! - Label values that clients choose are bounded by [`LABEL_BYTES_MAX`], and their series by `jangbu.metrics.max.series`.
//!
//! Not here: the `/metrics` page (`server/http/src/metrics.rs`), what the metrics mean (`docs/reference/metrics.md`).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jangbu_engine::Histogram;
use jangbu_engine::batch::Header;
use jangbu_panics::sync::Mutex;

use crate::protocol::Key;

/// Upper bounds of the duration of a request, in nanoseconds: 100 us to 30 s, the longest long polls.
const REQUEST_DURATIONS: &[u64] = &[
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    10_000_000_000,
    30_000_000_000,
];

/// Upper bounds of the time to look a key up, in nanoseconds: 10 us to 1 s.
const LOOKUP_DURATIONS: &[u64] = &[
    10_000,
    25_000,
    50_000,
    100_000,
    200_000,
    500_000,
    1_000_000,
    2_000_000,
    5_000_000,
    10_000_000,
    100_000_000,
    1_000_000_000,
];

/// A number that only grows, or that goes up and down.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    pub fn add(&self, value: u64) {
        self.0.fetch_add(value, Ordering::Relaxed);
    }

    pub fn subtract(&self, value: u64) {
        self.0.fetch_sub(value, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The traffic of one topic through this node.
#[derive(Debug, Default)]
pub struct Traffic {
    pub produced_records: Counter,
    pub produced_bytes: Counter,
    pub fetched_bytes: Counter,
}

/// Bytes of a label value, before escaping. Every topic name fits.
pub const LABEL_BYTES_MAX: usize = 255;

/// `text` as a label value. A longer text is cut, and ends with `~` and its checksum so that it stays distinct.
pub fn bounded_label(text: &str) -> String {
    if text.len() <= LABEL_BYTES_MAX {
        return text.to_owned();
    }
    let suffix = format!("~{:08x}", crc32c::crc32c(text.as_bytes()));
    format!("{}{suffix}", &text[..text.floor_char_boundary(LABEL_BYTES_MAX - suffix.len())])
}

/// Why a connection ended before its client closed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The socket failed, or the client went away inside a request.
    Lost,
    /// What came was no request, or one that is not supported.
    Refused,
    /// A large request did not arrive in time, or a response was not taken.
    Slow,
}

/// What came of a request for keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LookupResult {
    /// At least one value.
    Found,
    /// No record, or tombstones only.
    Missing,
    /// An error.
    Failed,
}

impl LookupResult {
    /// All, with their labels.
    pub const ALL: [(Self, &str); 3] =
        [(Self::Found, "found"), (Self::Missing, "missing"), (Self::Failed, "failed")];
}

/// What a node has counted since its start.
#[derive(Debug)]
pub struct Metrics {
    pub produced_batches: Counter,
    pub produced_records: Counter,
    pub produced_bytes: Counter,
    pub fetched_batches: Counter,
    pub fetched_bytes: Counter,
    /// Bytes of batches before and after their compression at rest.
    pub compression_input_bytes: Counter,
    pub compression_output_bytes: Counter,
    /// Batches that schema validation rejected.
    pub schema_rejected_batches: Counter,
    /// Reads of a partition served from memory.
    pub cached_reads: Counter,
    /// Reads of a partition that had to go to RocksDB.
    pub disk_reads: Counter,
    pub connections_open: Counter,
    pub connections_limit: Counter,
    pub connections_accepted: Counter,
    pub connections_refused: Counter,
    /// Elections that this node stood for.
    pub elections: Counter,
    /// Leaderships handed to other nodes.
    pub transfers: Counter,
    /// Moves of partitions carried out as their leader.
    pub moves: Counter,
    /// Partitions whose lost replicas this node has begun to have rebuilt, as the controller.
    pub heals: Counter,
    pub key_lookups: [Counter; 3],
    pub key_lookup_durations: Histogram,
    pub connections_lost: Counter,
    pub connections_bad: Counter,
    pub connections_slow: Counter,
    pub throttled_requests: Counter,
    pub throttled_nanos: Counter,
    /// The APIs that the node serves.
    pub apis: Vec<Key>,
    /// By API key; none for those that get no response.
    pub durations: Vec<Option<Histogram>>,
    /// By API key and error code.
    pub errors: Mutex<BTreeMap<(i16, i16), u64>>,
}

impl Metrics {
    /// Counters for a node that serves the APIs in `keys`.
    pub fn new(keys: impl IntoIterator<Item = Key>) -> Self {
        let apis: Vec<Key> = keys.into_iter().collect();
        let mut durations = Vec::new();
        for &key in &apis {
            let at = index(key);
            if durations.len() <= at {
                durations.resize_with(at + 1, || None);
            }
            durations[at] = Some(Histogram::new(REQUEST_DURATIONS));
        }
        Self {
            produced_batches: Counter::default(),
            produced_records: Counter::default(),
            produced_bytes: Counter::default(),
            fetched_batches: Counter::default(),
            fetched_bytes: Counter::default(),
            compression_input_bytes: Counter::default(),
            compression_output_bytes: Counter::default(),
            schema_rejected_batches: Counter::default(),
            cached_reads: Counter::default(),
            disk_reads: Counter::default(),
            connections_open: Counter::default(),
            connections_limit: Counter::default(),
            connections_accepted: Counter::default(),
            connections_refused: Counter::default(),
            elections: Counter::default(),
            transfers: Counter::default(),
            moves: Counter::default(),
            heals: Counter::default(),
            key_lookups: Default::default(),
            key_lookup_durations: Histogram::new(LOOKUP_DURATIONS),
            connections_lost: Counter::default(),
            connections_bad: Counter::default(),
            connections_slow: Counter::default(),
            throttled_requests: Counter::default(),
            throttled_nanos: Counter::default(),
            apis,
            durations,
            errors: Mutex::default(),
        }
    }
}

/// Where an API's durations are: those of jangbu's own behind Kafka's.
pub fn index(key: Key) -> usize {
    match key {
        Key::Kafka(key) => usize::try_from(key as i16).unwrap_or(0),
        Key::StreamsGroupHeartbeat | Key::StreamsGroupDescribe => {
            key.number().unsigned_abs().into()
        }
        Key::Diagnose => 248,
        Key::RequeueRecords => 249,
        Key::ManageLinks => 250,
        Key::ManageConflict => 251,
        Key::ManageBackup => 252,
        Key::DiscardLost => 253,
        Key::DescribeHealth => 254,
        Key::GetKeys => 255,
    }
}

impl Metrics {
    /// Counts an accepted batch, for the node and for its topic.
    pub fn produced(&self, header: &Header, topic: Option<&Traffic>) {
        let records = u64::try_from(header.record_count).unwrap_or(0);
        self.produced_batches.add(1);
        self.produced_records.add(records);
        self.produced_bytes.add(header.batch_bytes as u64);
        if let Some(topic) = topic {
            topic.produced_records.add(records);
            topic.produced_bytes.add(header.batch_bytes as u64);
        }
    }

    /// Counts what a fetch sends to its consumer.
    pub fn fetched(&self, batches: usize, bytes: usize) {
        self.fetched_batches.add(batches as u64);
        self.fetched_bytes.add(bytes as u64);
    }

    /// Counts a response, its errors and how long it took from `begun`, when its request was complete.
    pub fn count_response(&self, key: Key, begun: Instant, codes: &[i16]) {
        if let Some(Some(histogram)) = self.durations.get(index(key)) {
            histogram.observe_duration(begun.elapsed());
        }
        if codes.is_empty() {
            return;
        }
        let mut errors = self.errors.lock();
        for code in codes {
            *errors.entry((key.number(), *code)).or_default() += 1;
        }
    }

    /// Counts a request for keys, and how long it took to look them up.
    pub fn looked_up(&self, result: LookupResult, took: Duration) {
        self.key_lookups[result as usize].add(1);
        self.key_lookup_durations.observe_duration(took);
    }

    /// Counts a request that was not read from its socket for `waited`, because no memory was left.
    pub fn throttled(&self, waited: Duration) {
        self.throttled_requests.add(1);
        self.throttled_nanos.add(u64::try_from(waited.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Counts a connection that ended before its client closed it.
    pub fn failed(&self, why: Failure) {
        let counter = match why {
            Failure::Lost => &self.connections_lost,
            Failure::Refused => &self.connections_bad,
            Failure::Slow => &self.connections_slow,
        };
        counter.add(1);
    }
}

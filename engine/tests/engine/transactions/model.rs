//! Seeded histories of interleaved committed, aborted and plain writes, with partial indexing and cleaning, restarts, RocksDB
//! compactions and transfers to new replicas. After each step, consumers and lookups see exactly the last committed values, and
//! every transactional record still has its marker. In the end the markers are gone.
//!
//! `PROPTEST_CASES` sets the number of seeds.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_engine::{KeyIndex, Offset, Options};
use kafka_protocol::records::Compression;

use crate::fixture::{drop_dead, small};
use crate::keyed::{Keyed, Read, records_of};
use crate::replica::{RETENTION_MS, Replica, header};

const KEYS: u8 = 10;
const PRODUCERS: u8 = 3;
const STEPS: usize = 250;
/// Has a lookup of the past on a replica that was copied in the middle of a pass.
const COPIED_SEED: u64 = 182;

/// Knuth's linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u8) -> u8 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        u8::try_from((self.0 >> 33) % u64::from(end)).unwrap()
    }

    /// Values are inline in their rows, in their batches, or so large that the cleaner skips batches unread.
    fn record(&mut self) -> Keyed {
        let bytes = match self.below(40) {
            0..5 => None,
            5 => Some(70_000),
            6..12 => Some(400),
            _ => Some(2),
        };
        (vec![self.below(KEYS)], bytes.map(|bytes| vec![self.below(255); bytes]))
    }
}

fn step(replica: &mut Replica, random: &mut Random) {
    let (log, producer_id) = (replica.log(), i64::from(random.below(PRODUCERS)));
    let is_ready = log.key_index() == KeyIndex::Ready;
    match random.below(100) {
        kind @ 0..40 => {
            let records: Vec<_> = (0..=random.below(3)).map(|_| random.record()).collect();
            let codec = if kind % 3 == 0 { Compression::Lz4 } else { Compression::None };
            replica.write((kind < 30).then_some(producer_id), &records, codec);
        }
        kind @ 40..64 => {
            replica.end(producer_id, kind < 54);
        }
        64..72 if is_ready => {
            log.index_committed(replica.stable(), replica.transactional_end, 500).unwrap();
        }
        72..84 if is_ready => {
            replica.now_ms += i64::from(random.below(4)) * RETENTION_MS / 3;
            for _ in 0..=random.below(8) {
                log.clean_keeping_last_record(&replica.rules()).unwrap();
            }
        }
        64..84 => {
            log.build_key_index(replica.end_offset(), 1500).unwrap();
        }
        84..89 => replica.clean_after(RETENTION_MS / 2),
        89..92 => drop(replica.restart()),
        92 => replica.compact_keys(),
        93 | 94 => replica.transfer(),
        95 => [false, true].into_iter().for_each(|keyed| log.set_keyed(keyed).unwrap()),
        96 => {
            let start = replica.log_start().0 + i64::from(random.below(30));
            log.set_log_start(Offset(start).min(replica.end_offset())).unwrap();
        }
        97 => replica.last_batches.retain(|id, _| *id != producer_id),
        _ => {
            if let Some(compacted) = log.settled() {
                log.purge(compacted.upto).unwrap();
            }
            drop_dead(&replica.engine);
        }
    }
}

/// The plain and committed records from the log start offset to `below`.
fn visible(replica: &Replica, below: Offset) -> Vec<&Read> {
    let offsets = replica.log_start().0..below.0;
    let written = replica.written.iter().filter(|at| at.is_visible);
    written.map(|at| &at.record).filter(|record| offsets.contains(&record.offset)).collect()
}

/// The offset of each key's last record, unless that is a tombstone.
fn values<'a>(records: impl IntoIterator<Item = &'a Read>) -> BTreeMap<u8, i64> {
    let last: BTreeMap<_, _> = records.into_iter().map(|at| (at.key[0], at)).collect();
    last.into_iter()
        .filter(|(_, at)| at.value.is_some())
        .map(|(key, at)| (key, at.offset))
        .collect()
}

fn check_consumers(replica: &Replica) {
    let expected = visible(replica, replica.stable());
    let compacted_end = replica.log().aborted_floor().0;
    for bytes in [300, 1 << 20] {
        let found = replica.consume(bytes);
        assert!(found.iter().all(|record| expected.contains(&record)), "an aborted record");
        assert_eq!(values(&found), values(expected.iter().copied()));
        let uncleaned = expected.iter().filter(|record| record.offset >= compacted_end).count();
        assert_eq!(found.iter().filter(|record| record.offset >= compacted_end).count(), uncleaned);
    }
}

fn check_lookups(replica: &Replica) {
    let (log, cursor) = (replica.log(), replica.cursor());
    if log.key_index() != KeyIndex::Ready || cursor < log.cleaned_until() {
        return;
    }
    let mut expected = visible(replica, cursor);
    if cursor < replica.donor_cleaned_until {
        // The donor may have removed a record for a newer one above the cursor, and still had an older one.
        let stored = replica.consume(1 << 20);
        expected.retain(|record| stored.contains(record));
    }
    let listed = log.keys_with_prefix(b"", None, cursor, usize::MAX, usize::MAX).unwrap().records;
    let listed = listed.iter().filter(|at| at.value.is_some()).map(|at| (at.key[0], at.offset.0));
    assert_eq!(listed.collect::<BTreeMap<_, _>>(), values(expected));
    let all = visible(replica, replica.end_offset());
    for key in 0..KEYS {
        for found in log.history(&[key], replica.end_offset(), 100, usize::MAX).unwrap() {
            assert!(all.iter().any(|at| at.offset == found.offset.0), "a row of {found:?}");
        }
    }
}

/// Returns the markers that records in the log need.
fn check_markers(replica: &Replica) -> BTreeSet<Offset> {
    let (mut data, markers) = (replica.batches(), replica.markers());
    data.retain(|batch| !header(batch).is_control());
    let (start, compacted_end) = (replica.log_start().0, replica.log().aborted_floor().0);
    let mut needed = BTreeSet::new();
    for record in records_of(&data).into_iter().filter(|record| record.offset >= start) {
        let written = replica.written.iter().find(|at| at.record == record).unwrap();
        assert!(written.is_visible || record.offset >= compacted_end, "{record:?} was compacted");
        needed.extend(written.marker);
    }
    assert!(needed.iter().all(|marker| markers.contains(marker)), "{needed:?} of {markers:?}");
    needed
}

/// Cleans whenever the log says that something expires, until nothing does.
fn clean_completely(replica: &mut Replica) {
    drop_dead(&replica.engine);
    replica.clean_after(0);
    for _ in 0..4 {
        if replica.horizon_ms() < i64::MAX {
            replica.clean_after(RETENTION_MS);
        }
    }
    assert_eq!(replica.horizon_ms(), i64::MAX);
    check_consumers(replica);
    check_lookups(replica);
}

fn run(seed: u64) {
    let cache_bytes_max = if seed.is_multiple_of(2) { 0 } else { 1 << 20 };
    let mut replica = Replica::with(Options { cache_bytes_max, ..small() });
    let mut random = Random(seed);
    for _ in 0..STEPS {
        step(&mut replica, &mut random);
        check_consumers(&replica);
        check_lookups(&replica);
        check_markers(&replica);
    }
    for producer_id in 0..PRODUCERS {
        replica.end(i64::from(producer_id), producer_id != 0);
    }
    let aborted = replica.written.iter().filter(|at| !at.is_visible).count();
    assert!(aborted >= 10, "{aborted} aborted records prove nothing");
    replica.last_batches.clear();
    // Records below a log start offset within their compacted batch are never superseded, and would keep it.
    if let Some(cut) = replica.batches().first().filter(|at| at.base_offset < replica.log_start()) {
        replica.log().set_log_start(cut.next_offset()).unwrap();
    }
    replica.put(None, 0, 0);
    clean_completely(&mut replica);
    assert_eq!(BTreeSet::from_iter(replica.markers()), check_markers(&replica));
    (0..KEYS).for_each(|key| replica.put(None, key, 0));
    clean_completely(&mut replica);
    assert_eq!(replica.batches().len(), usize::from(KEYS), "only the last values are left");
    replica.restart();
}

#[test]
fn aborted_writes_never_displace_committed_ones_and_markers_disappear() {
    let seeds = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    for seed in (0..seeds.unwrap_or(12)).chain([COPIED_SEED]) {
        assert!(std::panic::catch_unwind(|| run(seed)).is_ok(), "seed {seed}");
    }
}

//! Whatever is produced, overwritten, deleted by tombstones, truncated, trimmed, purged and cleaned, across restarts and
//! while the key index is turned on and off: a reader from the beginning sees the last value of every key, none comes back, and the
//! index says what the log says.

mod cleaning;

use std::collections::BTreeMap;

use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_engine::inspect::Store;
use jangbu_engine::{
    ActiveSegment, CleanRules, CleanStep, Engine, KeyIndex, KeyPage, Offset, Options, PartitionLog,
    RetentionClass, Settled,
};
use kafka_protocol::records::Compression;
use proptest::prelude::*;

use crate::fixture::{append, append_lazily, blank_entry, log, open, reclaim, small};
use crate::keyed::{Keyed, Read, batch, consume, entry, read_all, records_of, thinned};

const RETENTION_MS: i64 = 1000;

#[derive(Debug, Clone)]
enum Step {
    Append {
        batches: Vec<Vec<Keyed>>,
        codec: usize,
        new_term: bool,
        lazily: bool,
    },
    Blank,
    Truncate(f64),
    LogStart(f64),
    Clean {
        until: f64,
        steps: usize,
        later_ms: i64,
        keep: bool,
    },
    Purge,
    Reclaim,
    Keyed(bool),
    Build {
        steps: usize,
    },
    Expire {
        by_size: bool,
        part: f64,
    },
    /// Memtables become SST files, which are compacted when there are enough of them.
    Flush,
    Reopen,
}

fn records() -> impl Strategy<Value = Vec<Keyed>> {
    let key = prop_oneof![
        8 => (0_u8..12).prop_map(|key| vec![b'k', key]),
        1 => Just(Vec::new()),
        1 => (0_u8..3).prop_map(|key| [vec![0; 1200], vec![key]].concat()),
    ];
    let value = prop_oneof![
        2 => Just(None),
        6 => proptest::collection::vec(any::<u8>(), 0..20).prop_map(Some),
        2 => (250_usize..2000, any::<u8>()).prop_map(|(length, byte)| Some(vec![byte; length])),
    ];
    proptest::collection::vec((key, value), 1..12)
}

/// So large that the sparse index has rows between them, by which cleaning passes batches over.
fn large_records() -> impl Strategy<Value = Vec<Keyed>> {
    let record = |(key, byte)| (vec![b'k', key], Some(vec![byte; 70_000]));
    proptest::collection::vec((0_u8..3, any::<u8>()).prop_map(record), 1..3)
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => (proptest::collection::vec(records(), 1..12), 0_usize..5, any::<bool>(), any::<bool>())
            .prop_map(|(batches, codec, new_term, lazily)| Step::Append { batches, codec, new_term, lazily }),
        2 => (proptest::collection::vec(large_records(), 2..8), any::<bool>())
            .prop_map(|(batches, lazily)| Step::Append { batches, codec: 0, new_term: false, lazily }),
        1 => Just(Step::Blank),
        2 => (0.0..1.0f64).prop_map(Step::Truncate),
        2 => (0.0..1.0f64).prop_map(Step::LogStart),
        8 => (0.0..1.1f64, 1_usize..30, 0_i64..1500, any::<bool>())
            .prop_map(|(until, steps, later_ms, keep)| Step::Clean { until, steps, later_ms, keep }),
        2 => Just(Step::Purge),
        1 => Just(Step::Reclaim),
        2 => any::<bool>().prop_map(Step::Keyed),
        2 => (1_usize..5).prop_map(|steps| Step::Build { steps }),
        1 => (any::<bool>(), 0.0..1.0f64).prop_map(|(by_size, part)| Step::Expire { by_size, part }),
        6 => Just(Step::Flush),
        3 => Just(Step::Reopen),
    ]
}

/// All that was ever appended and not truncated, and how far it has been cleaned.
#[derive(Debug, Default)]
struct Model {
    records: Vec<Read>,
    /// Ends of batches, with the index of each.
    ends: Vec<(i64, u64)>,
    /// The next index.
    index: u64,
    term: u64,
    log_start: i64,
    /// Nothing from here on has ever been cleaned.
    cleaned: i64,
    purged: u64,
    now_ms: i64,
    keyed: bool,
}

impl Model {
    fn end(&self) -> i64 {
        self.ends.last().map_or(0, |(end, _)| *end)
    }

    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small numbers")]
    fn at(&self, part: f64) -> i64 {
        let at = ((self.ends.len() as f64 * part) as usize).min(self.ends.len());
        at.checked_sub(1).map_or(0, |at| self.ends[at].0)
    }

    fn live(&self) -> impl Iterator<Item = &Read> {
        self.records.iter().filter(|record| record.offset >= self.log_start)
    }

    /// The last record of every key.
    fn last(&self) -> BTreeMap<&[u8], &Read> {
        self.live().map(|record| (record.key.as_slice(), record)).collect()
    }
}

struct Case {
    engine: Engine,
    dir: tempfile::TempDir,
    options: Options,
    model: Model,
    /// Whether most batches arrive with fewer records than offsets.
    thins: bool,
}

impl Case {
    fn new(options: Options) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), options.clone());
        let model = Model { term: 1, now_ms: 1_000_000, ..Model::default() };
        Self { engine, dir, options, model, thins: false }
    }

    fn log(&self) -> PartitionLog {
        log(&self.engine, 1)
    }

    fn append(&mut self, batches: &[Vec<Keyed>], codec: usize, lazily: bool) {
        let codecs = [
            Compression::None,
            Compression::Gzip,
            Compression::Snappy,
            Compression::Lz4,
            Compression::Zstd,
        ];
        let mut entries = Vec::new();
        for records in batches {
            let base = self.model.end();
            let model = &mut self.model;
            model.now_ms += 10;
            let (count, is_thinned) =
                (i64::try_from(records.len()).unwrap(), self.thins && model.index % 3 != 1);
            let encode = if is_thinned { thinned } else { batch };
            let (stride, offsets) = if is_thinned { (2, 2 * count + 1) } else { (1, count) };
            entries.push(entry(
                model.index,
                model.term,
                encode(records, model.now_ms, codecs[codec]),
            ));
            for (at, (key, value)) in (0_i64..).zip(records) {
                let (offset, timestamp) = (base + stride * at, model.now_ms + at);
                let (key, value) = (key.clone(), value.clone());
                model.records.push(Read { offset, timestamp, key, value });
            }
            model.ends.push((base + offsets, model.index));
            model.index += 1;
        }
        if lazily { append_lazily(&self.log(), entries) } else { append(&self.log(), entries) }
    }

    fn rules(&self, until: i64, keep: bool) -> CleanRules {
        let kept = self.model.ends.iter().map(|(end, _)| Offset(end - 1));
        CleanRules {
            until: Offset(until),
            now_ms: self.model.now_ms,
            delete_retention_ms: RETENTION_MS,
            kept: if keep { kept.step_by(3).collect() } else { [].into() },
            bytes_max: 3000,
        }
    }

    /// Cleans in steps; whether it came to the end.
    fn clean(&mut self, until: i64, steps: usize, keep: bool) -> bool {
        let rules = self.rules(until, keep);
        self.model.cleaned = self.model.cleaned.max(until);
        (0..steps).any(|_| {
            let CleanStep { is_finished, .. } = self.log().clean(&rules).unwrap();
            is_finished
        })
    }

    fn ready(&mut self) {
        self.log().set_keyed(true).unwrap();
        self.model.keyed = true;
        while !self.log().build_key_index(Offset(self.model.end()), 2000).unwrap() {}
        assert_eq!(self.log().key_index(), KeyIndex::Ready);
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Append { batches, codec, new_term, lazily } => {
                self.model.term += u64::from(new_term);
                self.append(&batches, codec, lazily);
            }
            Step::Blank => {
                append_lazily(&self.log(), vec![blank_entry(self.model.index, self.model.term)]);
                self.model.index += 1;
            }
            Step::Truncate(part) => self.truncate(part),
            Step::LogStart(part) => {
                let start = self.model.at(part);
                self.log().set_log_start(Offset(start)).unwrap();
                self.model.log_start = self.model.log_start.max(start);
            }
            Step::Clean { until, steps, later_ms, keep } => {
                self.model.now_ms += later_ms;
                if self.log().key_index() == KeyIndex::Ready {
                    self.clean(self.model.at(until), steps, keep);
                }
            }
            Step::Purge => {
                if let Some(compacted) = self.log().settled() {
                    self.log().purge(compacted.upto).unwrap();
                    self.model.purged = self.model.purged.max(compacted.upto.index.0 + 1);
                }
            }
            Step::Reclaim => {
                for (id, upto) in self.engine.forgettable(true).unwrap() {
                    let log = log(&self.engine, id.0);
                    let entries = log
                        .entries(
                            upto,
                            jangbu_engine::Index(upto.0 + 1),
                            1,
                            jangbu_engine::PayloadPart::Header,
                        )
                        .unwrap();
                    let term = entries[0].term;
                    log.purge(jangbu_engine::LogId { term, index: upto }).unwrap();
                    self.model.purged = self.model.purged.max(upto.0 + 1);
                }
                reclaim(&self.engine, true);
            }
            Step::Keyed(keyed) => {
                self.log().set_keyed(keyed).unwrap();
                self.model.keyed = keyed;
            }
            Step::Build { steps } => {
                for _ in 0..steps {
                    self.log().build_key_index(Offset(self.model.end()), 2000).unwrap();
                }
            }
            Step::Expire { by_size, part } => self.expire(by_size, part),
            Step::Flush => self.engine.rest().unwrap(),
            Step::Reopen => self.reopen(),
        }
    }

    /// Never what may have been cleaned, which is committed.
    fn truncate(&mut self, part: f64) {
        let end = self.model.at(part).max(self.model.cleaned).max(self.model.log_start);
        let kept = self.model.ends.partition_point(|(at, _)| *at <= end);
        let Some((_, last)) = kept.checked_sub(1).map(|at| self.model.ends[at]) else { return };
        if last < self.model.purged {
            return;
        }
        self.log().truncate_after(Some(jangbu_engine::Index(last))).unwrap();
        self.model.ends.truncate(kept);
        self.model.index = last + 1;
        let end = self.model.end();
        self.model.records.retain(|record| record.offset < end);
        self.model.term += 1;
    }

    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "small numbers"
    )]
    fn expire(&mut self, by_size: bool, part: f64) {
        let (log, end) = (self.log(), Offset(self.model.end()));
        // Rows of the sparse index count once they are written.
        self.engine.set_node_value("barrier", b"").unwrap();
        let before = read_all(&log, self.model.log_start, usize::MAX);
        let bytes = |start: i64| -> u64 {
            let kept = before.iter().filter(|batch| batch.next_offset().0 > start);
            kept.map(|batch| batch.payload.len() as u64).sum()
        };
        let start = if by_size {
            let kept = (log.size().unwrap().live_bytes as f64 * part) as u64;
            let start = log.start_by_size(kept, end).unwrap();
            let left = bytes(start.map_or(self.model.log_start, |start| start.0));
            assert!(left >= kept.min(bytes(self.model.log_start)), "{left} of {kept} are left");
            start
        } else {
            let cutoff = self.model.now_ms - (300.0 * part) as i64;
            let start = log.start_by_time(cutoff, end).unwrap();
            let gone = before.iter().filter(|batch| Some(batch.base_offset) < start);
            assert!(
                gone.into_iter().all(|batch| batch.max_timestamp < cutoff),
                "nothing young goes"
            );
            start
        };
        if let Some(start) = start {
            assert!(start.0 > self.model.log_start);
            log.set_log_start(start).unwrap();
            self.model.log_start = start.0;
        }
    }

    fn reopen(&mut self) {
        self.engine.close().unwrap();
        let store = Store::open(self.dir.path()).unwrap();
        let report = store.verify(|_, _| ()).unwrap();
        assert_eq!(report.problems, [], "the index equals the log");
        drop(store);
        self.engine = open(self.dir.path(), self.options.clone());
    }

    /// Everything that was read is true, and nothing that counts is missing.
    fn check(&self) {
        let (log, model) = (self.log(), &self.model);
        assert_eq!(
            (log.state().log_start_offset.0, log.state().end_offset.0),
            (model.log_start, model.end())
        );
        let entries = read_all(&log, model.log_start, 5000);
        let read: Vec<_> =
            records_of(&entries).into_iter().filter(|r| r.offset >= model.log_start).collect();
        self.check_served(&log, &entries);
        let mut history = model.live();
        for record in &read {
            assert_eq!(
                history.find(|known| known.offset == record.offset),
                Some(record),
                "was produced so"
            );
        }
        let found: BTreeMap<_, _> = read.iter().map(|r| (r.key.as_slice(), r)).collect();
        for (key, last) in model.last() {
            match found.get(key) {
                Some(found) => assert_eq!(*found, last, "the last value of a key"),
                None => assert!(last.value.is_none(), "only a tombstone may be gone: {last:?}"),
            }
        }
        let untouched = model.live().filter(|r| r.offset >= model.cleaned).count();
        assert_eq!(
            read.iter().filter(|r| r.offset >= model.cleaned).count(),
            untouched,
            "what was never cleaned is whole"
        );
        self.check_any_offset(&log, &entries);
        self.check_timestamps(&log, &entries);
        if log.key_index() == KeyIndex::Ready {
            self.check_index(&log, &read);
        } else {
            assert!(log.get(b"k", Offset(model.end())).is_err());
        }
    }

    /// Consumers get the batches that have records, and an empty one only where nothing else takes them to the end.
    fn check_served(&self, log: &PartitionLog, stored: &[jangbu_engine::Entry]) {
        let end = |batches: &[jangbu_engine::Entry]| batches.last().map(|last| last.next_offset());
        for bytes in [1, 5000] {
            let found = consume(log, self.model.log_start, bytes);
            assert_eq!((records_of(&found), end(&found)), (records_of(stored), end(stored)));
            let mut before_last = found.iter().rev().skip(1);
            assert!(before_last.all(|batch| batch.payload.len() > HEADER_BYTES));
        }
    }

    fn check_any_offset(&self, log: &PartitionLog, entries: &[jangbu_engine::Entry]) {
        for from in (self.model.log_start..self.model.end()).step_by(7) {
            let expected = entries.iter().find(|batch| batch.next_offset().0 > from);
            let found = log.read(Offset(from), Offset(self.model.end()), 1).unwrap();
            assert_eq!(
                found.first().map(|b| &b.payload),
                expected.map(|b| &b.payload),
                "from {from}"
            );
        }
    }

    fn check_timestamps(&self, log: &PartitionLog, entries: &[jangbu_engine::Entry]) {
        let end = Offset(self.model.end());
        for batch in entries.iter().step_by(5) {
            let expected = entries.iter().find(|b| b.max_timestamp >= batch.max_timestamp);
            let found = log.find_timestamp(batch.max_timestamp, Offset(0), end).unwrap();
            assert_eq!(found.map(|b| b.base_offset), expected.map(|b| b.base_offset));
        }
        let max = entries.iter().map(|b| b.max_timestamp).max();
        let found = log.find_max_timestamp(end).unwrap();
        assert_eq!(found.map(|b| b.max_timestamp), max);
    }

    /// What was the last record of a key at some offsets: that one, or nothing once it may have been cleaned.
    fn check_past(&self, log: &PartitionLog, read: &[Read], keys: &[&[u8]]) {
        let model = &self.model;
        for below in [model.at(0.3), model.at(0.7), model.cleaned, model.cleaned - 3] {
            let below = below.clamp(model.log_start, model.end());
            let mut found = Vec::new();
            for key in keys {
                let mut before = read.iter().rev().filter(|r| r.offset < below);
                let newest = before.find(|r| r.key == *key);
                let got = log.get(key, Offset(below)).unwrap().map(plain);
                let may_be_gone = got.is_none() && below < model.cleaned;
                assert!(may_be_gone || got.as_ref() == newest, "{key:?} below {below}: {got:?}");
                found.extend(got);
            }
            let listed = log.keys_with_prefix(b"", None, Offset(below), usize::MAX, usize::MAX);
            let mut listed: Vec<_> = listed.unwrap().records.into_iter().map(plain).collect();
            listed.sort_by(|a, b| a.key.cmp(&b.key));
            assert_eq!(listed, found, "all keys below {below}");
        }
    }

    /// All keys with a record below `below`, and on how many pages they come.
    fn list(&self, below: Offset) -> (Vec<Vec<u8>>, usize) {
        let (mut found, mut pages, mut after) = (Vec::new(), 0, None);
        loop {
            let page = self.log().keys_with_prefix(b"", after.as_deref(), below, 10, usize::MAX);
            let page = page.unwrap();
            found.extend(page.records.into_iter().map(|record| record.key.to_vec()));
            pages += 1;
            after = page.next;
            if after.is_none() {
                return (found, pages);
            }
        }
    }

    fn check_index(&self, log: &PartitionLog, read: &[Read]) {
        let end = Offset(self.model.end());
        let last: BTreeMap<_, _> = read.iter().map(|r| (r.key.as_slice(), r)).collect();
        for (key, last) in &last {
            assert_eq!(log.get(key, end).unwrap().map(plain).as_ref(), Some(*last));
            let history = log.history(key, end, 100, usize::MAX).unwrap();
            let history: Vec<_> = history.into_iter().map(plain).collect();
            let compacted_end = log.settled().map_or(0, |compacted| compacted.next_offset.0);
            let behind: Vec<_> = read
                .iter()
                .rev()
                .filter(|r| r.key == *key && r.offset >= compacted_end)
                .cloned()
                .collect();
            assert!(history.starts_with(&behind), "all that is not compacted");
            assert!(history.iter().all(|r| read.contains(r)), "nothing that is gone");
        }
        self.check_past(log, read, &last.keys().copied().collect::<Vec<_>>());
        assert_eq!(log.get(b"nobody", end).unwrap(), None);
        let listed = log.keys_with_prefix(b"", None, end, usize::MAX, usize::MAX).unwrap();
        assert_eq!(listed.next, None);
        let listed: Vec<_> = listed.records.into_iter().map(plain).collect();
        let mut expected: Vec<_> = last.values().map(|r| (*r).clone()).collect();
        let order = |r: &Read| r.key[..r.key.len().min(1024)].to_vec();
        assert!(listed.iter().map(order).is_sorted());
        let mut listed = listed;
        listed.sort_by(|a, b| a.key.cmp(&b.key));
        expected.sort_by(|a, b| a.key.cmp(&b.key));
        assert_eq!(listed, expected);
        let some = log.keys_with_prefix(b"k", Some(b"k\x04"), end, 3, usize::MAX).unwrap();
        let expected: Vec<_> = last
            .keys()
            .filter(|key| key.starts_with(b"k") && **key > b"k\x04".as_slice())
            .take(3)
            .collect();
        assert_eq!(
            some.records.iter().map(|r| r.key.as_ref()).collect::<Vec<_>>(),
            expected.into_iter().copied().collect::<Vec<_>>()
        );
    }
}

fn plain(found: jangbu_engine::KeyRecord) -> Read {
    Read {
        offset: found.offset.0,
        timestamp: found.timestamp,
        key: found.key.to_vec(),
        value: found.value.map(|value| value.to_vec()),
    }
}

fn cases() -> u32 {
    std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(48)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), max_shrink_iters: 40, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_compacted_log_equals_a_map_and_a_list(steps in proptest::collection::vec(step(), 1..40), cached in any::<bool>(), thins in any::<bool>()) {
        let cache_bytes_max = if cached { 100_000 } else { 0 };
        let mut case = Case { thins, ..Case::new(Options { cache_bytes_max, ..small() }) };
        case.ready();
        for step in steps {
            case.apply(step);
            case.check();
        }
        case.ready();
        let end = case.model.end();
        while !case.clean(end, 1, false) {}
        case.model.now_ms += 2 * RETENTION_MS;
        while !case.clean(end, 1, false) {}
        case.check();
        let left = records_of(&read_all(&case.log(), case.model.log_start, usize::MAX));
        let left: Vec<_> = left.into_iter().filter(|r| r.offset >= case.model.log_start).collect();
        let mut values: Vec<_> = case.model.last().into_values().filter(|r| r.value.is_some()).cloned().collect();
        values.sort_by_key(|r| r.offset);
        let extra: Vec<_> = left.iter().filter(|r| !values.contains(r)).map(|r| (r.offset, r.key.len(), r.value.as_ref().map(Vec::len))).collect();
        assert_eq!(extra, [], "nothing but the last values");
        assert_eq!(left.len(), values.len());
        case.reopen();
        case.check();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases().div_ceil(3), max_shrink_iters: 40, failure_persistence: None, ..ProptestConfig::default() })]

    /// Each batch is (value bytes, timestamp step, action): after action 1 the cleaner looks, after 0 it also cleans.
    #[test]
    fn the_active_segment_begins_where_kafka_would_have_rolled(
        batches in proptest::collection::vec((1..60_000_usize, -40..100_i64, 0..12_u8), 1..80),
        span_ms in prop_oneof![Just(i64::MAX), 1..2_000_i64],
        bytes_max in prop_oneof![Just(u64::MAX), 1..1_000_000_u64],
        first_ms in prop_oneof![Just(-1_i64), Just(1_000_000)],
    ) {
        let mut case = Case::new(Options { cache_bytes_max: 100_000, ..small() });
        case.ready();
        let log = case.log();
        let (mut segment, mut timestamp) = (ActiveSegment::default(), first_ms);
        // Base offset, first timestamp and size of Kafka's active segment.
        let mut kafka = (0, first_ms, 0);
        let count = i64::try_from(batches.len()).unwrap();
        for (offset, (value_bytes, step_ms, action)) in (0_i64..).zip(batches) {
            let payload = batch(&[(vec![action], Some(vec![0; value_bytes]))], timestamp, Compression::None);
            let bytes = payload.len() as u64;
            if kafka.2 > 0 && (kafka.2 + bytes > bytes_max || timestamp - kafka.1 > span_ms) {
                kafka = (offset, timestamp, 0);
            }
            kafka.2 += bytes;
            let index = offset.cast_unsigned() * 2;
            append_lazily(&log, vec![entry(index, 1, payload), blank_entry(index + 1, 1)]);
            timestamp += if first_ms < 0 { 0 } else { step_ms };
            if action < 2 || offset + 1 == count {
                while !log.roll_segments(&mut segment, Offset(offset + 1), span_ms, bytes_max).unwrap() {}
                assert_eq!(segment.start(), Offset(kafka.0));
            }
            if action == 0 {
                while !case.clean(kafka.0, 1, false) {}
            }
        }
    }
}

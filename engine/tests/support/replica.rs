//! A keyed log with the transaction state that the server keeps for it, and a record of what was written and how it ended.
#![allow(dead_code, reason = "every test binary uses its own part")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::batch::{self, Header, Marker};
use jangbu_engine::inspect::{Report, Store};
use jangbu_engine::{
    Aborted, CleanRules, Engine, Entry, Error, Index, Offset, Options, PartitionLog, PayloadPart,
};
use kafka_protocol::records::Compression;

use crate::fixture::{append, durable, log, small};
use crate::keyed::{self, Keyed, Read, entry, read_all, records_of};

pub(crate) const RETENTION_MS: i64 = 1000;
const TRANSACTIONAL: i16 = 0x10;

/// `batch` as a transactional batch of a producer.
pub(crate) fn transactional(batch: &[u8], producer_id: i64) -> Bytes {
    let header = Header::parse(batch).unwrap();
    let mut batch = batch.to_vec();
    batch[43..51].copy_from_slice(&producer_id.to_be_bytes());
    batch::rewrite(&mut batch, header.attributes | TRANSACTIONAL, header.max_timestamp);
    batch.into()
}

pub(crate) fn marker(producer_id: i64, is_commit: bool) -> Bytes {
    Marker { producer_id, producer_epoch: 0, coordinator_epoch: 1, is_commit }.encode(1)
}

pub(crate) fn header(batch: &Entry) -> Header {
    Header::parse_stored(&batch.payload).unwrap()
}

/// A record that was appended.
#[derive(Debug, Clone)]
pub(crate) struct Written {
    pub(crate) record: Read,
    /// `None` outside transactions.
    pub(crate) producer_id: Option<i64>,
    pub(crate) marker: Option<Offset>,
    /// Plain or committed.
    pub(crate) is_visible: bool,
}

pub(crate) struct Replica {
    pub(crate) engine: Engine,
    pub(crate) dir: tempfile::TempDir,
    options: Options,
    pub(crate) written: Vec<Written>,
    /// The first offset of each producer's open transaction.
    pub(crate) open: BTreeMap<i64, Offset>,
    /// The last offset of each producer's last data batch.
    pub(crate) last_batches: BTreeMap<i64, Offset>,
    pub(crate) transactional_end: Offset,
    pub(crate) now_ms: i64,
    /// The furthest that the replicas had cleaned from which this one descends.
    pub(crate) donor_cleaned_until: Offset,
}

fn open(dir: &tempfile::TempDir, options: &Options) -> Engine {
    Engine::open(dir.path(), options.clone(), Arc::new(|_: &Error| ())).unwrap()
}

fn next_index(log: &PartitionLog) -> u64 {
    log.state().last.map_or(0, |last| last.index.0 + 1)
}

impl Replica {
    pub(crate) fn new() -> Self {
        Self::with(small())
    }

    pub(crate) fn with(options: Options) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir, &options);
        log(&engine, 1).set_keyed(true).unwrap();
        Self {
            engine,
            dir,
            options,
            written: Vec::new(),
            open: BTreeMap::new(),
            last_batches: BTreeMap::new(),
            transactional_end: Offset(0),
            now_ms: 1_000_000,
            donor_cleaned_until: Offset(0),
        }
    }

    pub(crate) fn log(&self) -> PartitionLog {
        log(&self.engine, 1)
    }

    pub(crate) fn end_offset(&self) -> Offset {
        self.log().state().end_offset
    }

    pub(crate) fn log_start(&self) -> Offset {
        self.log().state().log_start_offset
    }

    /// The last stable offset.
    pub(crate) fn stable(&self) -> Offset {
        self.stable_below(self.end_offset())
    }

    fn stable_below(&self, high_watermark: Offset) -> Offset {
        self.open.values().min().map_or(high_watermark, |first| *first).max(self.log_start())
    }

    /// Appends one record, in a transaction if a producer is given.
    pub(crate) fn put(&mut self, producer_id: Option<i64>, key: u8, value: u8) {
        self.write(producer_id, &[(vec![key], Some(vec![value]))], Compression::None);
    }

    pub(crate) fn write(
        &mut self,
        producer_id: Option<i64>,
        records: &[Keyed],
        codec: Compression,
    ) {
        let (base, batch) = (self.end_offset().0, keyed::batch(records, self.now_ms, codec));
        for (at, (key, value)) in (0..).zip(records.iter().cloned()) {
            let record = Read { offset: base + at, timestamp: self.now_ms + at, key, value };
            let is_visible = producer_id.is_none();
            self.written.push(Written { record, producer_id, marker: None, is_visible });
        }
        self.append(producer_id.map_or(batch.clone(), |id| transactional(&batch, id)));
    }

    /// Appends a marker, and returns its offset.
    pub(crate) fn end(&mut self, producer_id: i64, is_commit: bool) -> Offset {
        let offset = self.end_offset();
        for written in &mut self.written {
            if written.producer_id == Some(producer_id) && written.marker.is_none() {
                (written.marker, written.is_visible) = (Some(offset), is_commit);
            }
        }
        self.append(marker(producer_id, is_commit));
        offset
    }

    fn append(&mut self, payload: Bytes) {
        let index = next_index(&self.log());
        append(&self.log(), vec![entry(index, 1, payload)]);
        self.apply_from(Index(index));
    }

    /// Applies entries as the server does, from their headers.
    fn apply_from(&mut self, start: Index) {
        let log = self.log();
        for entry in log.entries(start, Index(u64::MAX), usize::MAX, PayloadPart::Header).unwrap() {
            let header = Header::parse_prefix(&entry.payload).unwrap();
            let producer_id = header.producer_id;
            if header.is_control() {
                let is_commit = Marker::parse(&entry.payload).unwrap().is_commit;
                if let Some(first) = self.open.remove(&producer_id).filter(|_| !is_commit) {
                    let (marker, stable) =
                        (entry.base_offset, self.stable_below(entry.next_offset()));
                    log.add_aborted(Aborted { producer_id, first, marker, stable }).unwrap();
                }
            } else if header.is_transactional() {
                self.open.entry(producer_id).or_insert(entry.base_offset);
                self.last_batches.insert(producer_id, Offset(entry.next_offset().0 - 1));
                self.transactional_end = entry.next_offset();
            }
        }
    }

    pub(crate) fn cursor(&self) -> Offset {
        self.log().committed_indexed(self.stable(), self.transactional_end)
    }

    /// Completes the key index up to the last stable offset.
    pub(crate) fn index(&self) {
        let (log, stable) = (self.log(), self.stable());
        while !log.build_key_index(self.end_offset(), 2000).unwrap() {}
        while log.index_committed(stable, self.transactional_end, 2000).unwrap() < stable {}
    }

    /// Rules that reach the end offset, so that only the engine keeps the cleaner from undecided records.
    pub(crate) fn rules(&self) -> CleanRules {
        let until = self.end_offset();
        let kept: BTreeSet<_> =
            self.last_batches.values().copied().chain([Offset(until.0 - 1)]).collect();
        let kept = kept.into_iter().collect();
        let (now_ms, delete_retention_ms) = (self.now_ms, RETENTION_MS);
        CleanRules { until, now_ms, delete_retention_ms, kept, bytes_max: 1500 }
    }

    /// Lets time pass, then indexes and cleans everything.
    pub(crate) fn clean_after(&mut self, ms: i64) {
        self.now_ms += ms;
        self.index();
        let (log, rules) = (self.log(), self.rules());
        while !log.clean_keeping_last_record(&rules).unwrap().is_finished {}
    }

    pub(crate) fn horizon_ms(&self) -> i64 {
        self.log().cleanliness(self.end_offset()).unwrap().next_horizon_ms
    }

    /// The first byte of the value of a one-byte key at the last stable offset.
    pub(crate) fn get(&self, key: u8) -> Option<u8> {
        self.index();
        self.log().get(&[key], self.stable()).unwrap().and_then(|found| Some(found.value?[0]))
    }

    pub(crate) fn batches(&self) -> Vec<Entry> {
        read_all(&self.log(), self.log_start().0, 5000)
    }

    /// The offsets of the markers in the log.
    pub(crate) fn markers(&self) -> Vec<Offset> {
        let markers = self.batches().into_iter().filter(|batch| header(batch).is_control());
        markers.map(|batch| batch.base_offset).collect()
    }

    /// What a `read_committed` consumer gets in fetches of `bytes`, filtering as Kafka's clients do.
    pub(crate) fn consume(&self, bytes: usize) -> Vec<Read> {
        let (log, start, stable) = (self.log(), self.log_start(), self.stable());
        let (mut at, mut found) = (start, Vec::new());
        loop {
            let batches = log.read_shared(at, stable, bytes).unwrap();
            let Some(next) = batches.last().map(Entry::next_offset) else { break };
            let (mut aborted, mut skipped) = (log.aborted(at, next).unwrap(), BTreeSet::new());
            assert!(log.aborted_cached(at, next).is_none_or(|cached| cached == aborted));
            for batch in batches {
                let begun = aborted.extract_if(.., |row| row.first < batch.next_offset());
                skipped.extend(begun.map(|row| row.producer_id));
                let header = header(&batch);
                match Marker::parse(&batch.payload) {
                    Some(marker) if marker.is_commit => {}
                    Some(marker) => skipped.retain(|id| *id != marker.producer_id),
                    None if header.is_transactional() && skipped.contains(&header.producer_id) => {}
                    None => found.extend(records_of(&[batch])),
                }
            }
            at = next;
        }
        found.retain(|record| record.offset >= start.0);
        found
    }

    /// Closes the engine, however it has fared, and looks at the store.
    pub(crate) fn stop(&self) -> Store {
        let _ = self.engine.close();
        Store::open(self.dir.path()).unwrap()
    }

    /// Restarts, and verifies the store in between.
    pub(crate) fn restart(&mut self) -> Report {
        let report = self.stop().verify(|_, _| ()).unwrap();
        assert_eq!(report.problems, []);
        self.engine = open(&self.dir, &self.options);
        report
    }

    /// Makes RocksDB compact the `keys` family: four flushed files that overlap the log's rows start a compaction.
    pub(crate) fn compact_keys(&self) {
        // The compaction filter knows only logs that are open.
        let _open = self.log();
        for _ in 0..4 {
            for neighbor in [0, 2].map(|id| log(&self.engine, id)) {
                neighbor.set_keyed(true).unwrap();
                let batch = keyed::batch(&[(vec![0], None)], 1, Compression::None);
                append(&neighbor, vec![entry(next_index(&neighbor), 1, batch)]);
            }
            self.engine.flush().unwrap();
        }
        let is_waiting = || {
            let levels = self.engine.store_stats().unwrap().levels;
            levels.iter().any(|at| (at.family, at.level) == ("keys", 0) && at.files >= 4)
        };
        while is_waiting() {
            std::thread::yield_now();
        }
    }

    /// Replaces this replica with a new one that receives the compacted batches, a snapshot, and the entries after it.
    pub(crate) fn transfer(&mut self) {
        let from = self.log();
        let Some(compacted) = from.settled() else { return };
        let mut new = Self::with(self.options.clone());
        let (to, end) = (new.log(), compacted.next_offset);
        let batches = from.settled_batches(Offset(0), end, usize::MAX).unwrap();
        let batches = batches.into_iter().map(|batch| batch.payload).collect();
        durable(|done| to.stage(true, batches, Some(end), done)).unwrap();
        durable(|done| to.reset(compacted.upto, end, done)).unwrap();
        let start = Index(compacted.upto.index.0 + 1);
        let rest = from.entries(start, Index(u64::MAX), usize::MAX, PayloadPart::Full).unwrap();
        append(&to, rest.into_iter().map(|at| entry(at.index.0, 1, at.payload)).collect());
        new.apply_from(start);
        to.set_log_start(self.log_start()).unwrap();
        new.written = std::mem::take(&mut self.written);
        new.last_batches = std::mem::take(&mut self.last_batches);
        (new.transactional_end, new.now_ms) = (self.transactional_end, self.now_ms);
        new.donor_cleaned_until = self.donor_cleaned_until.max(from.cleaned_until());
        self.engine.close().unwrap();
        *self = new;
    }
}

//! Damaged entries become exact faults, replicas restore them from each other, and the damaged files leave the store.

mod forged;
mod replicas;

use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use jangbu_engine::inspect::Store;
use jangbu_engine::{
    Aborted, CleanRules, Donation, Engine, Entry, Error, Fault, Index, LogId, NewEntry, Offset,
    Options, PartitionLog, Term, batch,
};
use kafka_protocol::records::{Compression, RecordBatchDecoder};
use tempfile::TempDir;

use crate::fixture::{append, batch_entry, indexes, log, open, payload_files, reclaim, small};
use crate::keyed;

const SMALL: usize = 1_000;
const LARGE: usize = 40_000;

struct Node {
    engine: Engine,
    dir: TempDir,
}

fn options() -> Options {
    Options { bucket_bytes_max: 64 << 20, ..small() }
}

impl Node {
    fn new(options: Options) -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { engine: open(dir.path(), options), dir }
    }

    /// Log 1 has the entries 0..40, of two offsets each and filled with their index. Term 2 starts at 20.
    fn filled(bytes: usize) -> Self {
        let node = Self::new(options());
        // Smaller ones would form a run.
        node.engine.set_payload_files(bytes >= 8 << 10);
        append(&node.log(), (0..40).map(|at| batch_entry(at, 1 + at / 20, 2, bytes)).collect());
        node.engine.flush().unwrap();
        node
    }

    fn log(&self) -> PartitionLog {
        log(&self.engine, 1)
    }

    fn reopen(&mut self) {
        self.engine.close().unwrap();
        self.engine = open(self.dir.path(), options());
    }

    /// The SST files of buckets, whose properties name their column family, and then the payload files.
    fn files(&self) -> Vec<PathBuf> {
        let all =
            fs::read_dir(self.dir.path().join("store")).unwrap().map(|file| file.unwrap().path());
        let sst_files =
            all.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
        let mut files: Vec<_> =
            sst_files.filter(|path| find(path, b"namebucket-").is_some()).collect();
        files.sort();
        [files, payload_files(self.dir.path())].concat()
    }

    fn damage(&self, pattern: &[u8]) {
        let (at, path) =
            self.files().into_iter().find_map(|path| Some((find(&path, pattern)?, path))).unwrap();
        overwrite(&path, at + 10, &[!pattern[10]]);
    }

    fn damage_batch(&self, index: u8) {
        self.damage(&[index; 100]);
    }

    /// Damages row headers, which hold the term and then the offset.
    fn damage_rows(&self, indexes: Range<u64>) {
        indexes
            .for_each(|at| self.damage([1 + at / 20, 2 * at].map(u64::to_be_bytes).as_flattened()));
    }

    fn reclaim(&self) {
        reclaim(&self.engine, false);
    }

    fn assert_healed(&mut self) {
        self.reclaim();
        assert_eq!((self.engine.faults(), self.engine.repair_stats().damaged_buckets), (vec![], 0));
        assert!(self.engine.damaged().is_empty());
        self.engine.close().unwrap();
        assert_eq!(Store::open(self.dir.path()).unwrap().verify(|_, _| ()).unwrap().problems, []);
        self.reopen();
        assert!(self.log().faults().is_empty());
    }
}

fn find(path: &Path, pattern: &[u8]) -> Option<u64> {
    Some(fs::read(path).ok()?.windows(pattern.len()).position(|at| at == pattern)? as u64)
}

fn overwrite(path: &Path, at: u64, bytes: &[u8]) {
    File::options().write(true).open(path).unwrap().write_all_at(bytes, at).unwrap();
}

/// A fault of [`Node::filled`].
fn fault(entries: Range<u64>) -> Fault {
    let offset = |index: u64| Offset(2 * index.cast_signed());
    Fault::new(Index(entries.start)..Index(entries.end), offset(entries.start)..offset(entries.end))
}

/// Every entry that `log` can donate.
fn copies(log: &PartitionLog) -> Vec<Entry> {
    let all = log.donate(Index(0)..Index(u64::MAX), usize::MAX).unwrap().into_iter();
    all.filter_map(|one| if let Donation::Intact(entry) = one { Some(entry) } else { None })
        .collect()
}

fn read(log: &PartitionLog, from: i64) -> Result<Vec<u64>, Error> {
    log.read(Offset(from), Offset(i64::MAX), usize::MAX).map(|read| indexes(&read))
}

#[test]
fn one_bad_byte_is_a_durable_fault_of_one_entry_that_a_peer_repairs() {
    for (bytes, is_in_row) in [(SMALL, false), (SMALL, true), (LARGE, false), (LARGE, true)] {
        let (mut node, peer) = (Node::filled(bytes), Node::filled(bytes));
        let wakes = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&wakes);
        node.engine.on_fault(Arc::new(move || _ = counter.fetch_add(1, Ordering::Relaxed)));
        if is_in_row {
            node.damage_rows(7..8)
        } else {
            node.damage_batch(7)
        }
        assert_eq!(read(&node.log(), 0).unwrap(), Vec::from_iter(0..7));
        assert!(matches!(read(&node.log(), 15), Err(Error::Corrupt { index: Index(7), .. })));
        assert_eq!(read(&node.log(), 16).unwrap(), Vec::from_iter(8..40));
        assert_eq!(wakes.load(Ordering::Relaxed), 1);
        assert!(node.engine.damaged_beyond_faults().is_empty());
        node.reopen();
        assert_eq!(node.log().faults().entries, [fault(7..8)]);
        assert_eq!(node.log().restore(copies(&peer.log())).unwrap().entries, 1);
        assert_eq!(node.engine.repair_stats().bytes_repaired, (batch::HEADER_BYTES + bytes) as u64);
        node.assert_healed();
        assert_eq!(copies(&node.log()), copies(&peer.log()));
        assert_eq!(node.log().size().unwrap(), peer.log().size().unwrap());
        assert_eq!(node.engine.repair_stats().incidents_ms.len(), 1);
    }
}

#[test]
fn a_donor_tells_purged_faulty_and_absent_apart_within_its_bound() {
    let node = Node::filled(LARGE);
    let (log, all) = (node.log(), Index(0)..Index(50));
    log.purge(LogId { term: Term(2), index: Index(36) }).unwrap();
    let last = copies(&log).pop().unwrap();
    (37..39).for_each(|index| node.damage_batch(index));
    let expected = [
        Donation::Purged(Index(0)..Index(37)),
        Donation::Faulty(Index(37)..Index(39)),
        Donation::Intact(last),
        Donation::Absent(Index(40)..Index(50)),
    ];
    assert_eq!(log.donate(all.clone(), usize::MAX).unwrap(), expected);
    assert_eq!(log.donate(all, 2 * LARGE).unwrap(), expected[..2]);
}

#[test]
fn a_copy_with_another_term_offset_or_crc_is_rejected() {
    let node = Node::filled(LARGE);
    let good = copies(&node.log()).remove(7);
    node.damage_batch(7);
    read(&node.log(), 14).unwrap_err();
    let mut rotten = good.payload.to_vec();
    rotten[100] ^= 1;
    for wrong in [
        Entry { term: Term(2), ..good.clone() },
        Entry { base_offset: Offset(15), ..good.clone() },
        Entry { payload: rotten.into(), ..good.clone() },
        Entry { payload: crate::fixture::batch(2, LARGE, 70, 8), ..good.clone() },
    ] {
        let restored = node.log().restore(vec![wrong]).unwrap();
        assert_eq!((restored.entries, restored.rejected), (0, 1));
    }
    assert_eq!(node.log().restore(vec![good]).unwrap().entries, 1);
}

#[test]
fn a_node_repairs_itself_from_the_tail_cache_and_from_frames() {
    let mut node = Node::new(Options::default());
    append(&node.log(), vec![batch_entry(7, 1, 1, LARGE)]);
    node.damage_batch(7);
    node.log().checksum(Index(7), Index(8)).unwrap_err();
    assert_eq!(node.log().repair_locally().unwrap().entries, 1);
    node.assert_healed();

    let mut node = Node::filled(LARGE);
    node.damage_rows(7..10);
    assert!(!node.log().give_up(&fault(7..10)).unwrap(), "the batches are intact");
    node.assert_healed();
    assert_eq!(copies(&node.log()), copies(&Node::filled(LARGE).log()));
}

#[test]
fn an_sst_file_without_its_index_and_footer_loses_no_entry() {
    let mut node = Node::filled(SMALL);
    let file = &node.files()[0];
    // This also cuts the checksum off the last data block.
    let end = find(file, &[39; SMALL]).unwrap() + SMALL as u64;
    File::options().write(true).open(file).unwrap().set_len(end).unwrap();
    append(&node.log(), vec![batch_entry(40, 2, 2, SMALL)]);
    assert_eq!(read(&node.log(), 0).unwrap(), Vec::from_iter(0..41));
    assert_eq!(node.engine.repair_stats().damaged_buckets, 1);
    node.assert_healed();
}

#[test]
fn a_log_whose_last_rows_are_lost_opens_whole_and_takes_appends() {
    let (mut node, peer) = (Node::filled(SMALL), Node::filled(SMALL));
    node.damage_rows(37..40);
    node.reopen();
    assert_eq!(node.log().state(), peer.log().state());
    assert_eq!(node.log().faults().entries, [fault(37..40)]);
    for log in [node.log(), peer.log()] {
        append(&log, vec![batch_entry(40, 2, 2, SMALL)]);
    }
    node.log().restore(copies(&peer.log())[38..39].to_vec()).unwrap();
    assert_eq!(node.log().faults().entries, [fault(37..38), fault(39..40)]);
    node.log().restore(copies(&peer.log())).unwrap();
    node.assert_healed();
    assert_eq!(copies(&node.log()), copies(&peer.log()));
}

#[test]
fn the_old_copy_of_a_repaired_entry_does_not_outlive_a_truncation() {
    let mut node = Node::filled(LARGE);
    let intact = copies(&node.log());
    node.damage_batch(30);
    read(&node.log(), 60).unwrap_err();
    node.log().restore(intact).unwrap();
    node.log().truncate_after(Some(Index(25))).unwrap();
    node.reopen();
    assert_eq!(node.log().state().end_offset, Offset(52));
}

#[test]
fn truncation_and_retention_pass_faults_and_clear_them() {
    let mut node = Node::filled(SMALL);
    let log = node.log();
    node.damage_rows(3..6);
    node.damage_rows(18..23);
    read(&log, 6).unwrap_err();
    node.reclaim();
    assert_eq!((copies(&log).len(), node.engine.repair_stats().damaged_buckets), (32, 1));
    log.truncate_after(Some(Index(19))).unwrap();
    assert_eq!(log.faults().entries, [fault(3..6), fault(18..20)]);
    log.truncate_after(Some(Index(17))).unwrap();
    assert_eq!(log.start_by_time(25, Offset(36)).unwrap(), Some(Offset(6)));
    assert_eq!(log.start_by_time(i64::MAX, Offset(36)).unwrap(), Some(Offset(36)));
    log.set_log_start(Offset(12)).unwrap();
    assert_eq!(node.engine.forgettable(false).unwrap(), [(log.id(), Index(5))]);
    log.purge(LogId { term: Term(1), index: Index(5) }).unwrap();
    node.assert_healed();
    assert_eq!(read(&node.log(), 12).unwrap(), Vec::from_iter(6..18));
}

#[test]
fn placeholders_are_equal_on_replicas_that_give_up_repair_or_append_them() {
    let mut nodes =
        [Node::filled(LARGE), Node::filled(LARGE), Node::filled(LARGE), Node::new(options())];
    for node in &nodes[..3] {
        (12..26).for_each(|index| node.damage_batch(index));
    }
    nodes[1].damage_rows(12..26);
    let [first, second, repaired, new] = nodes.each_ref().map(Node::log);
    assert!(!first.give_up(&fault(11..26)).unwrap(), "entry 11 is readable");
    assert_eq!(first.faults().entries, [fault(12..26)]);
    for log in [&first, &first, &second] {
        assert!(log.give_up(&fault(12..26)).unwrap());
    }
    read(&repaired, 24).unwrap_err();
    repaired.restore(copies(&first)).unwrap();
    let again = |Entry { index, term, kind, payload, .. }| NewEntry { index, term, kind, payload };
    append(&new, copies(&first).into_iter().map(again).collect());
    let sum = first.checksum(Index(0), Index(40)).unwrap();
    for node in &mut nodes {
        node.assert_healed();
        assert_eq!(node.log().checksum(Index(0), Index(40)).unwrap(), sum);
        let mut read = node.log().read(Offset(33), Offset(54), usize::MAX).unwrap();
        assert_eq!(Vec::from_iter(read.iter().map(|entry| entry.next_offset().0)), [40, 52, 54]);
        assert!(batch::verify(&read[0].payload).is_err(), "a producer cannot send one");
        assert!(RecordBatchDecoder::decode(&mut read[0].payload).unwrap().records.is_empty());
    }
}

#[test]
fn a_lost_abort_marker_is_written_again() {
    let mut node = Node::filled(SMALL);
    let (first, marker) = (Offset(2), Offset(15));
    node.log().add_aborted(Aborted { producer_id: 9, first, marker, stable: Offset(16) }).unwrap();
    (6..10).for_each(|index| node.damage_batch(index));
    for _ in 0..2 {
        assert!(node.log().give_up(&fault(6..10)).unwrap());
    }
    node.assert_healed();
    let read = node.log().read(Offset(12), Offset(20), usize::MAX).unwrap();
    assert_eq!(Vec::from_iter(read.iter().map(|entry| entry.next_offset().0)), [15, 16, 20]);
    assert!(
        batch::Marker::parse(&read[1].payload)
            .is_some_and(|at| at.producer_id == 9 && !at.is_commit)
    );
}

#[test]
fn an_end_row_that_an_older_release_may_have_outdated_is_not_trusted() {
    let mut node = Node::filled(SMALL);
    node.engine.set_node_value("ends.opening", &0_u64.to_be_bytes()).unwrap();
    node.damage_rows(39..40);
    node.reopen();
    let opened = node.engine.existing_log(jangbu_engine::PartitionId(1), 0);
    assert!(matches!(opened, Err(Error::Corrupt { .. })));
}

#[test]
fn repairs_run_beside_appends_truncations_and_relocation() {
    let mut node = Node::filled(LARGE);
    let (log, intact) = (node.log(), copies(&node.log()));
    (1..40).step_by(2).for_each(|index| node.damage_batch(index));
    assert_eq!(copies(&log).len(), 20);
    std::thread::scope(|scope| {
        let repairing = scope.spawn(|| {
            for entry in intact.iter().rev() {
                log.restore(vec![entry.clone()]).unwrap();
            }
        });
        scope.spawn(|| (0..5).for_each(|_| node.reclaim()));
        for term in (3..200).take_while(|_| !repairing.is_finished()) {
            append(&log, vec![batch_entry(40, term, 1, SMALL)]);
            log.truncate_after(Some(Index(39))).unwrap();
            assert_eq!(read(&log, 40).unwrap()[0], 20);
        }
    });
    assert_eq!(node.engine.repair_stats().faults_found, 20);
    node.assert_healed();
    assert!(copies(&node.log()) == intact);
}

#[test]
fn the_key_index_forgets_unreadable_records_that_are_truncated_or_given_up() {
    let mut node = Node::new(options());
    let log = node.log();
    log.set_keyed(true).unwrap();
    for index in 0..5 {
        let record = (vec![index % 2], Some(vec![10 + index; SMALL]));
        append(
            &log,
            vec![keyed::entry(index.into(), 1, keyed::batch(&[record], 1, Compression::None))],
        );
    }
    node.engine.flush().unwrap();
    node.damage_batch(12);
    node.damage_batch(14);
    let newest = || log.get(&[0], Offset(i64::MAX)).map(|record| record.unwrap().offset);
    newest().unwrap_err();
    log.truncate_after(Some(Index(3))).unwrap();
    assert!(log.give_up(&Fault::new(Index(2)..Index(3), Offset(2)..Offset(3))).unwrap());
    assert_eq!(newest().unwrap(), Offset(0));
    let rules = CleanRules {
        until: Offset(4),
        now_ms: 2,
        delete_retention_ms: 1,
        kept: [].into(),
        bytes_max: 1 << 20,
    };
    while !log.clean(&rules).unwrap().is_finished {}
    assert_eq!(newest().unwrap(), Offset(0));
    node.assert_healed();
}

#[test]
fn compacted_faults_are_merged_bounded_and_durable() {
    let mut node = Node::filled(SMALL);
    for start in (0..1100).map(|at| at * 10) {
        node.log().mark_compacted_fault(Offset(start)..Offset(start + 5)).unwrap();
    }
    assert_eq!(node.log().faults().compacted.len(), 1024);
    node.log().mark_compacted_fault(Offset(3)..Offset(10_990)).unwrap();
    assert!(node.log().give_up_compacted(Offset(50)..Offset(60)).unwrap());
    node.log().set_log_start(Offset(8)).unwrap();
    node.reopen();
    assert_eq!(node.log().faults().compacted, [Offset(8)..Offset(50), Offset(60)..Offset(10_995)]);
}

//! Damaged SST files of the shared column families are replaced, and replicas that compact on different schedules repair each other.
//!
//! The model is the list of records that were written: a `read_committed` consumer and the key index must agree with its newest values.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use jangbu_engine::{CompactedRange, Engine, Error, KeyIndex, Offset};
use kafka_protocol::records::Compression;

use crate::fixture::{append, batch_entry, log, open, small};
use crate::replica::{RETENTION_MS, Replica};

const KEYS: usize = 250;

#[derive(Clone)]
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 += 1;
        let hash = twox_hash::XxHash3_64::oneshot(&self.0.to_be_bytes());
        usize::try_from(hash % bound as u64).unwrap()
    }

    fn byte(&mut self, bound: usize) -> u8 {
        u8::try_from(self.below(bound)).unwrap()
    }
}

/// Values, tombstones, and committed and aborted transactions.
fn write(replica: &mut Replica, mut random: Random) {
    for _ in 0..25 {
        let mut record = || {
            let bytes = [None, Some(20), Some(1500), Some(3000)][random.below(4)];
            (
                vec![random.byte(KEYS)],
                bytes.map(|bytes| (0..bytes).map(|_| random.byte(256)).collect()),
            )
        };
        let records: Vec<_> = (0..6).map(|_| record()).collect();
        let producer_id = (random.below(4) == 0).then_some(1);
        replica.write(producer_id, &records, Compression::None);
        if producer_id.is_some() {
            replica.end(1, random.below(2) == 0);
        }
    }
}

/// A replica that cleans in those of three rounds whose bit is set in `schedule`. Equal seeds give equal logs.
fn replica(seed: u64, schedule: usize) -> Replica {
    let mut replica = Replica::new();
    for round in 0..3 {
        write(&mut replica, Random((seed << 32) + (round << 24)));
        replica.now_ms += 2 * RETENTION_MS;
        if schedule >> round & 1 == 1 {
            replica.index();
            let (log, mut rules) = (replica.log(), replica.rules());
            rules.bytes_max = 1 << 20;
            while !log.clean_keeping_last_record(&rules).unwrap().is_finished {}
            log.purge(log.settled().unwrap().upto).unwrap();
        }
        replica.engine.flush().unwrap();
    }
    replica.engine.copy_shared_files(u64::MAX).unwrap();
    replica.engine.close().unwrap();
    replica
}

fn start(replica: &mut Replica) {
    replica.engine = open(replica.dir.path(), small());
}

/// The SST files of a column family, oldest first.
fn files(replica: &Replica, family: &str) -> Vec<PathBuf> {
    let property = format!("name{family}");
    let paths =
        fs::read_dir(replica.dir.path().join("store")).unwrap().map(|file| file.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|path| path.extension() == Some("sst".as_ref())).collect();
    paths.retain(|path| {
        let bytes = fs::read(path).unwrap_or_default();
        bytes.windows(property.len()).any(|at| at == property.as_bytes())
    });
    paths.sort();
    paths
}

#[derive(Debug, Clone, Copy)]
enum Damage {
    Flip,
    Zero,
    Footer,
    Truncate,
    Remove,
}

const DAMAGES: [Damage; 5] =
    [Damage::Flip, Damage::Zero, Damage::Footer, Damage::Truncate, Damage::Remove];

fn damage(path: &Path, kind: Damage, percent: usize) {
    let mut bytes = fs::read(path).unwrap();
    let (size, at) = (bytes.len(), bytes.len() * percent / 100);
    match kind {
        Damage::Flip => bytes[at] ^= 4,
        Damage::Zero => bytes[at..size.min(at + 4096)].fill(0),
        Damage::Footer => bytes[size - 46] ^= 4,
        Damage::Truncate => bytes.truncate(at),
        Damage::Remove => return fs::remove_file(path).unwrap(),
    }
    fs::write(path, bytes).unwrap();
}

/// Returns how often it found damage.
fn scrub(engine: &Engine) -> usize {
    let mut found = 0;
    for mut file in engine.sst_files().unwrap() {
        let mut next = Some(0);
        while let Some(from) = next {
            let step = engine.scrub_file(&mut file, from).unwrap();
            (found, next) = (found + usize::from(step.damage.is_some()), step.next);
        }
    }
    found
}

/// Returns the bytes transferred.
fn repair(replica: &Replica, donor: &Replica) -> usize {
    let (from, stable, mut bytes) = (donor.log(), donor.stable(), 0);
    let Some(mut repair) = replica.log().repair_compacted(&from.donatable(stable)).unwrap() else {
        return 0;
    };
    while let Some(wanted) = repair.wanted() {
        let range = from.donate_compacted(wanted, stable, 30_000).unwrap();
        bytes += range.batches.iter().map(bytes::Bytes::len).sum::<usize>();
        repair.accept(&range, replica.end_offset()).unwrap();
    }
    bytes
}

/// Compares the replica with the model, in which keys whose newest record `is_lost` have no value.
fn check_except(replica: &Replica, is_lost: impl Fn(Offset) -> bool) {
    let visible = replica.written.iter().filter(|written| written.is_visible);
    let visible: BTreeMap<_, _> =
        visible.map(|written| (written.record.offset, &written.record)).collect();
    let consumed = replica.consume(50_000);
    assert!(consumed.iter().all(|record| visible.get(&record.offset) == Some(&record)));
    while !replica.log().build_key_index(replica.end_offset(), 1 << 20).unwrap() {}
    replica.index();
    for key in (0..=u8::MAX).take(KEYS) {
        let newest = visible.values().rfind(|record| record.key == [key]);
        let newest = newest.filter(|record| !is_lost(Offset(record.offset)));
        let expected = newest.and_then(|record| record.value.as_deref());
        let read = consumed.iter().rfind(|record| record.key == [key]);
        assert!(read.and_then(|record| record.value.as_deref()) == expected, "consumed key {key}");
        let found = replica.log().get(&[key], replica.stable()).unwrap();
        assert!(
            found.and_then(|record| record.value).as_deref() == expected,
            "looked up key {key}"
        );
    }
}

/// The replica matches the model, also after RocksDB has compacted the replaced files, and its store verifies.
fn check(replica: &mut Replica) {
    assert!(replica.engine.damaged().is_empty(), "{:?}", replica.engine.faults());
    check_except(replica, |_| false);
    assert_eq!(scrub(&replica.engine), 0);
    assert_eq!(replica.stop().verify(|_, _| ()).unwrap().problems, []);
    let (store, mut options) = (replica.dir.path().join("store"), rocksdb::Options::default());
    options.set_track_and_verify_wals_in_manifest(true);
    let db =
        rocksdb::DB::open_cf(&options, &store, rocksdb::DB::list_cf(&options, &store).unwrap())
            .unwrap();
    for family in ["keys", "compacted"] {
        db.compact_range_cf(db.cf_handle(family).unwrap(), None::<&[u8]>, None::<&[u8]>);
    }
    assert_eq!(db.property_int_value("rocksdb.background-errors").unwrap(), Some(0));
}

#[test]
fn any_damage_is_repaired_from_a_donor_with_any_cleaning_schedule() {
    let seeds = std::env::var("JANGBU_SEEDS").map_or(20, |seeds| seeds.parse().unwrap());
    let mut transfers = 0;
    for (seed, kind) in (0..seeds).zip(DAMAGES.into_iter().cycle()) {
        let mut random = Random(seed << 16);
        let (mut victim, mut donor) =
            (replica(seed, 1 + random.below(7)), replica(seed, random.below(8)));
        let families = [&["compacted"][..], &["compacted"], &["keys"], &["keys", "compacted"]]
            [random.below(4)];
        let is_running = random.below(2) == 0;
        if random.below(5) == 0 {
            let copies = victim.dir.path().join("store/copies");
            fs::remove_dir_all(&copies).and_then(|()| fs::create_dir(copies)).unwrap();
        }
        if is_running {
            start(&mut victim);
            victim.log();
        }
        for family in families {
            let files = files(&victim, family);
            damage(&files[random.below(files.len())], kind, random.below(95));
        }
        if !is_running {
            start(&mut victim);
        }
        start(&mut donor);
        let run = || {
            scrub(&victim.engine);
            assert!(victim.engine.shared_files_repaired() > 0);
            if random.below(2) == 0 {
                victim.engine.close().unwrap();
                start(&mut victim);
            }
            transfers += u64::from(repair(&victim, &donor) > 0);
            check(&mut victim);
        };
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(run));
        assert!(outcome.is_ok(), "seed {seed}: {kind:?} in {families:?}");
    }
    assert!(transfers >= seeds / 4, "only {transfers} seeds needed the donor");
}

#[test]
fn a_store_opens_and_verifies_with_any_part_of_its_key_index_emptied() {
    for percent in (0..90).step_by(15) {
        let mut victim = replica(1, 0b101);
        for file in files(&victim, "keys") {
            damage(&file, Damage::Flip, percent);
        }
        start(&mut victim);
        victim.log();
        scrub(&victim.engine);
        assert!(victim.engine.shared_files_repaired() > 0);
        victim.stop().verify(|_, _| ()).unwrap();
        start(&mut victim);
        check(&mut victim);
    }
}

#[test]
fn replicas_with_different_damaged_blocks_repair_each_other() {
    for has_index in [true, false] {
        let mut replicas = [20, 80].map(|percent| {
            let mut replica = replica(1, 0b100);
            damage(&files(&replica, "compacted")[0], Damage::Flip, percent);
            if !has_index {
                damage(&files(&replica, "keys")[0], Damage::Flip, 10);
            }
            start(&mut replica);
            scrub(&replica.engine);
            assert_eq!(replica.log().faults().compacted.len(), 1);
            replica
        });
        let bytes = repair(&replicas[0], &replicas[1]).max(repair(&replicas[1], &replicas[0]));
        assert_eq!(bytes < 50_000, has_index, "{bytes} bytes were transferred");
        replicas.iter_mut().for_each(check);
    }
}

#[test]
fn what_a_replica_has_compacted_away_does_not_return_from_a_donor_that_lacks_the_tombstone() {
    let (mut victim, mut donor) = (replica(3, 0b111), replica(3, 0));
    damage(&files(&victim, "compacted")[0], Damage::Flip, 5);
    damage(&files(&victim, "keys")[0], Damage::Flip, 10);
    start(&mut victim);
    start(&mut donor);
    scrub(&victim.engine);
    let [lost] = &victim.log().faults().compacted[..] else { panic!("one block is damaged") };

    // The donor cannot read the second half, where most tombstones are.
    let (end, stable) = (victim.end_offset(), donor.stable());
    let intact = Offset(0)..lost.end.max(Offset(end.0 / 2));
    let mut repair = victim.log().repair_compacted(std::slice::from_ref(&intact)).unwrap().unwrap();
    while let Some(wanted) = repair.wanted() {
        let mut range = CompactedRange { offsets: wanted.end..wanted.end, ..Default::default() };
        if wanted.start < intact.end {
            range = donor.log().donate_compacted(wanted.start..intact.end, stable, 30_000).unwrap();
            range.batches.retain(|batch| {
                jangbu_engine::batch::Header::parse_stored(batch).unwrap().last_offset()
                    < intact.end
            });
            range.offsets.end = range.offsets.end.min(intact.end);
        }
        repair.accept(&range, end).unwrap();
    }
    assert!(victim.log().faults().is_empty());
    let visible = || victim.written.iter().filter(|it| it.is_visible).map(|it| &it.record);
    let consumed = victim.consume(50_000);
    for key in (0..=u8::MAX).take(KEYS) {
        let read = consumed.iter().rfind(|record| record.key == [key]);
        // A batch has six records, and a fault covers last offsets.
        if !read.is_some_and(|read| (lost.start.0 - 6..lost.end.0).contains(&read.offset)) {
            let newest = visible().rfind(|record| record.key == [key]);
            let value =
                |record: Option<&crate::keyed::Read>| record.and_then(|it| it.value.clone());
            assert!(value(read) == value(newest), "key {key}");
        }
    }
}

#[test]
fn reads_stop_at_lost_records_until_they_are_given_up() {
    let mut replica = replica(2, 0b111);
    damage(files(&replica, "compacted").last().unwrap(), Damage::Zero, 80);
    start(&mut replica);
    let (log, end) = (replica.log(), replica.end_offset());
    assert!(log.read(Offset(0), end, usize::MAX).unwrap_err().is_shared_file_damage());
    assert_eq!(replica.engine.repair_shared_files().unwrap(), None);
    log.narrow_compacted_faults().unwrap();
    let [lost] = &log.faults().compacted[..] else { panic!("{:?}", log.faults()) };

    let next = log.read(Offset(0), end, usize::MAX).unwrap().last().unwrap().next_offset();
    assert!(next <= lost.start && log.read(next, end, 1).is_err());
    assert!(log.read(lost.end, end, 1).is_ok());
    assert!(matches!(log.clean(&replica.rules()), Err(Error::NotKeyed(_))));
    assert!(replica.engine.damaged_beyond_faults().is_empty());

    let ahead = CompactedRange {
        offsets: lost.clone(),
        batches: Vec::new(),
        cleaned_until: Offset(end.0 + 1),
    };
    let mut repair = log.repair_compacted(std::slice::from_ref(lost)).unwrap().unwrap();
    assert!(repair.accept(&ahead, end).is_err(), "the superseding records are not here");

    assert!(log.give_up_compacted(lost.clone()).unwrap());
    assert!(!log.give_up_compacted(lost.clone()).unwrap());
    check_except(&replica, |offset| lost.contains(&offset));
    replica.restart();
}

#[test]
fn metadata_is_restored_from_its_copy() {
    let mut replica = replica(3, 0b001);
    for kind in DAMAGES {
        let all = [files(&replica, "meta"), files(&replica, "default")].concat();
        all.iter().for_each(|path| damage(path, kind, 5));
        start(&mut replica);
        assert!(replica.engine.shared_files_repaired() >= 2, "{kind:?}");
        check_except(&replica, |_| false);
        replica.engine.copy_shared_files(u64::MAX).unwrap();
        replica.engine.close().unwrap();
    }
    start(&mut replica);
    check(&mut replica);
}

#[test]
fn the_scrub_replaces_a_damaged_copy_and_a_damaged_file_while_appends_go_on() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), jangbu_engine::Options::default());
    engine.set_node_value("kept", b"value").unwrap();
    engine.flush().unwrap();
    engine.copy_shared_files(u64::MAX).unwrap();
    let copies =
        fs::read_dir(dir.path().join("store/copies")).unwrap().map(|file| file.unwrap().path());
    let copies: Vec<_> = copies.collect();
    copies.iter().for_each(|copy| damage(copy, Damage::Flip, 1));
    assert_eq!(scrub(&engine), 0);
    engine.copy_shared_files(u64::MAX).unwrap();
    for copy in &copies {
        let file = dir.path().join("store").join(copy.file_name().unwrap()).with_extension("sst");
        damage(&file, Damage::Flip, 1);
    }

    let (log, mut appended) = (log(&engine, 1), 0);
    std::thread::scope(|scope| {
        let scrubbing = scope.spawn(|| scrub(&engine));
        while !scrubbing.is_finished() {
            append(&log, vec![batch_entry(appended, 1, 1, 100)]);
            appended += 1;
        }
    });
    assert_eq!(engine.shared_files_repaired(), copies.len() as u64);
    assert_eq!(engine.node_value("kept").unwrap().unwrap(), b"value");
    assert_eq!(crate::keyed::read_all(&log, 0, 1 << 20).len() as u64, appended);
}

#[test]
fn a_missing_copy_is_made_again_and_only_a_damaged_one_is_an_incident() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    engine.set_node_value("kept", b"value").unwrap();
    engine.flush().unwrap();
    engine.copy_shared_files(u64::MAX).unwrap();
    let mut copies = fs::read_dir(dir.path().join("store/copies")).unwrap();
    let copy = copies.next().unwrap().unwrap().path();
    for (kind, incidents) in [(Damage::Remove, 0), (Damage::Flip, 1)] {
        damage(&copy, kind, 1);
        assert_eq!(scrub(&engine), 0);
        assert_eq!(engine.repair_stats().incidents_ms.len(), incidents, "{kind:?}");
        engine.copy_shared_files(u64::MAX).unwrap();
        assert!(copy.exists(), "{kind:?}");
    }
}

#[test]
fn a_compaction_that_meets_damage_does_not_stop_the_engine() {
    let mut replica = replica(4, 0b001);
    damage(&files(&replica, "keys")[0], Damage::Flip, 10);
    start(&mut replica);
    // The fourth file starts a compaction, which may fail before the other flushes end.
    replica.put(None, 1, 1);
    let _ = replica.engine.flush();
    while replica.engine.shared_files_repaired() == 0 {
        assert_eq!(replica.engine.repair_shared_files().unwrap(), None);
        std::thread::yield_now();
    }
    assert_eq!(replica.log().key_index(), KeyIndex::Building);
    replica.put(None, 2, 2);
    check(&mut replica);
}

//! A node with peers opens its store whatever happened to a file. What it then calls proven is a Raft log that it once had, every
//! hole is a fault, and it admits whenever a vote or an acknowledged entry is missing.
//!
//! A seed draws the history, with truncations, and the place of the damage. `JANGBU_DAMAGE_SEEDS=N` runs more seeds.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use jangbu_engine::inspect::{Forgotten, Store, awaits_salvage, repair};
use jangbu_engine::{
    Engine, Entry, Error, Index, Offset, Options, PartitionId, PartitionLog, PayloadPart,
    RetentionClass, Term,
};
use kafka_protocol::records::Compression;
use proptest::prelude::{Rng, RngExt};

use crate::damage::{
    Files, compact, directory, files, is_of, maintain, rng, seeds, served, stable_files, write,
};
use crate::fixture::{
    PowerCut, append, append_lazily, batch_entry, drop_dead, durable, indexes, log, open,
    payload_files, small,
};
use crate::keyed::{self, Read, records_of};

const TRUNCATED: u32 = 1;
const COMPACTED: u32 = 3;

fn options() -> Options {
    Options { bucket_bytes_max: 512 << 10, ..small() }
}

fn start(dir: &Path, has_peers: bool) -> Result<Engine, Error> {
    Engine::open_salvaging(dir, options(), Arc::new(|_| ()), has_peers)
}

fn entry(log: &PartitionLog, index: u64) -> Option<Entry> {
    log.entries(Index(index), Index(index + 1), 1, PayloadPart::Full).ok()?.pop()
}

/// A stopped store, with every version that its logs had before a truncation, and last the final one.
struct History {
    files: Files,
    versions: BTreeMap<u32, Vec<Vec<Entry>>>,
    compacted: Vec<Read>,
}

fn history(rng: &mut impl Rng) -> History {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let mut versions: BTreeMap<_, _> = (1..=3).map(|id| (id, vec![Vec::<Entry>::new()])).collect();
    engine.set_node_value("node.id", b"7").unwrap();
    log(&engine, COMPACTED).set_keyed(true).unwrap();
    for term in 1..=6_u8 {
        for (&id, versions) in &mut versions {
            let (log, mut entries) = (log(&engine, id), versions.last().unwrap().clone());
            durable(|done| log.save_vote(vec![term].into(), done)).unwrap();
            if id == TRUNCATED && term > 1 {
                entries.truncate(entries.len() - rng.random_range(1..4));
                log.truncate_after(entries.last().map(|last| last.index)).unwrap();
            }
            for _ in 0..rng.random_range(4..7) {
                write(&engine, id, term.into(), if rng.random_bool(0.2) { 34_000 } else { 1500 });
                entries.push(entry(&log, entries.len() as u64).unwrap());
            }
            versions.push(entries);
        }
        if term == 2 || term == 5 {
            maintain(&engine, term.into());
        }
        if term == 2 || (term < 5 && rng.random_bool(0.5)) {
            engine.flush().unwrap();
        }
    }
    let compacted = served(&engine, COMPACTED);
    engine.close().unwrap();
    History { files: files(dir.path()), versions, compacted }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Harm {
    Flip,
    Zero,
    Truncate,
    Remove,
}

fn harmed(files: &Files, part: &str, harm: Harm, rng: &mut impl Rng) -> Files {
    let paths: Vec<_> = files.iter().filter(|file| is_of(part, *file)).collect();
    let (path, mut files) = (paths[rng.random_range(0..paths.len())].0, files.clone());
    let bytes = files.get_mut(path).unwrap();
    let at = rng.random_range(0..bytes.len());
    match harm {
        Harm::Flip => bytes[at] ^= 4,
        Harm::Zero => bytes.chunks_mut(4096).nth(at / 4096).unwrap().fill(0),
        Harm::Truncate => bytes.truncate(at),
        Harm::Remove if part == "store/" => files.retain(|path, _| !path.starts_with(part)),
        Harm::Remove => drop(files.remove(path)),
    }
    files
}

fn check_log(engine: &Engine, id: u32, versions: &[Vec<Entry>], case: &str) {
    let (log, last) = (log(engine, id), versions.last().unwrap());
    let (state, note) = (log.state(), engine.rebuilt(log.id()).unwrap().unwrap_or_default());
    let [first, end] = [state.purged, state.last].map(|id| id.map_or(0, |id| id.index.0 + 1));
    let proven = first..note.unproven_from.map_or(end, |index| index.0);
    let matches = |version: &Vec<Entry>| {
        proven.clone().all(|index| {
            let Some(written) = version.get(usize::try_from(index).unwrap()) else { return false };
            let is_fault =
                || log.faults().entries.iter().any(|it| it.entries.contains(&written.index));
            log.term_at(written.index) == Some(written.term)
                && entry(&log, index).map_or_else(is_fault, |read| read == *written)
        })
    };
    assert!(versions.iter().any(matches), "{case}: log {id} never was like this: {note:?}");
    assert!(id != TRUNCATED || first == 0, "{case}: the start of log {id} moved");
    if !engine.forgotten().unwrap().is_some_and(|forgotten| forgotten.includes(log.id())) {
        assert_eq!(log.vote().as_deref(), Some(&[6][..]), "{case}: log {id}");
        assert!(
            proven.end == last.len() as u64 && matches(last),
            "{case}: log {id} forgot entries"
        );
    }
}

fn check(dir: &Path, history: &History, case: &str) -> Option<Forgotten> {
    let engine = start(dir, true).expect(case);
    assert_eq!(engine.node_value("node.id").unwrap().as_deref(), Some(&b"7"[..]), "{case}");
    history.versions.iter().for_each(|(id, versions)| check_log(&engine, *id, versions, case));
    let (compacted, forgotten) = (log(&engine, COMPACTED), engine.forgotten().unwrap());
    let is_readable = (0..compacted.state().end_offset.0)
        .all(|at| compacted.read(Offset(at), compacted.state().end_offset, 1).is_ok());
    if forgotten.is_none() && is_readable && compacted.faults().is_empty() {
        assert!(
            served(&engine, COMPACTED) == history.compacted,
            "{case}: compacted records vanished"
        );
    }
    (1..=3).for_each(|id| write(&engine, id, 7, 10));
    engine.release_quarantine().unwrap();
    assert!(!dir.join("store/lost").exists(), "{case}");
    engine.close().unwrap();
    assert_eq!(start(dir, false).expect(case).forgotten().unwrap(), forgotten, "{case}");
    forgotten
}

fn for_each_damage(parts: &[&str], may_forget: impl Fn(&str, Harm) -> bool) {
    for seed in seeds() {
        let mut rng = rng(seed);
        let history = history(&mut rng);
        for part in parts {
            for harm in [Harm::Flip, Harm::Zero, Harm::Truncate, Harm::Remove] {
                let case = format!("seed {seed}, {harm:?} {part}");
                let dir = directory(&harmed(&history.files, part, harm, &mut rng));
                let forgotten = check(dir.path(), &history, &case);
                assert!(forgotten.is_none() || may_forget(part, harm), "{case}: {forgotten:?}");
            }
        }
    }
}

#[test]
fn damage_that_loses_no_vote_and_no_log_end_needs_no_renewal() {
    let small = ["CURRENT", "OPTIONS", "IDENTITY", "-format", "-watermark", "-identity"];
    let large = ["payloads/", "family bucket", "family keys", "family compacted"];
    for_each_damage(&[&small[..], &large].concat(), |_, _| false);
}

#[test]
fn logs_stay_raft_logs_whatever_rows_are_lost() {
    let parts = [".log", "MANIFEST", "family meta", "family default", "store/"];
    for_each_damage(&parts, |part, harm| harm != Harm::Flip || !parts[..2].contains(&part));
}

/// A stopped store that was flushed after each compaction of so many records, and after the purge. Its compacted size never changes.
fn compacted_in_steps(counts: &[usize]) -> (Files, Vec<Read>) {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let compacted = log(&engine, COMPACTED);
    compacted.set_keyed(true).unwrap();
    for &count in counts {
        (0..count).for_each(|_| write(&engine, COMPACTED, 1, 100));
        compact(&compacted);
        engine.flush().unwrap();
    }
    compacted.purge(compacted.settled().unwrap().upto).unwrap();
    write(&engine, COMPACTED, 1, 100);
    engine.flush().unwrap();
    let records = served(&engine, COMPACTED);
    engine.close().unwrap();
    (files(dir.path()), records)
}

#[test]
fn compacted_records_that_are_lost_with_the_compaction_state_are_a_fault() {
    lose_each_set_of_files(&[5, 2]);
}

#[test]
fn a_lost_compaction_that_did_not_change_the_size_is_a_fault() {
    lose_each_set_of_files(&[5, 2, 2]);
}

#[test]
fn the_reported_loss_of_a_compacted_batch_begins_at_its_first_offset() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let compacted = log(&engine, COMPACTED);
    compacted.set_keyed(true).unwrap();
    for index in 0..2_u8 {
        let records: Vec<_> = (0..10).map(|key| (vec![index, key], Some(vec![key]))).collect();
        let batch = keyed::batch(&records, 1, Compression::None);
        append(&compacted, vec![keyed::entry(index.into(), 1, batch)]);
        compact(&compacted);
        engine.flush().unwrap();
    }
    compacted.purge(compacted.settled().unwrap().upto).unwrap();
    engine.flush().unwrap();
    engine.close().unwrap();
    let stored = files(dir.path());
    let (newest, _) = stored.iter().rfind(|file| is_of("family compacted", *file)).unwrap();
    fs::write(dir.path().join(newest), "damaged").unwrap();
    repair(dir.path()).unwrap();
    let losses = Store::open(dir.path()).unwrap().salvage_report().unwrap().losses;
    let ranges: Vec<_> = losses.iter().map(|loss| (loss.start, loss.end)).collect();
    assert_eq!(ranges, [(Offset(10), Some(Offset(20)))]);
}

/// Removes the MANIFEST and SST files of `meta` and `compacted`. Each record must then be served or reported.
fn lose_each_set_of_files(counts: &[usize]) {
    let (intact, records) = compacted_in_steps(counts);
    let is_sst = |file: &_| ["family meta", "family compacted"].iter().any(|it| is_of(it, *file));
    let sst_files: Vec<_> = intact.iter().filter(is_sst).map(|(path, _)| path).collect();
    assert!(sst_files.len() > counts.len(), "{sst_files:?}");
    for chosen in 0..1 << sst_files.len() {
        let is_lost =
            |path| (0..).zip(&sst_files).any(|(at, it)| chosen >> at & 1 == 1 && *it == path);
        let mut files = intact.clone();
        files.retain(|path, bytes| !is_of("MANIFEST", (path, bytes)));
        sst_files.iter().filter(|path| is_lost(**path)).for_each(|path| drop(files.remove(*path)));
        let dir = directory(&files);
        let engine = start(dir.path(), true).unwrap();
        let (compacted, losses) =
            (log(&engine, COMPACTED), engine.salvage_report().unwrap().losses);
        let case = format!("{chosen:b} of {sst_files:?}: {:?}, {losses:?}", compacted.faults());
        assert_eq!(compacted.state().log_start_offset, Offset(0), "{case}");
        assert!(chosen > 0 || compacted.faults().is_empty(), "{case}");
        for record in &records {
            let at = Offset(record.offset);
            let is_reported =
                losses.iter().any(|it| (it.start..it.end.unwrap_or(it.start)).contains(&at));
            let read = compacted.read(at, compacted.state().end_offset, 1);
            assert!(
                read.map_or(is_reported, |read| records_of(&read).contains(record)),
                "{at}, {case}"
            );
        }
    }
}

/// Entry `i` has the term `terms[i]`, and is synced alone. Also returns the watermark file from before them.
fn killed(terms: &[u64]) -> (Files, Vec<u8>) {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let mark = fs::read(dir.path().join("jangbu-watermark")).unwrap();
    terms.iter().for_each(|term| write(&engine, 1, *term, 100));
    (files(dir.path()), mark)
}

fn spoil(files: &mut Files, index: u64) {
    overwrite(files, format!("<log-1-{index:04}>").as_bytes());
}

/// Zeroes the start of `label` in the newest WAL file.
fn overwrite(files: &mut Files, label: &[u8]) {
    let wal = files.iter_mut().rfind(|(path, bytes)| is_of(".log", (path, bytes))).unwrap().1;
    let at = wal.windows(label.len()).position(|bytes| bytes == label).unwrap();
    wal[at..at + 8].fill(0);
}

#[test]
fn only_the_last_write_before_a_power_failure_can_be_torn() {
    let (intact, old_mark) = killed(&[1; 6]);
    for (index, lost_power, is_torn) in [(5, true, true), (4, true, false), (5, false, false)] {
        let mut files = intact.clone();
        files.extend(lost_power.then(|| (PathBuf::from("jangbu-watermark"), old_mark.clone())));
        spoil(&mut files, index);
        let dir = directory(&files);
        assert_eq!(start(dir.path(), false).is_ok(), is_torn, "entry {index}");
        assert_eq!(start(dir.path(), true).unwrap().forgotten().unwrap().is_none(), is_torn);
    }
}

#[test]
fn a_damaged_frame_before_an_intact_one_is_not_torn() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    append(&log(&engine, 1), vec![batch_entry(0, 1, 1, 10)]);
    let cut = PowerCut::keep_wal(dir.path());
    (1..3).for_each(|index| append(&log(&engine, 1), vec![batch_entry(index, 1, 1, 40_000)]));
    let copy = cut.keep_frames(dir.path());
    let file = &payload_files(copy.path())[0];
    fs::write(file, [&[0; 64], &fs::read(file).unwrap()[64..]].concat()).unwrap();
    let problems = Store::open(copy.path()).unwrap().verify(|_, _| ()).unwrap().problems;
    assert!(format!("{problems:?}").contains("a synced frame"), "{problems:?}");
    assert!(matches!(start(copy.path(), false), Err(Error::Lost { .. })));
    let salvaged = start(copy.path(), true).unwrap();
    assert_eq!(salvaged.forgotten().unwrap(), Some(Forgotten::All));
    assert_eq!(entry(&log(&salvaged, 1), 2), entry(&log(&engine, 1), 2));
}

#[test]
fn a_repair_keeps_the_records_behind_damage_in_the_wal_and_names_the_lost_offsets() {
    let mut files = killed(&[1; 6]).0;
    spoil(&mut files, 2);
    let dir = directory(&files);
    repair(dir.path()).unwrap();
    let losses = Store::open(dir.path()).unwrap().salvage_report().unwrap().losses;
    let losses: Vec<_> = losses.iter().map(|it| (it.partition.0, it.start, it.end)).collect();
    assert_eq!(losses, [(1, Offset(2), Some(Offset(3)))]);
    assert!(matches!(start(dir.path(), false), Err(Error::Lost { .. })));
    let log = log(&open(dir.path(), Options { accept_loss: true, ..options() }), 1);
    assert!(log.give_up(&log.faults().entries[0]).unwrap());
    assert!((0..6).all(|index| entry(&log, index).is_some()));
}

#[test]
fn a_frame_reveals_the_lost_end_of_the_wal_if_the_watermark_is_older() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let mark = fs::read(dir.path().join("jangbu-watermark")).unwrap();
    for (id, bytes) in [(2, 40_000), (1, 100), (1, 100), (2, 40_000)] {
        write(&engine, id, 1, bytes);
    }
    let mut files = files(dir.path());
    files.insert("jangbu-watermark".into(), mark);
    let wal = wal_from(&mut files, b"<log-1-0001>").next().unwrap();
    wal.truncate(wal.windows(12).position(|bytes| bytes == b"<log-1-0001>").unwrap());
    let dir = directory(&files);
    repair(dir.path()).unwrap();
    let losses = Store::open(dir.path()).unwrap().salvage_report().unwrap().losses;
    assert!(losses.iter().any(|it| it.partition.0 == 1 && it.end.is_none()), "{losses:?}");
}

#[test]
fn a_compaction_that_the_wal_has_lost_is_restored_from_the_purged_entries() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let compacted = log(&engine, COMPACTED);
    compacted.set_keyed(true).unwrap();
    for sizes in [&[100; 5][..], &[40_000, 100]] {
        sizes.iter().for_each(|bytes| write(&engine, COMPACTED, 1, *bytes));
        compact(&compacted);
    }
    compacted.purge(compacted.settled().unwrap().upto).unwrap();
    write(&engine, 1, 1, 100);
    let (records, mut files) = (served(&engine, COMPACTED), files(dir.path()));
    // The last copy of a record is the compacted one.
    let wal = wal_from(&mut files, b"<log-3-0004>").next().unwrap();
    let at = wal.windows(12).rposition(|bytes| bytes == b"<log-3-0004>").unwrap();
    wal[at..at + 8].fill(0);
    let dir = directory(&files);
    repair(dir.path()).unwrap();
    let engine = open(dir.path(), Options { accept_loss: true, ..options() });
    let compacted = log(&engine, COMPACTED);
    assert!(compacted.faults().is_empty(), "{:?}", compacted.faults());
    compacted.set_keyed(true).unwrap();
    while !compacted.build_key_index(compacted.state().end_offset, 1 << 20).unwrap() {}
    compact(&compacted);
    assert!(served(&engine, COMPACTED) == records);
    engine.close().unwrap();
    assert_eq!(Store::open(dir.path()).unwrap().verify(|_, _| ()).unwrap().problems, []);
}

#[test]
fn a_bucket_that_only_the_wal_knows_survives_the_loss_of_its_first_record() {
    // Entries behind the damage in its block, in later blocks, and in a payload file.
    for sizes in [[100; 7], [7000; 7], [100, 100, 40_000, 100, 40_000, 100, 100]] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), options());
        sizes.iter().for_each(|bytes| write(&engine, 1, 1, *bytes));
        let readable = |of: &Engine| Vec::from_iter((0..7).filter_map(|at| entry(&log(of, 1), at)));
        let mut files = files(dir.path());
        assert!(!files.iter().any(|file| is_of("family bucket", file)));
        files.retain(|path, bytes| !is_of("MANIFEST", (path, bytes)));
        spoil(&mut files, 0);
        // Without its header, the first frame has no second copy of its rows.
        let payloads = files.iter_mut().filter(|(path, _)| path.starts_with("payloads"));
        payloads.for_each(|(_, bytes)| bytes[..8].fill(0));
        let (salvaged, repaired) = (directory(&files), directory(&files));
        repair(repaired.path()).unwrap();
        let accepted = open(repaired.path(), Options { accept_loss: true, ..options() });
        for found in [start(salvaged.path(), true).unwrap(), accepted] {
            assert_eq!(indexes(&readable(&found)), [1, 2, 3, 4, 5, 6], "{sizes:?}");
            assert!(readable(&found) == readable(&engine)[1..], "{sizes:?}");
        }
    }
}

/// The files of a killed engine, less the MANIFEST, with a gap in the WAL behind the file that has `label`.
fn with_gap_after(label: &[u8], engine: Engine, dir: &Path) -> Files {
    // The buckets of another retention class are flushed as they fill.
    let busy = engine.log(PartitionId(2), RetentionClass::from_retention_ms(60_000)).unwrap();
    let segments = || files(dir).iter().filter(|file| is_of(".log", *file)).count();
    for index in (0..).take_while(|index| index % 10 > 0 || segments() < 4) {
        append(&busy, vec![batch_entry(index, 1, 1, 7000)]);
    }
    let mut files = stable_files(&engine, dir);
    files.retain(|path, bytes| !is_of("MANIFEST", (path, bytes)));
    wal_from(&mut files, label).nth(2).unwrap()[..64].fill(0xa5);
    files
}

/// The WAL files, starting with the first that has `label`.
fn wal_from<'a>(files: &'a mut Files, label: &[u8]) -> impl Iterator<Item = &'a mut Vec<u8>> {
    let wal = files.iter_mut().filter(|(path, bytes)| is_of(".log", (path, bytes)));
    wal.map(|(_, bytes)| bytes)
        .skip_while(move |bytes| !bytes.windows(label.len()).any(|at| at == label))
}

/// Inverts the checksum of each fragment of a WAL file whose contents `is_chosen` accepts.
fn break_checksums(wal: &mut [u8], is_chosen: impl Fn(&[u8]) -> bool) {
    const HEADER_BYTES: usize = 11;
    for mut block in wal.chunks_mut(32 << 10) {
        while block.len() >= HEADER_BYTES {
            let bytes = HEADER_BYTES + usize::from(u16::from_le_bytes([block[4], block[5]]));
            let Some(fragment) = block.split_off_mut(..bytes) else { break };
            if bytes > HEADER_BYTES && is_chosen(fragment) {
                fragment[..4].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
    }
}

#[test]
fn unflushed_entries_before_a_gap_in_the_wal_survive_the_loss_of_the_manifest() {
    const LAST: &[u8] = b"<log-1-0004>";
    for flushed in [0, 2] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), small());
        (0..flushed).for_each(|_| write(&engine, 1, 1, 100));
        engine.flush().unwrap();
        (flushed..5).for_each(|_| write(&engine, 1, 1, 100));
        let readable = |of: &Engine| Vec::from_iter((0..5).filter_map(|at| entry(&log(of, 1), at)));
        let written = readable(&engine);
        let files = with_gap_after(LAST, engine, dir.path());
        for damaged in ["no record", "their records", "all records of their file"] {
            let mut files = files.clone();
            break_checksums(wal_from(&mut files, LAST).next().unwrap(), |fragment| match damaged {
                "no record" => false,
                "their records" => fragment.windows(7).any(|at| at == b"<log-1-"),
                _ => true,
            });
            let (copy, case) = (directory(&files), format!("{flushed} flushed, {damaged} damaged"));
            let found = readable(&start(copy.path(), true).expect(&case));
            assert_eq!(indexes(&found), [0, 1, 2, 3, 4], "{case}");
            assert!(found == written, "{case}");
        }
    }
}

#[test]
fn intact_entries_of_a_damaged_record_survive_the_loss_of_the_manifest() {
    for starts_new_file in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), options());
        log(&engine, 1);
        if starts_new_file {
            engine.flush().unwrap();
        }
        append(&log(&engine, 1), (0..3).map(|index| batch_entry(index, 1, 1, 500)).collect());
        let mut files = files(dir.path());
        files.retain(|path, bytes| !is_of("MANIFEST", (path, bytes)));
        overwrite(&mut files, &[1; 400]);
        let copy = directory(&files);
        let salvaged = start(copy.path(), true).unwrap();
        let readable = (0..3).filter(|index| entry(&log(&salvaged, 1), *index).is_some());
        assert_eq!(Vec::from_iter(readable), [0, 2], "{starts_new_file}");
    }
}

#[test]
fn entries_that_are_not_proven_can_be_donated_after_their_log_is_emptied() {
    let mut files = killed(&[1, 1, 2, 3, 3]).0;
    spoil(&mut files, 2);
    files.insert("store/lost/of-an-operator".into(), Vec::new());
    let (dir, id) = (directory(&files), PartitionId(1));
    let engine = start(dir.path(), true).unwrap();
    assert_eq!(engine.rebuilt(id).unwrap().unwrap().unproven_from, Some(Index(2)));
    write(&engine, 1, 3, 40_000);
    let kept = [3, 4, 5].map(|index| entry(&log(&engine, 1), index).unwrap());
    assert_eq!(engine.quarantine_log(&log(&engine, 1)).unwrap().state().last, None);
    drop_dead(&engine);
    let donated = |term| engine.quarantined_entries(id, Index(3), Index(9), Term(term), 1 << 20);
    assert_eq!((donated(3), donated(2)), (kept.to_vec(), Vec::new()));
    engine.release_quarantine().unwrap();
    assert_eq!(fs::read_dir(dir.path().join("store/lost")).unwrap().count(), 1);
}

#[test]
fn a_manifest_record_with_the_type_of_a_wal_record_is_corrected() {
    let mut files = killed(&[1; 2]).0;
    let manifest =
        files.iter_mut().find(|(path, bytes)| is_of("MANIFEST", (path, bytes))).unwrap().1;
    let second = 7 + usize::from(u16::from_le_bytes([manifest[4], manifest[5]]));
    manifest[second + 6] ^= 4;
    let dir = directory(&files);
    assert!(matches!(start(dir.path(), false), Err(Error::Damaged { .. })));
    let engine = start(dir.path(), true).unwrap();
    assert_eq!((served(&engine, 1).len(), engine.forgotten().unwrap()), (2, None));
}

#[test]
fn a_lock_and_a_newer_format_are_not_damage() {
    let dir = directory(&killed(&[1]).0);
    let running = start(dir.path(), true).unwrap();
    assert!(matches!(start(dir.path(), true), Err(Error::Locked { .. })));
    drop(running);
    fs::write(dir.path().join("jangbu-format"), "jangbu storage format 7\n").unwrap();
    let before = files(dir.path());
    assert!(matches!(start(dir.path(), true), Err(Error::UnknownFormat { .. })));
    assert!(files(dir.path()) == before);
}

#[test]
fn an_engine_stays_in_its_directory_when_a_symbolic_link_is_switched() {
    let home = tempfile::tempdir().unwrap();
    let [first, second, link] = ["first", "second", "link"].map(|name| home.path().join(name));
    for dir in [&first, &second] {
        start(dir, false).unwrap().close().unwrap();
    }
    std::os::unix::fs::symlink(&first, &link).unwrap();
    let engine = start(&link, false).unwrap();
    fs::remove_file(&link).unwrap();
    std::os::unix::fs::symlink(&second, &link).unwrap();
    write(&engine, 1, 1, 60_000);
    engine.close().unwrap();
    assert_eq!(served(&start(&first, false).unwrap(), 1).len(), 1);
}

#[test]
fn an_engine_that_stops_for_damage_is_checked_at_its_next_start() {
    let (dir, (sender, failed)) = (tempfile::tempdir().unwrap(), mpsc::channel());
    let on_failure = Arc::new(move |_: &Error| sender.send(()).unwrap());
    let engine = Engine::open_salvaging(dir.path(), options(), on_failure, true).unwrap();
    engine.request_salvage("a test");
    failed.recv().unwrap();
    assert!(engine.close().is_err() && awaits_salvage(dir.path()));
    assert_eq!(start(dir.path(), true).unwrap().forgotten().unwrap(), None);
    assert!(!awaits_salvage(dir.path()));
}

/// A closed store whose log `id` ends at offset `id`.
fn with_logs(count: u32) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let engine = start(dir.path(), true).unwrap();
    (1..=count).for_each(|id| append_lazily(&log(&engine, id), vec![batch_entry(0, 1, id, 100)]));
    engine.close().unwrap();
    dir
}

fn opened_count(engine: &Engine) -> usize {
    engine.partitions().into_iter().filter(|id| !engine.is_unopened(*id)).count()
}

#[test]
fn a_start_opens_as_many_logs_however_many_there_are_and_each_is_found_as_it_was() {
    for count in [150, 600] {
        let dir = with_logs(count);
        let engine = start(dir.path(), true).unwrap();
        assert_eq!(opened_count(&engine), 128);
        (1..=count).for_each(|id| assert_eq!(log(&engine, id).state().end_offset.0, i64::from(id)));
    }
}

/// Starts on a store whose log 130 does not open, and returns the start after that log has stopped the engine.
fn restarted_for_last_log(dir: &Path) -> Engine {
    let (sender, failed) = mpsc::channel();
    let on_failure = Arc::new(move |_: &Error| sender.send(()).unwrap());
    let engine = Engine::open_salvaging(dir, options(), on_failure, true).unwrap();
    assert!(!awaits_salvage(dir) && opened_count(&engine) == 128);
    let used = engine.existing_log(PartitionId(130), 0);
    assert!(matches!(used, Err(Error::Corrupt { .. })), "{used:?}");
    failed.recv().unwrap();
    assert!(engine.close().is_err() && awaits_salvage(dir));
    start(dir, true).unwrap()
}

#[test]
fn a_damaged_checkpoint_of_a_log_that_a_start_does_not_open_is_salvaged_at_its_first_use() {
    let dir = with_logs(131);
    let engine = start(dir.path(), true).unwrap();
    for id in [129, 130, 131] {
        // Each fills a block. Searches for other rows read the outer two.
        let checkpoint = format!("<{id}>").repeat(2000).into();
        durable(|done| log(&engine, id).save_checkpoint(checkpoint, Some(done))).unwrap();
    }
    engine.flush().unwrap();
    engine.close().unwrap();
    let mut files = files(dir.path());
    for (_, bytes) in files.iter_mut().filter(|(path, _)| path.extension() == Some("sst".as_ref()))
    {
        if let Some(at) = bytes.windows(10).position(|found| found == b"<130><130>") {
            bytes[at] ^= 4;
        }
    }
    let damaged = directory(&files);
    let engine = restarted_for_last_log(damaged.path());
    assert_eq!(opened_count(&engine), 131);
    assert!(entry(&log(&engine, 130), 0).is_some() && !awaits_salvage(damaged.path()));
}

#[test]
fn a_log_that_no_salvage_can_open_does_not_stop_the_engine_again() {
    let dir = with_logs(130);
    // This moves the journal's rows to SST files.
    open(dir.path(), options()).close().unwrap();
    let (store, mut raw) = (dir.path().join("store"), rocksdb::Options::default());
    raw.set_track_and_verify_wals_in_manifest(true);
    raw.set_disable_auto_compactions(true);
    let names = rocksdb::DB::list_cf(&raw, &store).unwrap().into_iter();
    let db = rocksdb::DB::open_cf_with_opts(&raw, &store, names.map(|name| (name, raw.clone())));
    let (db, log_start_key) = (db.unwrap(), [b's', 0, 0, 0, 130]);
    db.put_cf(db.cf_handle("meta").unwrap(), log_start_key, [0xff]).unwrap();
    db.flush_cf(db.cf_handle("meta").unwrap()).unwrap();
    drop(db);
    let engine = restarted_for_last_log(dir.path());
    assert!(engine.existing_log(PartitionId(130), 0).is_err());
    assert!(entry(&log(&engine, 129), 0).is_some() && !awaits_salvage(dir.path()));
}

#[test]
fn node_values_are_listed_by_their_prefix() {
    let dir = tempfile::tempdir().unwrap();
    let engine = start(dir.path(), true).unwrap();
    ["a", "b.1", "b.22", "b/"].iter().for_each(|key| engine.set_node_value(key, b"v").unwrap());
    let expected = ["1", "22"].map(|rest| (rest.to_owned(), b"v".to_vec()));
    assert_eq!(engine.node_values("b.").unwrap(), expected);
}

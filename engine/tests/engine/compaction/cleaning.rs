//! Single cases of compaction and key lookups. The model and the property tests are in `compaction.rs`.

use super::*;

/// Sends `to` what is compacted of `from`, in small pieces.
fn send(from: &PartitionLog, to: &PartitionLog) -> Settled {
    let compacted = from.settled().unwrap();
    let (mut at, mut begin) = (Offset(0), true);
    loop {
        let pieces = from.settled_batches(at, compacted.next_offset, 1000).unwrap();
        let complete = pieces.is_empty().then_some(compacted.next_offset);
        at = pieces.last().map_or(at, jangbu_engine::Entry::next_offset);
        let batches = pieces.into_iter().map(|batch| batch.payload).collect();
        crate::fixture::durable(|done| to.stage(begin, batches, complete, done)).unwrap();
        begin = false;
        if complete.is_some() {
            return compacted;
        }
    }
}

#[test]
fn a_replica_that_is_sent_an_empty_compacted_part_keeps_the_log_start() {
    let case = Case::new(small());
    let boundary =
        jangbu_engine::LogId { term: jangbu_engine::Term(1), index: jangbu_engine::Index(9) };
    crate::fixture::durable(|done| case.log().stage(true, Vec::new(), Some(Offset(34)), done))
        .unwrap();
    crate::fixture::durable(|done| case.log().reset(boundary, Offset(34), done)).unwrap();
    let record = batch(&[(vec![3], Some(vec![0]))], 5, Compression::None);
    append(&case.log(), vec![entry(10, 1, record)]);
    let assert_starts_at_0 = |log: PartitionLog| {
        assert_eq!(log.state().log_start_offset, Offset(0));
        let read = records_of(&read_all(&log, 0, 1 << 20));
        assert_eq!(read.iter().map(|record| record.offset).collect::<Vec<_>>(), [34]);
    };
    assert_starts_at_0(case.log());
    case.engine.close().unwrap();
    assert_starts_at_0(log(&open(case.dir.path(), small()), 1));
}

#[test]
fn another_replica_goes_on_with_what_it_is_given() {
    let mut leader = Case::new(small());
    leader.ready();
    for round in 0..20_u8 {
        let records: Vec<Keyed> = (0..30).map(|key| (vec![key], Some(vec![round; 300]))).collect();
        leader.append(&[records], usize::from(round % 5), false);
    }
    while !leader.clean(leader.model.end(), 1, false) {}
    leader.append(&[vec![(vec![7], None), (vec![99], Some(vec![1]))]], 0, false);
    let follower = Case::new(small());
    follower.log().set_keyed(true).unwrap();
    append(
        &follower.log(),
        vec![entry(0, 1, batch(&[(vec![3], Some(vec![0]))], 5, Compression::None))],
    );
    let compacted = send(&leader.log(), &follower.log());
    assert_eq!(
        follower.log().state().end_offset,
        Offset(1),
        "what it has stays until it begins anew"
    );
    let follower_dir = follower.dir;
    follower.engine.close().unwrap();
    let engine = open(follower_dir.path(), small());
    let other = log(&engine, 1);
    assert_eq!(other.staged(), Some(compacted.next_offset));
    crate::fixture::durable(|done| other.reset(compacted.upto, compacted.next_offset, done))
        .unwrap();
    while !other.build_key_index(compacted.next_offset, 500).unwrap() {}
    let behind = leader
        .log()
        .entries(
            jangbu_engine::Index(compacted.upto.index.0 + 1),
            jangbu_engine::Index(u64::MAX),
            usize::MAX,
            jangbu_engine::PayloadPart::Full,
        )
        .unwrap();
    let behind = behind.into_iter().map(|e| entry(e.index.0, e.term.0, e.payload)).collect();
    append(&other, behind);
    let end = leader.model.end();
    assert_eq!(
        records_of(&read_all(&other, 0, 1 << 20)),
        records_of(&read_all(&leader.log(), 0, 1 << 20))
    );
    let rules = CleanRules { until: Offset(end), ..leader.rules(end, false) };
    while !other.clean(&rules).unwrap().is_finished {}
    let later = CleanRules { now_ms: rules.now_ms + 2 * RETENTION_MS, ..rules };
    while !other.clean(&later).unwrap().is_finished {}
    assert_eq!(other.get(&[7], Offset(end)).unwrap(), None);
    assert!(other.get(&[8], Offset(end)).unwrap().is_some());
    assert_eq!(
        records_of(&read_all(&other, 0, 1 << 20)).len(),
        30,
        "29 keys and another, no tombstone"
    );
    engine.close().unwrap();
    drop(other);
    let problems = Store::open(follower_dir.path()).unwrap().verify(|_, _| ()).unwrap().problems;
    assert_eq!(problems, []);
}

#[test]
fn records_behind_what_another_replica_has_sent_expire_in_their_time() {
    let mut leader = Case::new(small());
    leader.ready();
    leader.append(&[vec![(vec![1], Some(vec![1]))]], 0, false);
    while !leader.clean(1, 1, false) {}
    let mut follower = Case::new(small());
    follower.log().set_keyed(true).unwrap();
    let compacted = send(&leader.log(), &follower.log());
    crate::fixture::durable(|done| {
        follower.log().reset(compacted.upto, compacted.next_offset, done)
    })
    .unwrap();
    while !follower.log().build_key_index(Offset(1), 500).unwrap() {}
    let next = compacted.upto.index.0 + 1;
    for (index, timestamp) in (next..).zip([2_000_000, 3_000_000]) {
        let payload = batch(&[(vec![2], Some(vec![2]))], timestamp, Compression::None);
        append(&follower.log(), vec![entry(index, 1, payload)]);
    }
    // One of them is in the compacted part, and says how old everything before the other one is.
    while !follower.log().clean(&leader.rules(2, true)).unwrap().is_finished {}
    follower.reopen();
    let expired = |before| follower.log().start_by_time(before, Offset(3)).unwrap();
    assert_eq!(expired(3_000_001), Some(Offset(3)), "all of them");
    assert_eq!(expired(3_000_000), Some(Offset(2)));
    assert_eq!(expired(1_000_000), None);
}

#[test]
fn a_tombstone_that_goes_takes_every_row_of_its_key_with_it() {
    const KEYS: u8 = 60;
    let mut case = Case::new(small());
    case.ready();
    let all = |value: Option<Vec<u8>>| (0..KEYS).map(|key| (vec![key], value.clone())).collect();
    let rounds: Vec<Vec<Keyed>> = (0..100).map(|round| all(Some(vec![round]))).collect();
    case.append(&rounds, 0, false);
    // One key has more rows than are deleted one by one.
    let often: Vec<Keyed> = (0..=255).map(|value| (vec![0], Some(vec![value]))).collect();
    case.append(&[often, all(None)], 0, false);
    while !case.clean(case.model.end(), 1, false) {}
    case.check();
    case.model.now_ms += 2 * RETENTION_MS;
    let mut steps = 1;
    while !case.clean(case.model.end(), 1, false) {
        steps += 1;
        case.check();
    }
    assert!(steps > 1, "they are too many for one step");
    assert_eq!(read_all(&case.log(), 0, usize::MAX), []);
    let end = Offset(case.model.end());
    assert!((0..KEYS).all(|key| case.log().get(&[key], end).unwrap().is_none()));
    case.reopen();
    assert_eq!(
        case.log().keys_with_prefix(b"", None, end, 10, usize::MAX).unwrap(),
        KeyPage::default()
    );
}

#[test]
fn a_batch_that_was_kept_stays_while_less_is_known_to_be_committed() {
    let mut case = Case::new(small());
    case.ready();
    case.append(&[vec![(vec![1], Some(vec![1]))], vec![(vec![1], None)]], 0, false);
    let clean = |case: &Case, until, kept| {
        let rules = CleanRules { kept: [Offset(kept)].into(), ..case.rules(until, false) };
        while !case.log().clean(&rules).unwrap().is_finished {}
    };
    clean(&case, 2, 1);
    case.model.now_ms += 2 * RETENTION_MS;
    clean(&case, 2, 1);
    let ends = |case: &Case| -> Vec<i64> {
        read_all(&case.log(), 0, usize::MAX).iter().map(|batch| batch.next_offset().0).collect()
    };
    assert_eq!(ends(&case), [2], "without its tombstone");
    case.reopen();
    clean(&case, 1, 0);
    assert_eq!(ends(&case), [2], "readers come to the end");
}

#[test]
fn who_wants_the_newest_record_finds_it_although_cleaning_has_passed_by() {
    let mut case = Case::new(small());
    case.ready();
    case.append(&[vec![(vec![1], Some(vec![1]))]], 0, false);
    let committed = Offset(case.model.end());
    case.append(&[vec![(vec![1], Some(vec![2]))], vec![(vec![2], None)]], 0, false);
    while !case.clean(2, 1, false) {}
    let (log, found) = (case.log(), |value| Some(Some(vec![value])));
    let get = |below| log.get(&[1], below).unwrap().map(|found| found.value.map(|v| v.to_vec()));
    assert_eq!(get(committed), None, "it is gone");
    assert_eq!(log.cleaned_until(), Offset(2));
    assert_eq!(get(committed.max(log.cleaned_until())), found(2));
}

#[test]
fn keys_of_the_past_are_looked_for_page_by_page_among_many_newer_ones() {
    let mut case = Case::new(small());
    case.ready();
    case.append(&[vec![(b"old".to_vec(), None)]], 0, false);
    let long = |number: u16| [vec![b'l'; 1100], number.to_be_bytes().to_vec()].concat();
    let keys = (0_u16..5000).flat_map(|number| [format!("n{number}").into_bytes(), long(number)]);
    case.append(&[keys.map(|key| (key, None)).collect()], 0, false);
    let (found, pages) = case.list(Offset(1));
    assert_eq!(found, [&b"old"[..]]);
    assert_eq!(pages, 3, "a page ends after so many rows");
}

#[test]
fn keys_whose_records_are_gone_are_passed_by() {
    let mut case = Case::new(small());
    case.ready();
    let long = |number: u16| [vec![b'l'; 1100], number.to_be_bytes().to_vec()].concat();
    let all: Vec<Keyed> = (0..5000).map(|number| (long(number), Some(vec![1]))).collect();
    case.append(&[all.clone(), all], 0, false);
    while !case.clean(case.model.end(), 1, false) {}
    let past = case.log().keys_with_prefix(b"", None, Offset(4999), 10, usize::MAX).unwrap();
    assert_eq!(past.records, [], "newer ones have taken their place");
    case.apply(Step::LogStart(1.0));
    case.append(&[vec![(b"new".to_vec(), None)]], 0, false);
    let (found, _) = case.list(Offset(case.model.end()));
    assert_eq!(found, [&b"new"[..]]);
}

#[test]
fn a_deleted_log_leaves_nothing_behind() {
    let mut case = Case::new(small());
    case.ready();
    case.append(&[vec![(vec![1], Some(vec![1])), (vec![1], Some(vec![2]))]], 0, false);
    case.clean(2, 5, false);
    case.engine.delete(case.log().id()).unwrap();
    let again = case.engine.log(case.log().id(), RetentionClass::from_retention_ms(-1)).unwrap();
    assert_eq!(again.key_index(), KeyIndex::Off);
    again.set_keyed(true).unwrap();
    assert_eq!(again.get(&[1], Offset(1)).unwrap(), None);
}

#[test]
fn what_went_before_it_was_cleaned_is_not_dirty_for_ever() {
    let mut case = Case::new(small());
    case.ready();
    let batches: Vec<_> = (0..20).map(|key| vec![(vec![key], Some(vec![key; 100]))]).collect();
    case.append(&batches, 0, false);
    while !case.clean(5, 1, false) {}
    case.apply(Step::LogStart(0.5));
    let upto =
        jangbu_engine::LogId { term: jangbu_engine::Term(1), index: jangbu_engine::Index(8) };
    case.log().purge(upto).unwrap();
    while !case.clean(20, 1, false) {}
    assert_eq!(case.log().cleanliness(Offset(20)).unwrap().dirty_bytes, 0);
}

#[test]
fn a_log_that_is_truncated_to_what_is_compacted_knows_where_that_ends() {
    let mut case = Case::new(small());
    case.ready();
    let batches = |keys: std::ops::Range<u8>| -> Vec<_> {
        keys.map(|key| vec![(vec![key], Some(vec![key; 1000]))]).collect()
    };
    case.append(&batches(0..20), 0, false);
    while !case.clean(20, 1, false) {}
    case.append(&batches(20..21), 0, false);
    case.reopen();
    case.truncate(0.0);
    case.append(&batches(20..22), 0, false);
    let dirty = case.log().cleanliness(Offset(22)).unwrap().dirty_bytes;
    assert!(dirty > 2000, "{dirty} bytes");
}

#[test]
fn batches_of_which_nothing_stays_are_not_read() {
    let mut case = Case::new(small());
    case.ready();
    let all = |round| (0..10).map(|key| (vec![key], Some(vec![round; 10_000]))).collect();
    let rounds: Vec<Vec<Keyed>> = (0..50).map(all).collect();
    case.append(&rounds, 0, false);
    let kept = [Offset(259)].into();
    let rules = CleanRules { bytes_max: 1 << 20, kept, ..case.rules(case.model.end(), false) };
    let (mut read, mut removed) = (0, 0);
    loop {
        let step = case.log().clean(&rules).unwrap();
        read += step.index_bytes + step.read_bytes;
        removed += step.removed;
        if step.is_finished {
            break;
        }
    }
    case.model.cleaned = case.model.end();
    case.check();
    assert_eq!(removed, 490);
    let ends: Vec<_> =
        read_all(&case.log(), 0, 1 << 20).iter().map(|b| b.next_offset().0).collect();
    assert_eq!(ends, [260, 500], "a batch that is kept, without records, and the last one");
    assert!(read < 500_000, "{read} of 5 million bytes were read");
    assert_eq!(case.log().cleanliness(Offset(500)).unwrap().dirty_bytes, 0);
    case.reopen();
}

#[test]
fn a_few_records_are_cleaned_without_going_through_the_rows_of_all_keys() {
    let mut case = Case::new(small());
    case.ready();
    let record = |key: u16| (key.to_be_bytes().to_vec(), Some(vec![1]));
    case.append(&[(0..2000).map(record).collect()], 0, false);
    while !case.clean(2000, 1, false) {}
    case.append(&[[0, 1999, 1000, 1999].map(record).into()], 0, false);
    let step = case.log().clean(&CleanRules { bytes_max: 1 << 20, ..case.rules(2004, false) });
    assert!(step.unwrap().index_bytes < 2000, "less than a byte for each key");
    while !case.clean(2004, 1, false) {}
    case.check();
    assert_eq!(records_of(&read_all(&case.log(), 0, usize::MAX)).len(), 2000);
}

#[test]
fn records_below_a_log_start_in_the_middle_of_their_batch_go() {
    let mut case = Case::new(small());
    case.ready();
    case.append(&[(0..4).map(|key| (vec![key], Some(vec![key]))).collect()], 0, false);
    case.log().set_log_start(Offset(2)).unwrap();
    while !case.clean(4, 1, false) {}
    let left = records_of(&read_all(&case.log(), 2, usize::MAX));
    assert_eq!(left.iter().map(|record| record.offset).collect::<Vec<_>>(), [2, 3]);
    case.reopen();
}

#[test]
fn cleaning_goes_on_behind_what_was_purged_and_an_entry_without_records() {
    let mut case = Case::new(small());
    case.ready();
    let batches: Vec<_> = (0..5).map(|key| vec![(vec![key], Some(vec![key]))]).collect();
    case.append(&batches, 0, false);
    while !case.clean(2, 1, false) {}
    case.apply(Step::Blank);
    let same: Vec<_> = (0..20).map(|round| vec![(vec![9], Some(vec![round; 1000]))]).collect();
    case.append(&same, 0, false);
    case.log().set_log_start(Offset(5)).unwrap();
    case.model.log_start = 5;
    let upto =
        jangbu_engine::LogId { term: jangbu_engine::Term(1), index: jangbu_engine::Index(4) };
    case.log().purge(upto).unwrap();
    while !case.clean(25, 1, false) {}
    assert_eq!(case.log().settled().unwrap().next_offset, Offset(25));
    case.check();
}

fn put(key: u8) -> Vec<Keyed> {
    vec![(vec![key], Some(vec![1]))]
}

/// The base offset and record count of each batch that a consumer gets from `from` on.
fn served(case: &Case, from: i64, bytes: usize) -> Vec<(i64, i32)> {
    let count = |batch: &jangbu_engine::Entry| {
        (batch.base_offset.0, Header::parse_stored(&batch.payload).unwrap().record_count)
    };
    consume(&case.log(), from, bytes).iter().map(count).collect()
}

/// Cleans everything as the server does, keeping every batch as if each had its own producer.
fn clean_keeping_all(case: &mut Case, keeps_last_record: bool) -> Option<i64> {
    case.model.now_ms += 2 * RETENTION_MS;
    let (log, end) = (case.log(), case.log().state().end_offset.0);
    let rules = CleanRules { kept: (0..end).map(Offset).collect(), ..case.rules(end, false) };
    let step = || match keeps_last_record {
        true => log.clean_keeping_last_record(&rules),
        false => log.clean(&rules),
    };
    std::iter::repeat_with(|| step().unwrap()).find(|step| step.is_finished)?.held_horizon_ms
}

#[test]
fn empty_batches_are_not_served_unless_one_is_needed_to_reach_the_end() {
    let mut case = Case::new(small());
    case.ready();
    let mut batches = vec![put(1); 300];
    batches[100] = put(2);
    batches.push(vec![(vec![1], None)]);
    case.append(&batches, 0, false);
    // Earlier releases removed a tombstone at the end.
    clean_keeping_all(&mut case, false);
    clean_keeping_all(&mut case, false);
    assert_eq!(read_all(&case.log(), 0, usize::MAX).len(), 301);
    assert_eq!(served(&case, 0, 1), [(100, 1), (300, 0)]);
    for bytes in [200, usize::MAX] {
        let extended = consume(&case.log(), 0, bytes);
        assert_eq!((extended.len(), records_of(&extended).len()), (1, 1));
        assert_eq!(Header::parse_stored(&extended[0].payload).unwrap().last_offset_delta, 200);
        assert_eq!(served(&case, 299, bytes), [(300, 0)]);
    }
    let below = case.log().read_records(Offset(0), Offset(50), 1).unwrap();
    assert_eq!(below.iter().map(|batch| batch.base_offset.0).collect::<Vec<_>>(), [49]);
    case.append(&[put(3)], 0, false);
    for bytes in [1, 200, usize::MAX] {
        assert_eq!(served(&case, 0, bytes), [(100, 1), (301, 1)]);
    }
}

#[test]
fn a_tombstone_stays_while_it_is_the_last_record_and_others_expire() {
    let mut case = Case::new(small());
    case.ready();
    case.append(&[put(1), put(2), vec![(vec![1], None), (vec![2], None)]], 1, false);
    let offsets = |case: &Case| -> Vec<i64> {
        records_of(&read_all(&case.log(), 0, usize::MAX)).iter().map(|r| r.offset).collect()
    };
    // Compacted and dated by an earlier release.
    clean_keeping_all(&mut case, false);
    assert_eq!(offsets(&case), [2, 3]);
    clean_keeping_all(&mut case, true);
    case.reopen();
    let held_ms = clean_keeping_all(&mut case, true);
    assert_eq!(offsets(&case), [3]);
    case.append(&[put(3)], 0, false);
    let horizon_ms = case.log().cleanliness(Offset(4)).unwrap().next_horizon_ms;
    assert!(horizon_ms < case.model.now_ms, "a pass is due");
    assert_eq!(held_ms, Some(horizon_ms));
    assert_eq!(clean_keeping_all(&mut case, true), None);
    assert_eq!(offsets(&case), [4]);
    case.reopen();
}

#[test]
fn a_record_without_a_key_stays_while_it_is_the_last() {
    let mut case = Case::new(small());
    case.ready();
    append(&case.log(), vec![entry(0, 1, crate::keyed::keyless(2))]);
    clean_keeping_all(&mut case, true);
    clean_keeping_all(&mut case, true);
    case.reopen();
    assert_eq!(served(&case, 0, 1), [(0, 1)]);
    append(&case.log(), vec![entry(1, 1, batch(&put(1), 5, Compression::None))]);
    clean_keeping_all(&mut case, true);
    case.reopen();
    assert_eq!(served(&case, 0, 1), [(2, 1)]);
}

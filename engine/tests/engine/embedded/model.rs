//! Random batches with conditions, many in flight, between trims, flushes, restarts and compaction, agree with a list of records.
//!
//! `JANGBU_DAMAGE_SEEDS=N` runs more seeds.

use std::collections::BTreeMap;
use std::ops::Range;

use jangbu_engine::embedded::{
    Commit, Condition, Conflict, Error, Log, LogOptions, NewRecord, Record, Store,
};
use proptest::prelude::{Rng, RngExt};

use super::{assert_verifies, small_store};
use crate::damage::{rng, seeds};

const NAMES: [&str; 3] = ["plain", "mixed", "compacted"];
const KEYS: u8 = 6;

/// An offset, a key, and a value unless it is a tombstone.
type Row = (u64, Option<Vec<u8>>, Option<Vec<u8>>);
type Outcome = Result<Vec<Range<u64>>, Error>;

#[derive(Default)]
struct Model {
    start: u64,
    rows: Vec<Row>,
}

impl Model {
    fn end(&self) -> u64 {
        self.rows.len() as u64
    }

    fn held(&self) -> impl DoubleEndedIterator<Item = &Row> {
        self.rows.iter().filter(|row| row.0 >= self.start)
    }

    fn history(&self, key: &[u8]) -> Vec<Row> {
        self.held().rev().filter(|row| row.1.as_deref() == Some(key)).cloned().collect()
    }

    fn get(&self, key: &[u8]) -> Option<Row> {
        self.held()
            .rfind(|row| row.1.as_deref() == Some(key))
            .filter(|row| row.2.is_some())
            .cloned()
    }
}

fn row(record: Result<Record, Error>) -> Row {
    let record = record.unwrap();
    let value = (!record.is_tombstone()).then(|| record.value().to_vec());
    (record.offset(), record.key().map(<[u8]>::to_vec), value)
}

fn key(rng: &mut impl Rng) -> Vec<u8> {
    vec![b'k', rng.random_range(0..KEYS)]
}

/// A condition that mostly holds, and its conflict if it does not.
fn condition(name: &str, model: &Model, rng: &mut impl Rng) -> (Condition, Option<Conflict>) {
    let (log, is_guess) = (name.to_owned(), rng.random_bool(0.25));
    if rng.random_bool(0.3) {
        let actual = model.end();
        let expected =
            if is_guess { (actual + 1).saturating_sub(rng.random_range(0..4)) } else { actual };
        return (
            Condition::end(expected),
            (expected != actual).then_some(Conflict::End { log, expected, actual }),
        );
    }
    let key = key(rng);
    let actual = model.get(&key).map(|row| row.0);
    // An earlier version, that of a tombstone, or none.
    let guess = model.history(&key).get(rng.random_range(0..3)).map(|row| row.0);
    let expected = if is_guess { guess.filter(|_| rng.random()) } else { actual };
    let condition = Condition::version(&key, expected);
    (condition, (expected != actual).then_some(Conflict::Version { log, key, expected, actual }))
}

fn new_row(name: &str, offset: u64, rng: &mut impl Rng) -> Row {
    // That log gets its key index when it already has records.
    let has_key = name != "mixed" || (offset > 20 && rng.random());
    // Small values are in the key index.
    let value = format!("{offset:0>0$}", [1, 1, 1, 300, 9000][rng.random_range(0..5)]);
    let is_tombstone = has_key && rng.random_bool(0.25);
    (offset, has_key.then(|| key(rng)), (!is_tombstone).then(|| value.into_bytes()))
}

fn new_record((_, key, value): &Row) -> NewRecord<'_> {
    match (key, value) {
        (Some(key), Some(value)) => NewRecord::keyed(key, value),
        (Some(key), None) => NewRecord::tombstone(key),
        (None, value) => NewRecord::new(value.as_ref().unwrap()),
    }
}

/// Commits a random batch, applies it to the models, and returns what it must result in.
fn commit(
    store: &Store,
    logs: &[Log],
    models: &mut [Model],
    rng: &mut impl Rng,
) -> (Commit, Outcome) {
    let (mut batch, mut conflict, mut offsets) = (store.batch(), None, Vec::new());
    for _ in 0..rng.random_range(0..3) {
        let at = rng.random_range(0..NAMES.len());
        let (condition, found) = condition(NAMES[at], &models[at], rng);
        (batch, conflict) = (batch.require(&logs[at], condition), conflict.or(found));
    }
    for _ in 0..[0, 1, 1, 1, 2, 3][rng.random_range(0..6)] {
        let at = rng.random_range(0..NAMES.len());
        let taken = models[at].end()..models[at].end() + rng.random_range(0..4);
        let rows: Vec<_> = taken.clone().map(|offset| new_row(NAMES[at], offset, rng)).collect();
        batch = batch.append(&logs[at], rows.iter().map(new_record));
        models[at].rows.extend(rows.into_iter().filter(|_| conflict.is_none()));
        offsets.push(taken);
    }
    (batch.commit_async(), conflict.map_or(Ok(offsets), |it| Err(Error::Conflict(it))))
}

fn compare(log: &Log, model: &Model, rng: &mut impl Rng) {
    assert_eq!((log.start(), log.end()), (model.start, model.end()));
    let keys = (0..KEYS).map(|number| vec![b'k', number]);
    let live: BTreeMap<_, _> =
        keys.clone().filter_map(|key| Some((key.clone(), model.get(&key)?))).collect();
    assert!(log.scan("k").map(row).eq(live.values().cloned()));
    for key in keys.clone() {
        assert_eq!(log.get(&key).transpose().map(row).as_ref(), live.get(&key));
    }
    let start = rng.random_range(model.start..=model.end());
    let offsets = start..rng.random_range(start..model.end() + 3);
    let expected: Vec<_> = model.held().filter(|row| offsets.contains(&row.0)).cloned().collect();
    let forwards: Vec<_> = log.range(offsets.clone()).map(row).collect();
    let backwards: Vec<_> = log.range(offsets.clone()).rev().map(row).collect();
    if log.options().get_compacted() {
        for found in [forwards, backwards.into_iter().rev().collect()] {
            assert!(
                found.is_sorted_by(|a, b| a.0 < b.0)
                    && found.iter().all(|row| expected.contains(row))
            );
            assert!(live.values().all(|row| found.contains(row) == offsets.contains(&row.0)));
        }
        return;
    }
    assert!(forwards == expected && backwards.iter().rev().eq(&expected), "{offsets:?}");
    assert_eq!(log.last().transpose().map(row).as_ref(), model.held().next_back());
    keys.for_each(|key| assert!(log.history(&key).map(row).eq(model.history(&key))));
}

#[test]
fn conditions_and_reads_agree_with_a_model() {
    for seed in seeds() {
        let (dir, mut rng) = (tempfile::tempdir().unwrap(), rng(seed));
        let (mut models, mut conflicts) = (NAMES.map(|_| Model::default()), 0);
        for _restart in 0..3 {
            let store = small_store(dir.path());
            let options = |name| {
                LogOptions::new()
                    .compacted(name == "compacted")
                    .tombstone_retention(std::time::Duration::ZERO)
            };
            let logs = NAMES.map(|name| store.log_with(name, options(name)).unwrap());
            for round in 0..20 {
                let count = rng.random_range(1..40);
                let commits: Vec<_> =
                    (0..count).map(|_| commit(&store, &logs, &mut models, &mut rng)).collect();
                for (commit, expected) in commits {
                    conflicts += usize::from(expected.is_err());
                    assert_eq!(commit.wait(), expected, "seed {seed}, round {round}");
                }
                let at = rng.random_range(0..NAMES.len());
                compare(&logs[at], &models[at], &mut rng);
                match rng.random_range(0..8) {
                    0 => store.flush().unwrap(),
                    1 => {
                        models[at].start = models[at]
                            .start
                            .max(models[at].end().saturating_sub(rng.random_range(0..10)));
                        logs[at].trim(models[at].start).unwrap();
                    }
                    _ => {}
                }
            }
        }
        assert!(conflicts > 50, "{conflicts} conflicts prove little");
        assert_verifies(dir.path());
    }
}

//! Copies of a random history, with different offsets and cleaned to different degrees.

use std::ops::Range;

use futures_util::FutureExt;
use jangbu_client::{Received, Record};
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, proptest};
use proptest::test_runner::RngSeed;

use super::{Log, Rules, Table, Verdict, compare};

/// Record `n` of the history has the offset `n * stride`.
#[derive(Clone)]
struct Memory {
    records: Vec<Received>,
    end: i64,
    at: usize,
}

impl Log for Memory {
    fn offsets(&self) -> Range<i64> {
        0..self.end
    }

    fn rewind(&mut self) {
        self.at = 0;
    }

    async fn next(&mut self) -> anyhow::Result<Option<Received>> {
        self.at += 1;
        Ok(self.records.get(self.at - 1).cloned())
    }
}

/// The first `cleaned` records are gone if they are superseded or tombstones.
fn copy(history: &[(u8, bool)], stride: i64, cleaned: usize) -> Memory {
    let mut log = Memory { records: Vec::new(), end: 0, at: 0 };
    for (at, &(key, has_value)) in history.iter().enumerate() {
        if at >= cleaned || (has_value && history[at + 1..].iter().all(|later| later.0 != key)) {
            let mut record = Record::new(Some(vec![key]), "value");
            record.value.take_if(|_| !has_value);
            record.timestamp_ms = Some(log.end / stride);
            log.records.push(Received { topic: "t".into(), partition: 0, offset: log.end, record });
        }
        log.end += stride;
    }
    log
}

fn verdict(mut logs: [Memory; 2], positions: &[i64], keys_max: usize) -> Verdict {
    let rules = Rules { is_compacted: true, has_timestamps: true, ..Rules::default() };
    compare(&mut logs, rules, positions, &Table::new(keys_max)).now_or_never().unwrap().unwrap().0
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn cleaning_changes_neither_the_verdict_nor_what_a_group_has_read(
        history in vec((0..12_u8, any::<bool>()), 0..40),
        cleaned in [0..40_usize, 0..40_usize],
        keys_max in 1..14_usize,
    ) {
        let logs = [copy(&history, 3, cleaned[0]), copy(&history, 2, cleaned[1])];
        let positions: Vec<i64> = (0..=logs[0].end).step_by(12).collect();
        let Verdict::Same(translation, _) = verdict(logs, &positions, keys_max) else { panic!() };
        for position in positions {
            let exact = position / 3 * 2;
            assert!(translation.agree(position, exact));
            assert!(translation.translate(position).unwrap() <= exact);
            if usize::try_from(position / 3).unwrap() > cleaned[0].max(cleaned[1]) {
                assert_eq!(translation.equivalents(position), exact - 1..=exact);
            }
        }
    }

    #[test]
    fn one_more_value_is_found_in_whichever_pass_has_its_key(
        history in vec((0..12_u8, any::<bool>()), 0..40),
        (key, side, cleaned) in (0..14_u8, 0..2_usize, 0..40_usize),
        keys_max in 1..14_usize,
    ) {
        let longer = [history.clone(), vec![(key, true)]].concat();
        let mut logs = [copy(&history, 3, cleaned), copy(&longer, 2, 0)];
        logs.rotate_left(side);
        assert!(matches!(verdict(logs, &[], keys_max), Verdict::Different(_)));
    }
}

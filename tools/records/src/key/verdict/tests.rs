//! Each config and obstacle moves the deadlines, or removes them with its reason.

use super::State::{By, Never, Unknown};
use super::{Backup, Compaction, DAY_MS, Disks, Facts, HOUR_MS, Letters, Log, State, verdict};

const NOW: i64 = 1000 * DAY_MS;
const COMPACTION: Compaction = Compaction {
    min_lag_ms: 0,
    max_lag_ms: 8 * HOUR_MS,
    segment_ms: 7 * DAY_MS,
    is_eager: false,
    delete_retention_ms: DAY_MS,
};

fn compacted(compaction: Compaction) -> Log {
    Log { compaction: Some(compaction), ..Log::default() }
}

fn expiring() -> Log {
    Log { retention_ms: Some(DAY_MS), ..Log::default() }
}

fn facts(log: Log) -> Facts {
    Facts {
        now_ms: NOW,
        topic: "t".to_owned(),
        log: Ok(log),
        disks: Ok(Disks { erase_deadline_ms: 2 * DAY_MS, obstacle: None }),
        backup: Ok(Some(Backup {
            interval_ms: 1,
            retention_ms: 7 * DAY_MS,
            is_thinned: false,
            obstacle: None,
        })),
        letters: Vec::new(),
        mirrors: Vec::new(),
        sources: Vec::new(),
        conflicts: Vec::new(),
        unchecked: Vec::new(),
        unsupported: Vec::new(),
    }
}

fn states(facts: &Facts) -> [State; 3] {
    let found = verdict(facts);
    [found.log.state, found.disks.state, found.backups.state]
}

#[test]
fn each_stage_begins_when_the_one_before_has_ended() {
    let found = verdict(&facts(Log { is_tiered: true, ..expiring() }));
    let removed = NOW + DAY_MS + 600_000;
    assert_eq!([found.log.by_ms, found.disks.by_ms], [Some(removed), Some(removed + 2 * DAY_MS)]);
    assert_eq!(found.backups.by_ms, Some(removed + 9 * DAY_MS + 2 * HOUR_MS + 4));
    assert_eq!(found.tier.unwrap().by_ms, found.backups.by_ms);
}

#[test]
fn the_log_is_clean_after_the_first_rule_that_applies() {
    let unlimited = Compaction { max_lag_ms: i64::MAX, ..COMPACTION };
    for (log, after_ms) in [
        (compacted(COMPACTION), 9 * HOUR_MS),
        (Log { backoff_ms: 10, ..compacted(COMPACTION) }, 9 * HOUR_MS + 30),
        (compacted(Compaction { segment_ms: HOUR_MS, ..COMPACTION }), 8 * HOUR_MS),
        (compacted(Compaction { segment_ms: 800, is_eager: true, ..unlimited }), 900),
        (compacted(Compaction { segment_ms: 1, is_eager: true, min_lag_ms: 70, ..unlimited }), 70),
        (Log { compaction: Some(unlimited), ..expiring() }, DAY_MS + 600_000),
        (Log { compaction: Some(COMPACTION), ..expiring() }, 9 * HOUR_MS),
        (Log { held_until_ms: NOW + DAY_MS, ..compacted(COMPACTION) }, DAY_MS + 9 * HOUR_MS),
        (Log { held_until_ms: NOW + 3 * DAY_MS, check_ms: 5, ..expiring() }, 3 * DAY_MS + 5),
        (Log { ahead_ms: HOUR_MS, ..expiring() }, DAY_MS + 600_000 + HOUR_MS),
    ] {
        assert_eq!(verdict(&facts(log.clone())).log.by_ms, Some(NOW + after_ms), "{log:?}");
    }
}

#[test]
fn a_log_without_a_deadline_gives_none_to_disks_and_backups() {
    for (log, state, reason) in [
        (
            compacted(Compaction { max_lag_ms: i64::MAX, ..COMPACTION }),
            Unknown,
            "max.compaction.lag.ms",
        ),
        (Log::default(), Never, "not compacted"),
        (Log { retention_ms: Some(i64::MAX), ..Log::default() }, Never, "retention.ms"),
        (Log { has_size_limit: true, ..Log::default() }, Unknown, "retention.bytes"),
        (Log { held_until_ms: i64::MAX, ..expiring() }, Never, "paused"),
        (Log { ahead_ms: i64::MAX, ..expiring() }, Unknown, "in the future"),
        (Log { obstacle: Some("a mirror".to_owned()), ..expiring() }, Unknown, "a mirror"),
    ] {
        let facts = facts(log);
        assert_eq!(states(&facts), [state; 3], "{reason}");
        assert!(verdict(&facts).to_string().contains(reason), "{reason}");
    }
}

#[test]
fn an_obstacle_takes_only_the_deadlines_that_depend_on_it() {
    let [mut down, mut locked, mut hidden, mut off] = [(); 4].map(|()| facts(expiring()));
    down.disks.as_mut().unwrap().obstacle = Some("down".to_owned());
    locked.backup.as_mut().unwrap().as_mut().unwrap().obstacle = Some("locked".to_owned());
    hidden.disks = Err("denied".to_owned());
    off.backup = Ok(None);
    let expected =
        [[By, Unknown, By], [By, By, Unknown], [By, Unknown, Unknown], [By, By, State::None]];
    assert_eq!([down, locked, hidden, off].each_ref().map(states), expected);
}

#[test]
fn dead_letters_get_no_tombstone_and_so_only_expire() {
    let letters = |log| Letters { topic: "dlq.t".to_owned(), records: 2, log: Ok(log) };
    let letters = vec![letters(compacted(COMPACTION)), letters(expiring())];
    let copies = verdict(&Facts { letters, ..facts(compacted(COMPACTION)) }).copies;
    assert_eq!([copies[0].disks.state, copies[0].backups.state], [Never, Never]);
    assert_eq!(copies[1].disks.by_ms, Some(NOW + 3 * DAY_MS + 600_000));
}

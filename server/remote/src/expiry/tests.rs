//! Which points a window keeps, and when a change takes effect.

use super::*;

const WEEK: Window = Window { retention_ms: 7 * DAY_MS, hourly_ms: 0 };
const DAY: Window = Window { retention_ms: DAY_MS, hourly_ms: 0 };
const YEAR_MS: i64 = 365 * 86_400_000;

fn points(times: impl IntoIterator<Item = i64>) -> Vec<PointId> {
    times.into_iter().zip(1..).map(|(time_ms, manifest)| PointId { manifest, time_ms }).collect()
}

#[test]
fn the_horizon_is_the_point_in_force_at_the_start_of_the_window_or_an_older_one_that_must_stay() {
    let of = |times: &[i64], pinned, kept| {
        let window = Window { retention_ms: 50, hourly_ms: 0 };
        let policy = Policy { now_ms: 100, window, pinned, kept, ..Policy::default() };
        policy.select(&points(times.iter().copied()), 9).horizon
    };
    assert_eq!(of(&[10, 20, 40, 60], None, 1), Some(2));
    assert_eq!(of(&[10, 20, 40, 60], Some(2), 1), Some(1));
    assert_eq!(of(&[10, 20, 30, 40], None, 3), Some(1));
    assert_eq!(of(&[60, 0, 70], None, 1), None, "a clock that was behind");
    assert_eq!(of(&[40, 0, 1, 70], None, 1), Some(0), "its points may be young");
    assert_eq!(of(&[10, 900, 40, 60], None, 1), Some(2), "a clock that was ahead");
}

#[test]
fn a_year_is_thinned_to_days_then_hours_then_all_points_and_stays_so() {
    let window = Window { retention_ms: 365 * DAY_MS, hourly_ms: 30 * DAY_MS };
    let policy = Policy { now_ms: YEAR_MS, window, kept: ALWAYS_KEPT, ..Policy::default() };
    let mut all = points((0..=YEAR_MS).step_by(600_000));
    let selection = policy.select(&all, u64::MAX);
    assert_eq!(all.len() - selection.count(), 336 + 23 * 24 + 7 * 144);
    selection.thinned.into_iter().rev().for_each(|run| drop(all.drain(run)));
    assert_eq!(policy.select(&all, u64::MAX).count(), 0);
    let unthinned = Policy { window: Window { hourly_ms: 0, ..window }, ..policy };
    assert_eq!(unthinned.select(&points((1..YEAR_MS).step_by(600_000)), u64::MAX).count(), 0);
}

/// Runs for `hours` with a wall clock that is off by `error_ms`. Returns the time before which points expire, as an age.
fn run(state: &mut (Expiry, i64), hours: u64, wanted: Window, error_ms: i64) -> u64 {
    let (expiry, true_ms) = state;
    for _ in 0..hours {
        *true_ms += HOUR_MS.cast_signed();
        advance(expiry, wanted, *true_ms + error_ms, HOUR_MS, 0);
    }
    let now_ms = expiry.clock_ms.min(*true_ms + error_ms);
    let start_ms = now_ms - expiry.window.unwrap().retention_ms.cast_signed();
    u64::try_from(*true_ms - start_ms).unwrap_or(0) / HOUR_MS
}

#[test]
fn a_shorter_window_and_a_clock_step_wait_a_day_each_and_can_be_taken_back() {
    let state = &mut (initial(WEEK, 0, None, 0), 0);
    assert_eq!(run(state, 24, DAY, 0), 168);
    assert_eq!((run(state, 1, WEEK, 0), state.0.announced), (168, None));
    assert_eq!(run(state, 24, WEEK, YEAR_MS), 168);
    assert_eq!(run(state, 3, WEEK, -YEAR_MS), 168 + 8760);
    assert_eq!((run(state, 1, WEEK, 0), state.0.announced), (168, None));
    assert_eq!(run(state, 24, DAY, 0), 168);
    assert_eq!(run(state, 1, DAY, YEAR_MS), 24, "only what was announced takes effect");
    assert_eq!(run(state, 24, DAY, YEAR_MS), 24);
    assert_eq!(run(state, 1, DAY, YEAR_MS), 0);
}

#[test]
fn a_window_that_is_shorter_still_is_announced_at_once_and_waits_anew() {
    let (state, hour) =
        (&mut (initial(WEEK, 0, None, 0), 0), Window { retention_ms: HOUR_MS, ..DAY });
    run(state, 20, DAY, 0);
    assert_eq!(run(state, 24, hour, 0), 168);
    assert_eq!(state.0.announced.unwrap().window, Some(hour));
    assert_eq!(run(state, 1, hour, 0), 1);
}

#[test]
fn a_backup_from_an_earlier_release_keeps_its_old_points_for_a_day() {
    let state = &mut (initial(DAY, YEAR_MS, Some(0), 30_000), YEAR_MS);
    assert_eq!(run(state, 24, DAY, 0), 8760);
    assert_eq!(run(state, 1, DAY, 0), 24);
}

#[test]
fn the_last_complete_point_outlives_the_window() {
    let points: Vec<_> = (1..=9).map(|manifest| PointId { manifest, time_ms: 0 }).collect();
    let window = Window { retention_ms: 1000, hourly_ms: 0 };
    let horizon = |start, end| {
        let policy = Policy {
            now_ms: 5000,
            window,
            kept: ALWAYS_KEPT,
            unrestorable: vec![Span { start, end }],
            pinned: None,
        };
        policy.select(&points, 9).horizon.map(|at| points[at].manifest)
    };
    assert_eq!(
        [horizon(4, u64::MAX), horizon(4, 9), horizon(0, u64::MAX)],
        [Some(3), Some(7), Some(7)]
    );
}

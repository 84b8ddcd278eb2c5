//! Translates stored wall-clock times to the present clock, across the steps that a node has seen. Takes the time as an argument.
//!
//! Between two steps the wall clock covers a range of values, at a fixed distance from the monotonic clock. A stored time within that
//! range moves with the later steps. Nothing is rewritten, because a node cannot tell which side of a step was right.
//!
//! Invariant: if a time could be from several periods, or from none, the latest reading wins. So a timer that deletes is late
//! rather than early.

/// A smaller change of the distance between the two clocks is no step.
const STEP_MS_MIN: i64 = 1_000;
/// A time may be this far ahead and still be from a correct clock, such as that of another node.
const SKEW_MS_MAX: i64 = 5_000;
const PERIODS_MAX: usize = 16;
/// The bounds of a period are computed from readings in whole milliseconds.
const ROUNDING_MS: i64 = 2;

/// Whether `stored_ms` is too far ahead of `now_ms` for both clocks to be right.
#[must_use]
pub fn is_future(stored_ms: i64, now_ms: i64) -> bool {
    stored_ms > now_ms.saturating_add(SKEW_MS_MAX)
}

/// The values that the wall clock took between two steps, and the sum of the steps since.
#[derive(Debug, Clone, Copy)]
struct Period {
    first_ms: i64,
    last_ms: i64,
    shift_ms: i64,
}

impl Period {
    /// When it ended, by the present clock.
    fn ended_ms(&self) -> i64 {
        self.last_ms.saturating_add(self.shift_ms)
    }

    fn contains(&self, ms: i64) -> bool {
        self.first_ms <= ms.saturating_add(ROUNDING_MS)
            && ms.saturating_sub(ROUNDING_MS) <= self.last_ms
    }
}

/// What a node has seen of its wall clock. The default has seen nothing.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Oldest first.
    earlier: Vec<Period>,
    /// The first value of the present period.
    first_ms: i64,
    /// The monotonic and the wall clock at the last observation.
    last: Option<(i64, i64)>,
    /// A time that no period explains was stored at least this long ago.
    known_ms: i64,
}

impl History {
    /// Takes a reading of both clocks, and returns whether the wall clock has stepped since the last one.
    pub fn observe(&mut self, monotonic_ms: i64, wall_ms: i64) -> bool {
        let Some((then_ms, then_wall_ms)) = self.last.replace((monotonic_ms, wall_ms)) else {
            // The clock was set back between two runs, by an unknown amount.
            self.earlier.retain(|period| !is_future(period.ended_ms(), wall_ms));
            self.first_ms = wall_ms;
            return false;
        };
        let elapsed_ms = monotonic_ms.saturating_sub(then_ms);
        self.known_ms = self.known_ms.saturating_add(elapsed_ms);
        let last_ms = then_wall_ms.saturating_add(elapsed_ms);
        let step_ms = wall_ms.saturating_sub(last_ms);
        if step_ms.saturating_abs() < STEP_MS_MIN {
            return false;
        }
        // The step may lie anywhere between the two readings, so both periods include that time.
        self.earlier.push(Period { first_ms: self.first_ms, last_ms, shift_ms: 0 });
        self.first_ms = wall_ms.saturating_sub(elapsed_ms);
        for period in &mut self.earlier {
            period.shift_ms = period.shift_ms.saturating_add(step_ms);
        }
        if self.earlier.len() > PERIODS_MAX {
            let forgotten = self.earlier.remove(0);
            self.known_ms = self.known_ms.min(wall_ms.saturating_sub(forgotten.ended_ms()).max(0));
        }
        true
    }

    /// The history for times that others may have stored until `ms` ago, such as an earlier coordinator.
    #[must_use]
    pub fn known_for(self, ms: i64) -> Self {
        Self { known_ms: self.known_ms.min(ms), ..self }
    }

    /// What the present clock would have read when `stored_ms` was taken. A time in the future that no period explains counts from
    /// when this node is sure to have had it.
    #[must_use]
    pub fn correct(&self, stored_ms: i64, now_ms: i64) -> i64 {
        let is_future = is_future(stored_ms, now_ms);
        if stored_ms >= self.first_ms && !is_future {
            return stored_ms;
        }
        let known_since_ms = now_ms.saturating_sub(self.known_ms);
        let periods = self.earlier.iter().filter(|period| period.contains(stored_ms));
        match periods.map(|period| stored_ms.saturating_add(period.shift_ms)).max() {
            // A time from before `known_since_ms` may be from another clock, so it keeps at least its face value.
            Some(shifted_ms) => shifted_ms.max(stored_ms.min(known_since_ms)),
            None if is_future => known_since_ms,
            None => stored_ms,
        }
    }

    /// The time since `stored_ms` was taken; never negative.
    #[must_use]
    pub fn age_ms(&self, stored_ms: i64, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.correct(stored_ms, now_ms)).max(0)
    }

    /// The periods whose times look too old. The others look too young or lie in the future, which is safe without a history.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let periods = self.earlier.iter().filter(|period| period.shift_ms >= STEP_MS_MIN);
        let words = periods.flat_map(|period| [period.first_ms, period.last_ms, period.shift_ms]);
        words.flat_map(i64::to_be_bytes).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let period = |words: &[[u8; 8]; 3]| {
            let [first_ms, last_ms, shift_ms] = words.map(i64::from_be_bytes);
            Period { first_ms, last_ms, shift_ms }
        };
        let periods = bytes.as_chunks().0.as_chunks().0.iter().take(PERIODS_MAX);
        Self { earlier: periods.map(period).collect(), ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const YEAR: i64 = 8_760 * HOUR;
    const BOOT: i64 = 50 * YEAR;

    /// A node whose wall clock is off by `error_ms`.
    #[derive(Default)]
    struct Node {
        history: History,
        uptime_ms: i64,
        error_ms: i64,
    }

    impl Node {
        fn boot(error_ms: i64) -> Self {
            let mut node = Self::default();
            node.run(0, error_ms);
            node
        }

        fn now_ms(&self) -> i64 {
            BOOT + self.uptime_ms + self.error_ms
        }

        /// Sets the clock's error, and lets `ms` pass. Returns the time in between.
        fn run(&mut self, ms: i64, error_ms: i64) -> i64 {
            self.error_ms = error_ms;
            let begun_ms = self.now_ms();
            for ms in [0, ms] {
                self.uptime_ms += ms;
                self.history.observe(self.uptime_ms, self.now_ms());
            }
            begun_ms
        }

        fn age_ms(&self, stored_ms: i64) -> i64 {
            self.history.age_ms(stored_ms, self.now_ms())
        }

        fn restart(&mut self, error_ms: i64) {
            self.history = History::decode(&self.history.encode());
            self.run(0, error_ms);
        }
    }

    #[test]
    fn ages_are_right_during_and_after_a_step_in_either_direction() {
        for error_ms in [HOUR, -HOUR, 30 * YEAR, -50 * YEAR] {
            let mut node = Node::boot(0);
            let before = node.run(60_000, 0);
            let during = node.run(20_000, error_ms);
            assert_eq!([before, during].map(|ms| node.age_ms(ms)), [80_000, 20_000]);
            let after = node.run(7_000, 0);
            let ages = [BOOT - 9 * HOUR, before, during, after].map(|ms| node.age_ms(ms));
            assert_eq!(ages, [9 * HOUR + 87_000, 87_000, 27_000, 7_000], "{error_ms}");
        }
    }

    #[test]
    fn a_clock_that_is_wrong_at_boot_leaves_right_ages_once_it_is_corrected() {
        for error_ms in [YEAR, -YEAR] {
            let mut node = Node::boot(error_ms);
            let during = node.run(20_000, error_ms);
            node.run(7_000, 0);
            assert_eq!([BOOT - HOUR, during].map(|ms| node.age_ms(ms)), [HOUR + 27_000, 27_000]);
        }
    }

    #[test]
    fn after_a_restart_no_time_is_too_old_and_each_one_ages() {
        for (error_ms, age_ms) in [(-YEAR, 30_000), (YEAR, 3_000)] {
            let mut node = Node::boot(error_ms);
            let during = node.run(20_000, error_ms);
            node.run(7_000, 0);
            node.restart(0);
            node.run(3_000, 0);
            assert_eq!(node.age_ms(during), age_ms);
        }
    }

    #[test]
    fn a_correction_between_two_runs_does_not_move_the_times_from_before_the_error() {
        for error_ms in [YEAR, -YEAR] {
            let mut node = Node::boot(0);
            let before = node.run(60_000, 0);
            node.run(20_000, error_ms);
            node.restart(0);
            assert_eq!(node.age_ms(before), 80_000);
        }
    }

    #[test]
    fn the_time_of_another_clock_is_no_older_than_its_face_value_or_its_arrival() {
        let mut node = Node::boot(HOUR);
        node.run(9 * HOUR, HOUR);
        node.run(60_000, 0);
        let (history, now_ms) = (node.history.clone().known_for(10_000), node.now_ms());
        assert_eq!(history.age_ms(now_ms - HOUR, now_ms), HOUR);
        assert_eq!(history.age_ms(now_ms + YEAR, now_ms), 10_000);
    }

    #[test]
    fn the_history_is_bounded_and_a_forgotten_period_makes_nothing_too_old() {
        let mut node = Node::boot(0);
        node.run(HOUR, 0);
        let forgotten = node.run(2_000, 99 * YEAR);
        (1..=20).for_each(|years| _ = node.run(2_000, years * YEAR));
        assert_eq!(node.history.earlier.len(), PERIODS_MAX);
        assert!((30_000..=42_000).contains(&node.age_ms(forgotten)));
    }
}

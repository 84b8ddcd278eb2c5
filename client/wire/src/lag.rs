//! The lag of a consumer in one partition. The client, the commands, the metrics and the HTTP API all use this rule.
//!
//! Not here: a share group's backlog, which also leaves out the finished records after its start offset.

use std::ops::Range;

use crate::gaps::Gaps;

/// The offsets of `log` that a consumer at `position` has yet to read. `log` is from the log start offset to the high watermark.
///
/// Without a position, that is the whole log. Gaps and deleted offsets do not count, and a position beyond the end has no lag.
pub fn remaining(position: Option<i64>, log: &Range<i64>, gaps: &Gaps) -> i64 {
    let next = position.map_or(log.start, |position| position.max(log.start));
    gaps.count(next..log.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_what_the_log_still_holds_from_the_position_on() {
        let cases = [
            (None, 10),
            (Some(-1), 10),
            (Some(3), 10),
            (Some(17), 3),
            (Some(20), 0),
            (Some(i64::MAX), 0),
        ];
        for (position, expected) in cases {
            assert_eq!(remaining(position, &(10..20), &Gaps::NONE), expected, "{position:?}");
        }
        assert_eq!(remaining(None, &(20..20), &Gaps::NONE), 0);
    }

    #[test]
    fn a_gap_is_no_lag() {
        let (end, gaps) = (1 << 40, Gaps::from_bounds(&[20, 1 << 40]));
        let lag = |position| remaining(position, &(10..end + 3), &gaps);
        assert_eq!([None, Some(15), Some(20), Some(99), Some(end + 1)].map(lag), [13, 8, 3, 3, 2]);
    }
}

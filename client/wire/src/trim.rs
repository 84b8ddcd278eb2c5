//! Where a trim cuts a partition. `jangbu topic trim` and the HTTP API share this rule.

use std::ops::Range;

/// Which records a trim deletes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// Those before this offset.
    Offset(i64),
    /// Those before the first record at or after this time, in Unix milliseconds.
    Time(i64),
    /// All current records.
    End,
}

impl Until {
    /// The time that [`Self::cut`] needs the offset of.
    pub fn time_ms(self) -> Option<i64> {
        match self {
            Self::Time(time_ms) => Some(time_ms),
            Self::Offset(_) | Self::End => None,
        }
    }

    /// The new start of `log`, which is from the log start offset to the high watermark. `at_time` is the offset of
    /// [`Self::time_ms`]; without it, a trim by time deletes nothing.
    pub fn cut(self, log: &Range<i64>, at_time: Option<i64>) -> i64 {
        let wanted = match self {
            Self::Offset(offset) => offset,
            Self::Time(_) => at_time.unwrap_or(log.start),
            Self::End => log.end,
        };
        wanted.min(log.end).max(log.start)
    }
}

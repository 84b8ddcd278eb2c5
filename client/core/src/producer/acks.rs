//! Whom a producer waits for.

use std::fmt;
use std::str::FromStr;

use crate::Error;

/// Who has a record before it counts as written: Kafka's `acks`.
///
/// jangbu acknowledges [`Acks::Leader`] only when the record is on the disks of a majority, like [`Acks::All`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Acks {
    /// Every replica in sync.
    #[default]
    All,
    /// The leader; what it has not yet given to others is lost with it.
    Leader,
    /// Nobody: a record counts as written once it was handed to the operating system, and its offset is not known. What the
    /// broker refuses is lost without a word.
    None,
}

impl Acks {
    /// As it stands in requests.
    pub(super) fn code(self) -> i16 {
        match self {
            Self::All => -1,
            Self::Leader => 1,
            Self::None => 0,
        }
    }
}

impl fmt::Display for Acks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::All => "all",
            Self::Leader => "1",
            Self::None => "0",
        })
    }
}

impl FromStr for Acks {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text {
            "all" | "-1" => Ok(Self::All),
            "1" => Ok(Self::Leader),
            "0" => Ok(Self::None),
            _ => Err(Error::Invalid(format!("acks must be all, 1 or 0, not {text}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_reads_what_it_writes_and_what_kafka_calls_all() {
        for acks in [Acks::All, Acks::Leader, Acks::None] {
            assert_eq!(acks.to_string().parse::<Acks>().unwrap(), acks);
        }
        assert_eq!("-1".parse::<Acks>().unwrap(), Acks::All);
        assert!("2".parse::<Acks>().unwrap_err().to_string().contains("not 2"));
    }
}

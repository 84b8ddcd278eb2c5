//! What a table holds, and the resources that it may use.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Which records are rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Every committed record.
    Append,
    /// The last record of each key of a partition, unless it is a tombstone.
    Latest,
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Append => "append",
            Self::Latest => "latest",
        })
    }
}

impl FromStr for Mode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "append" => Ok(Self::Append),
            "latest" => Ok(Self::Latest),
            _ => Err(format!("unknown table mode {text:?}; use append or latest")),
        }
    }
}

/// The settings of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The topic.
    pub topic: String,
    /// With `None`, an existing table keeps its mode and a new one gets [`Mode::Append`].
    pub mode: Option<Mode>,
    /// The time between commits while records arrive.
    pub interval: Duration,
    /// In bytes: half for the keys of [`Mode::Latest`], a quarter for rows, and the rest for files and fetches.
    pub memory: u64,
    /// Whether to merge files, expire snapshots and delete what they no longer name.
    pub maintain: bool,
    /// How long a snapshot stays readable after the next one.
    pub keep_snapshots: Duration,
    /// Drops the days that are older. Only for [`Mode::Append`].
    pub retention: Option<Duration>,
}

impl Settings {
    /// The defaults.
    pub fn new(topic: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            mode: None,
            interval: Duration::from_secs(30),
            memory: 512 << 20,
            maintain: true,
            keep_snapshots: Duration::from_secs(3600),
            retention: None,
        }
    }

    /// A table is behind once it has been incomplete for this long.
    pub(crate) fn behind_ms(&self) -> i64 {
        millis(self.interval).saturating_mul(3).max(60_000)
    }

    /// One part in `parts` of the memory.
    pub(crate) fn share(&self, parts: u64) -> usize {
        usize::try_from(self.memory / parts).unwrap_or(usize::MAX)
    }

    /// The size at which a merge starts another file. A file is uploaded from memory.
    pub(crate) fn file_bytes(&self) -> usize {
        self.share(8).min(128 << 20)
    }
}

pub(crate) fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

pub(crate) fn now_ms() -> i64 {
    millis(std::time::UNIX_EPOCH.elapsed().unwrap_or_default())
}

/// Iceberg's counts are signed.
pub(crate) fn long(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

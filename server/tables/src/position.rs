//! How far a table has read its topic. It is stored as JSON in every snapshot's summary, and in a table property.

use jangbu_client_core::Received;
use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// The name of the summary field and of the property.
pub(crate) const POSITION: &str = "jangbu.position";

/// Beyond this many, a gap widens the last one of its partition.
const GAPS_MAX: usize = 100;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct Position {
    pub(crate) cluster_id: Option<String>,
    pub(crate) topic_id: Option<String>,
    /// By partition number.
    pub(crate) partitions: Vec<Cursor>,
    /// Partition, first offset and end of what retention deleted before it was read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) gaps: Vec<(i32, i64, i64)>,
    /// Every record that was committed before this time has been read.
    pub(crate) complete_ms: i64,
    pub(crate) undecodable: u64,
    /// The next commit replaces all rows by those that it has read from the log's start.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) refill: bool,
    /// Set by a resume, until the topic has been read past all rows that the table had then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) overlap: Option<Overlap>,
    /// The sequence number of the snapshot that stored this.
    pub(crate) sequence: i64,
    /// The table's rows, and in a table of latest rows the sum of their checksums. Others' maintenance changes neither.
    pub(crate) rows: i64,
    pub(crate) digest: i32,
    /// Since when the files hold a deleted row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deleted_ms: Option<i64>,
}

/// Which records may be rows although the position is before them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Overlap {
    /// By partition, the offset after its last row.
    pub(crate) ends: Vec<i64>,
    /// By partition, how far it had been read; 0 once it has a record that was no row. Retention below that leaves no gap.
    pub(crate) read: Vec<i64>,
    /// By partition, the start of another topic's log, until its first record tells whether it continues the table's.
    pub(crate) unproven: Vec<i64>,
    /// The highest timestamp of a row.
    pub(crate) newest_ms: i64,
}

impl Overlap {
    pub(crate) fn may_have(&self, received: &Received) -> bool {
        let end = usize::try_from(received.partition).ok().and_then(|at| self.ends.get(at));
        end.is_some_and(|end| received.offset < *end)
            && received.record.timestamp_ms.is_none_or(|ms| ms <= self.newest_ms)
    }

    pub(crate) fn is_behind(&self, cursors: &[Cursor]) -> bool {
        let next = |at| cursors.get(at).map_or(0, |cursor: &Cursor| cursor.next);
        self.ends.iter().enumerate().all(|(at, end)| next(at) >= *end)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(i64, Option<(i64, i32)>)", into = "(i64, Option<(i64, i32)>)")]
pub(crate) struct Cursor {
    /// The next offset to read.
    pub(crate) next: i64,
    /// The offset and checksum of the last record read. A log that has another one there was rewritten.
    pub(crate) last: Option<(i64, i32)>,
}

impl From<(i64, Option<(i64, i32)>)> for Cursor {
    fn from((next, last): (i64, Option<(i64, i32)>)) -> Self {
        Self { next, last }
    }
}

impl From<Cursor> for (i64, Option<(i64, i32)>) {
    fn from(cursor: Cursor) -> Self {
        (cursor.next, cursor.last)
    }
}

impl Position {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        serde_json::from_str(text).map_err(|error| Error::unreadable(POSITION, error))
    }

    /// Passes over what lies below the log starts, and records it as gaps.
    pub(crate) fn skip_to(&mut self, starts: &[i64]) {
        self.partitions.resize(starts.len().max(self.partitions.len()), Cursor::default());
        for (at, (partition, &start)) in (0..).zip(starts).enumerate() {
            let from = self.read(at);
            self.partitions[at].next = self.partitions[at].next.max(start);
            if from >= start {
                continue;
            }
            let is_full = self.gaps.len() >= GAPS_MAX;
            match self.gaps.iter_mut().rfind(|gap| gap.0 == partition) {
                Some(gap) if is_full || gap.2 == from => gap.2 = start,
                _ => self.gaps.push((partition, from, start)),
            }
        }
    }

    /// The offset up to which the table has a partition's records, as far as is known.
    pub(crate) fn read(&self, at: usize) -> i64 {
        let earlier = self.overlap.as_ref().and_then(|overlap| overlap.read.get(at));
        self.partitions[at].next.max(earlier.copied().unwrap_or(0))
    }
}

/// The CRC-32C of a record with its offset, timestamp and headers. It is stored in rows and positions, so it never changes.
pub(crate) fn checksum(Received { offset, record, .. }: &Received) -> i32 {
    let length =
        |bytes: Option<&[u8]>| bytes.map_or(u64::MAX, |bytes| bytes.len() as u64).to_le_bytes();
    let (key, value) = (record.key.as_deref(), record.value.as_deref());
    let timestamp = record.timestamp_ms.unwrap_or(-1);
    let head = [offset.to_le_bytes(), timestamp.to_le_bytes(), length(key), length(value)];
    let mut sum = crc32c::crc32c(head.as_flattened());
    sum = [key, value].into_iter().flatten().fold(sum, crc32c::crc32c_append);
    for header in &record.headers {
        let (name, value) = (Some(header.name.as_bytes()), header.value.as_deref());
        sum = crc32c::crc32c_append(sum, [length(name), length(value)].as_flattened());
        sum = [name, value].into_iter().flatten().fold(sum, crc32c::crc32c_append);
    }
    sum.cast_signed()
}

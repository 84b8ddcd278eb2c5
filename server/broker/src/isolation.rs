//! The isolation level of a Fetch or ListOffsets request, and how far it lets a client read (KIP-98).

use jangbu_engine::Offset;

use jangbu_replication::partition::Partition;

/// Whether a client sees the records of open transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
}

impl Isolation {
    /// From a request's `isolation_level`.
    pub fn of(level: i8) -> Self {
        if level == 1 { Self::ReadCommitted } else { Self::ReadUncommitted }
    }

    /// The offset after the last record that may be read: the high watermark or the last stable offset.
    pub fn end(self, partition: &Partition) -> Offset {
        match self {
            Self::ReadUncommitted => partition.bounds().high_watermark,
            Self::ReadCommitted => partition.last_stable(),
        }
    }

    /// Whether anything may be read at or after `offset`.
    pub fn has_after(self, partition: &Partition, offset: Offset) -> bool {
        partition.has_after(offset)
            && (self == Self::ReadUncommitted || partition.last_stable() > offset)
    }
}

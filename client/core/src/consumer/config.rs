//! The configuration of a consumer.

use std::time::Duration;

use super::{GroupConfig, Isolation};
use crate::setters::{Reserved, setters};

/// How a consumer fetches and commits.
#[derive(Debug, Clone)]
pub struct ConsumerConfig {
    /// `fetch.max.wait.ms`: how long a broker may wait for new records before it responds. A seek waits for that, so one
    /// fetch waits at most 1 s, or 30 s with a `bytes_min` above 1. Default: 500 ms.
    pub wait_max: Duration,
    /// `fetch.min.bytes`: the bytes for which a broker waits. Default: 1.
    pub bytes_min: i32,
    /// `fetch.max.bytes`: the most bytes in one response, except that one batch is always whole. Default: 16 MiB.
    pub bytes_max: i32,
    /// `max.partition.fetch.bytes`: the most bytes of one partition in one response. Default: 1 MiB.
    pub partition_bytes_max: i32,
    /// librdkafka's `queued.max.messages.kbytes`: the most bytes that are fetched ahead of the application, plus one response
    /// of each broker. Paused partitions keep as much again, and each partition stream can hold one more fetch. Default: 32 MiB.
    pub prefetch_bytes_max: usize,
    /// `auto.offset.reset`: where to read if the group has no commit, or the offset is out of range. Default:
    /// [`OffsetReset::Auto`]. Partitions that are created after
    /// [`Consumer::subscribe`](crate::Consumer::subscribe) always start at their beginning.
    pub offset_reset: OffsetReset,
    /// `isolation.level`. Default: [`Isolation::Committed`], as in librdkafka; the Java client's is `read_uncommitted`.
    pub isolation: Isolation,
    /// `client.rack`: leaders redirect fetches to a replica in this rack. Default: none.
    pub rack: Option<String>,
    /// The group for [`Consumer::subscribe`](crate::Consumer::subscribe) and for commits. Default: none.
    pub group: Option<GroupConfig>,
    /// `max.poll.records`: the most records that one [`Consumer::poll`](crate::Consumer::poll) returns; at least 1. Default: 500.
    pub max_poll_records: usize,
    /// `enable.auto.offset.store`. Default: that of the [`Settings`](crate::Settings) which made the client, else
    /// [`CommitMode::Returned`].
    pub commit_mode: Option<CommitMode>,
    #[doc(hidden)]
    pub reserved: Reserved,
}

/// Which offsets a consumer commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum CommitMode {
    /// Every record that was returned to the application: librdkafka's `enable.auto.offset.store=true`.
    #[default]
    Returned,
    /// The records before the first one that is not marked in the [`OffsetStore`](crate::OffsetStore):
    /// `enable.auto.offset.store=false`.
    Processed,
    /// Only those of [`TransactionalProducer::send_offsets`](crate::TransactionalProducer::send_offsets), for exactly-once
    /// processing. There are no automatic commits, and [`Consumer::commit`](crate::Consumer::commit) fails.
    Transactional,
}

/// `auto.offset.reset`: where a partition is read when it has no valid offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    /// Never skips a record that is still there. A group without a commit in a topic starts at its end; otherwise a partition
    /// without a commit starts at its log start. A consumer with a group
    /// continues at the log start if retention has passed its position. Every consumer continues at the truncation point
    /// if the log was truncated, and after a gap.
    /// Any other offset that is out of range is an error, as with [`OffsetReset::Error`].
    #[default]
    Auto,
    /// An offset that is out of range gives [`Error::OffsetOutOfRange`](crate::Error::OffsetOutOfRange). Unlike Kafka's `none`,
    /// a partition without a commit starts at its end.
    Error,
    /// The log start offset.
    Earliest,
    /// The end of the log.
    Latest,
}

setters! { ConsumerConfig:
    field with_wait_max wait_max: Duration,
    field with_bytes_min bytes_min: i32,
    field with_bytes_max bytes_max: i32,
    field with_partition_bytes_max partition_bytes_max: i32,
    size with_prefetch_bytes_max prefetch_bytes_max: usize,
    field with_offset_reset offset_reset: OffsetReset,
    field with_isolation isolation: Isolation,
    some with_rack rack: String,
    some with_group group: GroupConfig,
    size with_max_poll_records max_poll_records: usize,
    some with_commit_mode commit_mode: CommitMode,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            wait_max: Duration::from_millis(500),
            bytes_min: 1,
            bytes_max: 16 << 20,
            partition_bytes_max: 1 << 20,
            prefetch_bytes_max: 32 << 20,
            offset_reset: OffsetReset::Auto,
            isolation: Isolation::Committed,
            rack: None,
            group: None,
            max_poll_records: 500,
            commit_mode: None,
            reserved: Reserved(()),
        }
    }
}

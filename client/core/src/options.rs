//! Settings that the config structs cannot take: those are exhaustive, so a new field would break programs.
//!
//! Every new setting of a producer or a consumer goes here.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::config::LONGEST;
use crate::{Partitioner, Record};

/// Further settings of producers and consumers. Pass them to [`Client::with_options`](crate::Client::with_options).
///
/// ```no_run
/// # fn example(client: jangbu_client::Client) {
/// use jangbu_client::{Options, Partitioner, ProducerConfig};
///
/// let options = Options::default().with_partitioner(Partitioner::Crc32);
/// let producer = client.with_options(options).producer(ProducerConfig::default());
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Options {
    pub(crate) partitioner: Partitioner,
    pub(crate) custom_partitioner: Option<CustomPartitioner>,
    pub(crate) max_poll_records: usize,
    pub(crate) commit_mode: CommitMode,
    pub(crate) revocation_timeout: Duration,
}

/// Which offsets a consumer commits, automatically or with [`Consumer::commit`](crate::Consumer::commit).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum CommitMode {
    /// Every record that was returned to the application: librdkafka's `enable.auto.offset.store=true`.
    #[default]
    Returned,
    /// The records before the first one that is not marked in the [`OffsetStore`](crate::OffsetStore):
    /// `enable.auto.offset.store=false`.
    Processed,
}

type Choose = dyn Fn(&str, &Record, i32) -> Option<i32> + Send + Sync;

#[derive(Clone)]
pub(crate) struct CustomPartitioner(pub(crate) Arc<Choose>);

impl fmt::Debug for CustomPartitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomPartitioner")
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            partitioner: Partitioner::Murmur2,
            custom_partitioner: None,
            max_poll_records: 500,
            commit_mode: CommitMode::Returned,
            revocation_timeout: Duration::from_secs(10),
        }
    }
}

impl Options {
    /// The hash that maps a key to a partition: librdkafka's `partitioner`. Default: [`Partitioner::Murmur2`], as in the Java
    /// client. librdkafka's default is [`Partitioner::Crc32`], with which an empty key counts as none.
    #[must_use]
    pub fn with_partitioner(mut self, partitioner: Partitioner) -> Self {
        self.partitioner = partitioner;
        self
    }

    /// A function of the topic, the record and the partition count that chooses the partition: `partitioner.class`. It is
    /// called in `send` for each record without an explicit partition. `None` leaves the choice to the built-in partitioner,
    /// and a partition that does not exist fails the send with [`Error::UnknownPartition`](crate::Error::UnknownPartition).
    #[must_use]
    pub fn with_custom_partitioner(
        mut self,
        choose: impl Fn(&str, &Record, i32) -> Option<i32> + Send + Sync + 'static,
    ) -> Self {
        self.custom_partitioner = Some(CustomPartitioner(Arc::new(choose)));
        self
    }

    /// The most records that one [`Consumer::poll`](crate::Consumer::poll) returns: `max.poll.records`. Default: 500.
    /// Minimum: 1.
    #[must_use]
    pub fn with_max_poll_records(mut self, records: usize) -> Self {
        self.max_poll_records = records.max(1);
        self
    }

    /// Which offsets a consumer commits: `enable.auto.offset.store`. Default: [`CommitMode::Returned`].
    #[must_use]
    pub fn with_commit_mode(mut self, mode: CommitMode) -> Self {
        self.commit_mode = mode;
        self
    }

    /// How long a revocation waits for the tasks of [`PartitionStream`](crate::PartitionStream)s to finish their current records. Default: 10 s.
    #[must_use]
    pub fn with_revocation_timeout(mut self, timeout: Duration) -> Self {
        self.revocation_timeout = timeout.min(LONGEST);
        self
    }
}

//! Reads a topic from a table's position, and notices when it is no longer the log that the table was read from.
//!
//! Invariant: a partition yields a new record only after its last known record was read again and found unchanged, or
//! found deleted by retention or compaction.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_client_core::{
    self as client, Client, ConfigResource, Consumer, ConsumerConfig, Gaps, Isolation, OffsetReset,
    Received, TopicPartition,
};

use crate::position::{Cursor, Position};
use crate::settings::now_ms;
use crate::{Error, Mode, Result, Settings};

/// The longest that a deleted row stays in a table of latest rows.
const ERASURE_MAX_MS: i64 = 86_400_000;

/// The topic's configs that matter to a table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Policy {
    pub(crate) is_compacted: bool,
    /// How long a tombstone stays in the log, at least.
    pub(crate) tombstone_ms: i64,
    pub(crate) erasure_ms: i64,
}

impl Policy {
    pub(crate) async fn of(client: &Client, topic: &str) -> Result<Self> {
        let configs = client.configs(&ConfigResource::Topic(topic.to_owned())).await?;
        let text = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
        let time = |name| text(name).and_then(|text| text.parse().ok()).unwrap_or(i64::MAX);
        Ok(Self {
            is_compacted: text("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            tombstone_ms: time("delete.retention.ms"),
            erasure_ms: time("max.compaction.lag.ms").min(ERASURE_MAX_MS),
        })
    }

    /// A consumer cannot tell compacted records from transaction markers, so an `append` table could not report them as a gap.
    pub(crate) fn check(self, topic: &str, mode: Mode) -> Result<()> {
        Err(Error::Invalid(match (mode, self.is_compacted) {
            (Mode::Latest, false) => {
                format!("the mode latest needs cleanup.policy=compact on topic {topic}")
            }
            (Mode::Append, true) => format!(
                "topic {topic} is compacted, so an append table would miss records; keep a new table in the mode latest (--mode latest)"
            ),
            _ => return Ok(()),
        }))
    }
}

/// The topic's offsets at one time, by partition number.
#[derive(Debug, Clone)]
pub(crate) struct Survey {
    pub(crate) time_ms: i64,
    pub(crate) cluster_id: String,
    pub(crate) topic_id: Option<String>,
    pub(crate) starts: Vec<i64>,
    /// The last stable offsets.
    pub(crate) ends: Vec<i64>,
    /// Offsets that never held a record.
    unused: Vec<Gaps>,
}

impl Survey {
    pub(crate) async fn take(client: &Client, topic: &str) -> Result<Self> {
        let time_ms = now_ms();
        let cluster_id = client.describe_cluster().await?.cluster_id;
        let found = client.topic(topic).await?;
        let places: Vec<_> =
            (0..).take(found.partitions.len()).map(|at| TopicPartition::new(topic, at)).collect();
        let all = |offsets: BTreeMap<TopicPartition, i64>| {
            let leaderless = |place| Error::Unavailable(format!("partition {place} has no leader"));
            let each =
                places.iter().map(|at| offsets.get(at).copied().ok_or_else(|| leaderless(at)));
            each.collect::<Result<Vec<_>>>()
        };
        let starts = all(client.offsets(&places, client::Position::Earliest).await?)?;
        let (ends, unused) = client.ends_with_gaps(&places, Isolation::Committed).await?;
        let unused = places.iter().map(|place| unused.of(place).clone()).collect();
        // A transaction can still be open after its first records were deleted.
        let ends =
            all(ends)?.into_iter().zip(&starts).map(|(end, start)| end.max(*start)).collect();
        Ok(Self { time_ms, cluster_id, topic_id: found.id(), starts, ends, unused })
    }

    /// Fails if `position`, which was reached before this survey, cannot be in this log.
    pub(crate) fn check(&self, topic: &str, position: &Position) -> Result<()> {
        if let Some(other) = position.cluster_id.as_ref().filter(|id| **id != self.cluster_id) {
            return Err(Error::Stopped(format!(
                "the table follows cluster {other}, and this is cluster {}. Resume it only if this one has replaced that one; a copy needs a table of its own",
                self.cluster_id
            )));
        } else if position.topic_id.is_some() && position.topic_id != self.topic_id {
            return Err(Error::Stopped(format!(
                "topic {topic} was created again or restored since the table read it"
            )));
        }
        for (partition, cursor) in position.partitions.iter().enumerate() {
            let end = self.ends.get(partition).copied().unwrap_or(0);
            if cursor.next > end {
                return Err(Error::Stopped(format!(
                    "{topic}-{partition} ends at offset {end}, but the table has read it up to {}: the topic was restored or has lost records",
                    cursor.next
                )));
            }
        }
        Ok(())
    }

    /// The offsets that `position` has yet to read.
    pub(crate) fn lag(&self, position: Option<&Position>) -> u64 {
        let position = position.filter(|it| it.topic_id == self.topic_id && !it.refill);
        let each =
            (0..).zip(self.starts.iter().zip(&self.ends)).map(|(partition, (&start, &end))| {
                let next = position
                    .and_then(|it| it.partitions.get(index(partition)))
                    .map_or(start, |it| it.next)
                    .max(start)
                    .min(end);
                self.unused[index(partition)].records(next..end)
            });
        each.sum()
    }
}

pub(crate) fn index(partition: i32) -> usize {
    partition.unsigned_abs() as usize
}

/// A consumer of committed records that never skips any.
fn consumer(client: &Client, settings: &Settings) -> Consumer {
    let prefetch = settings.share(16).clamp(1 << 20, 32 << 20);
    let config = ConsumerConfig::default()
        .with_isolation(Isolation::Committed)
        .with_offset_reset(OffsetReset::Error)
        .with_prefetch_bytes_max(prefetch)
        .with_bytes_max(i32::try_from(prefetch / 2).unwrap_or(i32::MAX))
        // A fetch for each batch would slow down the producers of a busy topic.
        .with_bytes_min(256 << 10)
        .with_wait_max(settings.interval.min(Duration::from_millis(100)))
        .with_max_poll_records(4096);
    client.consumer(config)
}

pub(crate) struct Reader {
    consumer: Consumer,
    topic: String,
    is_compacted: bool,
    /// Whether the partition's last known record has yet to be read again.
    is_unverified: Vec<bool>,
    /// Whether offsets without a record were passed.
    pub(crate) has_skipped: bool,
}

impl Reader {
    pub(crate) fn new(client: &Client, settings: &Settings, policy: Policy) -> Self {
        Self {
            consumer: consumer(client, settings),
            topic: settings.topic.clone(),
            is_compacted: policy.is_compacted,
            is_unverified: Vec::new(),
            has_skipped: false,
        }
    }

    pub(crate) fn partitions(&self) -> usize {
        self.is_unverified.len()
    }

    /// Starts each partition at its last known record. `position` is at or after `starts`.
    pub(crate) fn rewind(&mut self, position: &Position, starts: &[i64]) {
        self.is_unverified.clear();
        for ((partition, cursor), start) in (0..).zip(&position.partitions).zip(starts) {
            let last = cursor.last.map(|(offset, _)| offset).filter(|offset| offset >= start);
            self.is_unverified.push(last.is_some());
            self.consumer.assign(&self.topic, partition, last.unwrap_or(cursor.next));
        }
    }

    pub(crate) async fn poll(&mut self, timeout: Duration) -> Result<Vec<Received>> {
        Ok(self.consumer.poll(timeout).await?)
    }

    pub(crate) fn pause(&mut self, partition: i32) {
        self.consumer.pause(&self.topic, partition);
    }

    /// Moves `position` past a record. Returns whether the record is new.
    pub(crate) fn accept(
        &mut self,
        position: &mut Position,
        received: &Received,
        checksum: i32,
    ) -> Result<bool> {
        let (at, offset) = (index(received.partition), received.offset);
        let cursor = &mut position.partitions[at];
        if offset < cursor.next {
            self.is_unverified[at] = false;
            let is_same = cursor.last == Some((offset, checksum));
            return if is_same { Ok(false) } else { Err(self.rewritten(at, offset)) };
        }
        self.pass(at, cursor, offset)?;
        *cursor = Cursor { next: offset + 1, last: Some((offset, checksum)) };
        Ok(true)
    }

    /// Moves `position` past transaction markers and compacted offsets. Every polled record must have been accepted.
    pub(crate) fn settle(&mut self, position: &mut Position) -> Result<()> {
        for (partition, cursor) in (0..).zip(&mut position.partitions) {
            match self.consumer.position(&self.topic, partition) {
                Some(offset) if offset >= cursor.next => {
                    self.pass(index(partition), cursor, offset)?
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether every partition is verified, and has been read up to `ends`.
    pub(crate) fn has_reached(&self, position: &Position, ends: &[i64]) -> bool {
        (0..ends.len()).all(|at| self.has_partition_reached(position, at, ends[at]))
    }

    pub(crate) fn has_partition_reached(&self, position: &Position, at: usize, end: i64) -> bool {
        self.is_unverified.get(at) == Some(&false) && position.partitions[at].next >= end
    }

    /// The log has no further record before `offset`.
    fn pass(&mut self, at: usize, cursor: &mut Cursor, offset: i64) -> Result<()> {
        if std::mem::take(&mut self.is_unverified[at]) && !self.is_compacted {
            return Err(self.rewritten(at, cursor.last.map_or(offset, |(offset, _)| offset)));
        }
        self.has_skipped |= offset > cursor.next;
        cursor.next = offset;
        Ok(())
    }

    fn rewritten(&self, partition: usize, offset: i64) -> Error {
        Error::Stopped(format!(
            "offset {offset} of {}-{partition} is not the record that the table has read: the topic was restored or has lost records",
            self.topic
        ))
    }
}

//! Reads the committed records of one partition between two fixed offsets, with a bounded buffer.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, bail};
use jangbu_client::{Client, Consumer, ConsumerConfig, Gaps, Isolation, Received, TopicPartition};

const PREFETCH_BYTES_MAX: usize = 2 << 20;
const POLL: Duration = Duration::from_millis(200);
/// Polls without progress after which a partition counts as unreadable.
const IDLE_POLLS_MAX: u32 = 300;

/// Records that can be read several times.
pub(super) trait Log {
    fn offsets(&self) -> Range<i64>;
    /// Starts a pass. It also precedes the first one.
    fn rewind(&mut self);
    async fn next(&mut self) -> anyhow::Result<Option<Received>>;
}

pub(super) struct Reader<'a> {
    side: &'static str,
    consumer: Consumer,
    place: &'a TopicPartition,
    offsets: Range<i64>,
    batch: std::vec::IntoIter<Received>,
    /// The furthest position of any pass. `progress` grows with it.
    reached: i64,
    gaps: Gaps,
    progress: &'a Cell<u64>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        side: &'static str,
        client: &Client,
        place: &'a TopicPartition,
        (offsets, gaps): (Range<i64>, Gaps),
        progress: &'a Cell<u64>,
    ) -> Self {
        // A fetch that waited at the end of one partition would delay the others on its connection.
        let config = ConsumerConfig::default()
            .with_wait_max(Duration::ZERO)
            .with_isolation(Isolation::Committed)
            .with_prefetch_bytes_max(PREFETCH_BYTES_MAX);
        let (consumer, reached) = (client.consumer(config), offsets.start);
        Self {
            side,
            consumer,
            place,
            offsets,
            batch: Vec::new().into_iter(),
            reached,
            gaps,
            progress,
        }
    }

    fn position(&self) -> i64 {
        let position = self.consumer.position(&self.place.topic, self.place.partition);
        position.expect("a rewind has assigned the partition").min(self.offsets.end)
    }

    /// Moves past at least one batch, which may have no committed records.
    async fn advance(&mut self) -> anyhow::Result<()> {
        let from = self.position();
        for _ in 0..IDLE_POLLS_MAX {
            if let Some(batch) = self.consumer.poll_batch(POLL).await? {
                self.batch = batch.records()?.into_iter();
            }
            if self.position() > from {
                let reached = self.reached.max(self.position());
                self.progress.set(self.progress.get() + self.gaps.records(self.reached..reached));
                self.reached = reached;
                return Ok(());
            }
        }
        bail!("timed out reading offset {from}")
    }
}

impl Log for Reader<'_> {
    fn offsets(&self) -> Range<i64> {
        self.offsets.clone()
    }

    fn rewind(&mut self) {
        self.batch = Vec::new().into_iter();
        self.consumer.assign(&self.place.topic, self.place.partition, self.offsets.start);
    }

    async fn next(&mut self) -> anyhow::Result<Option<Received>> {
        while self.batch.len() == 0 && self.position() < self.offsets.end {
            self.advance().await.with_context(|| format!("on the {}", self.side))?;
        }
        Ok(self.batch.next().filter(|record| record.offset < self.offsets.end))
    }
}

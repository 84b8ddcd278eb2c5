//! Reads ranges of offsets from one partition at a time.

use std::ops::Range;
use std::time::{Duration, Instant};

use jangbu_client::{
    Client, Consumer, ConsumerConfig, Isolation, OffsetReset, Received, TopicPartition,
};
use jangbu_terminal::explain::Late;

/// Short, because a fetch that waits at the end of a partition delays the next read.
const FETCH_WAIT: Duration = Duration::from_millis(10);
const POLL: Duration = Duration::from_millis(50);
/// Less than the transaction timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Reader(Consumer);

impl Reader {
    pub(crate) fn new(client: &Client, isolation: Isolation) -> Self {
        Self(client.consumer(ConsumerConfig {
            // Callers cache what one poll returns.
            max_poll_records: usize::MAX,
            wait_max: FETCH_WAIT,
            prefetch_bytes_max: 1 << 20,
            offset_reset: OffsetReset::Earliest,
            isolation,
            ..ConsumerConfig::default()
        }))
    }

    /// The first records of `span`, which ends within the log, and the offset up to which there are no others.
    pub(crate) async fn read(
        &mut self,
        TopicPartition { topic, partition }: &TopicPartition,
        span: Range<i64>,
    ) -> anyhow::Result<(Vec<Received>, i64)> {
        let (consumer, deadline) = (&mut self.0, Instant::now() + TIMEOUT);
        if consumer.position(topic, *partition) != Some(span.start) {
            for place in consumer.assignment() {
                consumer.unassign(&place.topic, place.partition);
            }
            consumer.assign(topic, *partition, span.start);
        }
        while Instant::now() < deadline {
            let mut records = consumer.poll(POLL).await?;
            let after = records.last().map(|last| last.offset + 1);
            let next = after.or(consumer.position(topic, *partition));
            if let Some(next) = next.filter(|next| *next > span.start) {
                records.retain(|received| span.contains(&received.offset));
                return Ok((records, next.min(span.end)));
            }
        }
        Err(Late(format!("timed out reading {topic}-{partition} at offset {}", span.start)).into())
    }
}

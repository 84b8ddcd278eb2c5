//! Reading a topic that was filled before.

use std::time::{Duration, Instant};

use jangbu_client::{ConsumerConfig, Position, Producer};

use super::super::Side;
use super::super::load::Load;
use super::super::payload::Payload;
use super::{Meter, Run};

/// Longest wait for the next records. All of them are there.
const POLL: Duration = Duration::from_secs(30);

/// One run: fills the topic, which is not measured, and reads all of it.
pub(super) async fn measure(
    load: &Load,
    side: &Side,
    topic: &str,
    producers: &[Producer],
) -> anyhow::Result<Run> {
    let total = (load.bytes / load.size).max(1) as u64;
    fill(load, producers, topic, total).await?;
    let mut consumer = side.connect().await?.consumer(ConsumerConfig::default());
    for partition in 0..load.partitions {
        consumer.assign_at(topic, partition, Position::Earliest).await?;
    }
    let mut meter = Meter::begin(side, load, 0)?;
    let mut read = 0;
    while read < total {
        let records = consumer.poll(POLL).await?;
        anyhow::ensure!(
            !records.is_empty(),
            "read {read} of {total} records, then received none for {POLL:?}"
        );
        read += records.len() as u64;
        meter.look(read);
    }
    meter.end(read)
}

async fn fill(load: &Load, producers: &[Producer], topic: &str, total: u64) -> anyhow::Result<()> {
    let payload = Payload::new(load, Instant::now());
    for (number, producer) in (0..total).zip(producers.iter().cycle()) {
        let (partition, record) = payload.record(number, Instant::now());
        drop(producer.send_to(topic, partition, record).await?);
    }
    for producer in producers {
        producer.flush().await;
        let failed = producer.stats().failed;
        anyhow::ensure!(failed == 0, "{failed} records were not acknowledged");
    }
    Ok(())
}

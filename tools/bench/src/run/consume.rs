//! Reading a topic that was filled before.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jangbu_client::{Consumer, ConsumerConfig, Producer};
use tokio::task::JoinSet;

use super::super::Side;
use super::super::load::Load;
use super::super::payload::Payload;
use super::{Meter, POINT, Run, consumers};

/// Longest wait for the next records. All of them are there.
const POLL: Duration = Duration::from_secs(30);

/// One run: fills the topic, which is not measured, and reads all of it with each consumer. Their records add up.
pub(super) async fn measure(
    load: &Load,
    side: &Side,
    topic: &str,
    producers: &[Producer],
) -> anyhow::Result<Run> {
    let total = (load.bytes / load.size).max(1) as u64;
    fill(load, producers, topic, total).await?;
    let consumers = consumers(load, side, topic, &ConsumerConfig::default()).await?;
    let mut meter = Meter::begin(side, load, 0)?;
    let (mut readers, delivered) = (JoinSet::new(), Arc::new(AtomicU64::new(0)));
    for consumer in consumers {
        readers.spawn(read_all(consumer, total, Arc::clone(&delivered)));
    }
    while !readers.is_empty() {
        if let Ok(Some(ended)) = tokio::time::timeout(POINT, readers.join_next()).await {
            ended??;
        }
        meter.look(delivered.load(Ordering::Relaxed));
    }
    meter.end(delivered.load(Ordering::Relaxed))
}

async fn read_all(
    mut consumer: Consumer,
    total: u64,
    delivered: Arc<AtomicU64>,
) -> anyhow::Result<()> {
    let mut read = 0;
    while read < total {
        let records = consumer.poll(POLL).await?;
        anyhow::ensure!(
            !records.is_empty(),
            "read {read} of {total} records, then received none for {POLL:?}"
        );
        read += records.len() as u64;
        delivered.fetch_add(records.len() as u64, Ordering::Relaxed);
    }
    Ok(())
}

async fn fill(load: &Load, producers: &[Producer], topic: &str, total: u64) -> anyhow::Result<()> {
    let payload = Payload::new(load, Instant::now());
    for (number, producer) in (0..total).zip(producers.iter().cycle()) {
        let (partition, record) = payload.record(number, Instant::now());
        drop(producer.send_to(topic, partition, record).await?);
    }
    for producer in producers {
        producer.flush().await?;
    }
    Ok(())
}

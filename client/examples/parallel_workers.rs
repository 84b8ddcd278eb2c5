//! Processes records in parallel tasks, which finish in any order, and commits only what is processed: at least once.
//!
//!     cargo run --release -p jangbu-client --example parallel_workers -- 127.0.0.1:9092 jobs workers 1000
//!
//! For one task per partition, which keeps the order, see `Consumer::into_partition_streams`.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::sync::Arc;
use std::time::Duration;

use jangbu_client::{
    Client, CommitMode, Config, ConsumerConfig, GroupConfig, OffsetReset, RebalanceListener,
    Received, Revocation,
};
use tokio::sync::Semaphore;

type Failure = Box<dyn std::error::Error + Send + Sync>;

const WORKERS: u32 = 32;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "jobs".to_owned());
    let group = args.next().unwrap_or_else(|| "workers".to_owned());
    let count = args.next().and_then(|count| count.parse().ok()).unwrap_or(1000);
    run(&brokers, &topic, &group, count).await?;
    println!("processed {count} records");
    Ok(())
}

/// Lets the running jobs finish before partitions are released, so that their next owner repeats none.
struct Drain(Arc<Semaphore>);

impl RebalanceListener for Drain {
    async fn on_revoke(&self, _: &Revocation) {
        drop(self.0.acquire_many(WORKERS).await)
    }
}

/// Processes `count` records as a member of `group`.
pub(crate) async fn run(
    brokers: &str,
    topic: &str,
    group: &str,
    count: usize,
) -> Result<(), Failure> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let config = ConsumerConfig::default()
        .with_offset_reset(OffsetReset::Earliest)
        .with_commit_mode(CommitMode::Processed);
    let mut consumer = client.consumer(config.with_group(GroupConfig::new(group)));
    let workers = Arc::new(Semaphore::new(WORKERS as usize));
    consumer.listen(Arc::new(Drain(Arc::clone(&workers))))?;
    consumer.subscribe([topic])?;
    for _ in 0..count {
        // Take the permit after the poll: a rebalance inside the poll waits for all permits.
        let (received, store) = (consumer.next_record().await?, consumer.offset_store());
        let permit = Arc::clone(&workers).acquire_owned().await?;
        tokio::spawn(async move {
            process(&received).await;
            // If the process dies before this, the group reads the record again.
            store.mark_processed(&received);
            drop(permit);
        });
    }
    // Closing revokes the partitions, so it waits for the jobs and commits them.
    Ok(consumer.close().await?)
}

async fn process(received: &Received) {
    tokio::time::sleep(Duration::from_millis(received.offset.unsigned_abs() * 7 % 20)).await;
}

//! A worker on a queue: start it several times, and each record goes to one of them, even from a single partition.
//!
//!     cargo run --release -p jangbu-client --example worker -- 127.0.0.1:9092 greetings workers 100

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::io::Write;
use std::time::Duration;

use jangbu_client::{
    Acknowledgement, Acquired, Client, Config, ConfigChange, ConfigResource, Result, ShareConfig,
};

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "greetings".to_owned());
    let group = args.next().unwrap_or_else(|| "workers".to_owned());
    let count = args.next().and_then(|count| count.parse().ok()).unwrap_or(100);
    run(&brokers, &topic, &group, count).await
}

/// Works on `count` records as a member of the share group `group`.
pub(crate) async fn run(brokers: &str, topic: &str, group: &str, count: usize) -> Result<()> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    // By default, a new group skips the records that are already there.
    let earliest = ConfigChange::set("share.auto.offset.reset", "earliest");
    client.alter_configs(&ConfigResource::Group(group.to_owned()), &[earliest]).await?;

    let mut consumer =
        client.share_consumer(ShareConfig::new(group).with_records_max(50), [topic])?;
    let mut left = count;
    while left > 0 {
        for job in consumer.poll_at_most(left, Duration::from_secs(1)).await? {
            consumer.acknowledge(&job, work(&job));
            left -= 1;
        }
        // After a failover, for example. The worker carries on.
        for failed in consumer.commit().await.failures {
            println!(
                "{} {:?} may be delivered again: {}",
                failed.partition, failed.offsets, failed.error
            );
        }
    }
    consumer.close().await.into_result().map(drop)
}

/// Rejects a job that can never succeed, and releases one that another attempt may finish.
fn work(Acquired { received, delivery_count, .. }: &Acquired) -> Acknowledgement {
    let Some(Ok(text)) = received.record.value.as_deref().map(str::from_utf8) else {
        return Acknowledgement::Reject;
    };
    match writeln!(
        std::io::stdout(),
        "offset {}, delivery {delivery_count}: {text:?}",
        received.offset
    ) {
        Ok(()) => Acknowledgement::Accept,
        Err(_) => Acknowledgement::Release,
    }
}

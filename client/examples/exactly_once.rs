//! Consumes, transforms and produces exactly once: the upper-case records and the offsets they were made from commit in one
//! transaction. Each running instance needs its own transactional id, which it keeps over restarts.
//!
//!     cargo run --release -p jangbu-client --example exactly_once -- 127.0.0.1:9092 greetings loud shouters shouter-1 1001

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_client::{
    Client, CommitMode, Config, ConsumerConfig, GroupConfig, GroupMetadata, OffsetReset, Received,
    Record, Result, TopicPartition, TransactionConfig, TransactionError, TransactionResult,
    TransactionalProducer,
};

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let mut next = |default: &str| args.next().unwrap_or_else(|| default.to_owned());
    let (brokers, from, to) = (next("127.0.0.1:9092"), next("greetings"), next("loud"));
    let (group, id) = (next("shouters"), next("shouter-1"));
    let count = next("1001").parse().unwrap_or(1001);
    println!("{} records", run(&brokers, (&from, &to), &group, &id, count).await?);
    Ok(())
}

/// Continues until `count` records or more are committed.
pub(crate) async fn run(
    brokers: &str,
    (from, to): (&str, &str),
    group: &str,
    transactional_id: &str,
    count: usize,
) -> Result<usize> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    // First, so that a transaction left by the previous instance ends before the consumer fetches its offsets.
    let mut producer =
        client.transactional_producer(TransactionConfig::new(transactional_id)).await?;
    let config = ConsumerConfig::default()
        .with_commit_mode(CommitMode::Transactional)
        .with_offset_reset(OffsetReset::Earliest);
    let mut consumer = client.consumer(config.with_group(GroupConfig::new(group)));
    consumer.subscribe([from])?;
    let mut committed = 0;
    while committed < count {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        if records.is_empty() {
            continue;
        }
        let loud: Vec<Record> = records.into_iter().map(shout).collect();
        let (offsets, group) = (consumer.positions(), consumer.group_metadata()?);
        match write(&mut producer, to, &loud, &offsets, &group).await {
            Ok(()) => committed += loud.len(),
            Err(TransactionError::Abortable(_) | TransactionError::Retriable(_)) => {
                producer.abort().await?;
                consumer.rewind().await?;
            }
            // The next instance continues from the committed offsets, whatever became of this transaction.
            Err(error) => return Err(error.into()),
        }
    }
    consumer.close().await?;
    Ok(committed)
}

fn shout(received: Received) -> Record {
    let value = received.record.value.map(|value| value.to_ascii_uppercase().into());
    Record { value, ..received.record }
}

/// One transaction.
async fn write(
    producer: &mut TransactionalProducer,
    topic: &str,
    records: &[Record],
    offsets: &BTreeMap<TopicPartition, i64>,
    group: &GroupMetadata,
) -> TransactionResult<()> {
    producer.begin().await?;
    producer.send_batch(topic, None, records).await?;
    producer.send_offsets(offsets, group).await?;
    loop {
        match producer.commit().await {
            // The commit may have taken effect, so it must be repeated and not aborted.
            Err(TransactionError::Retriable(_)) => {}
            outcome => return outcome,
        }
    }
}

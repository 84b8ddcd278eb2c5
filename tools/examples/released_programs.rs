//! The examples and documented programs of commit c9b96bb3, recorded by `scripts/check-released-programs`.

#![allow(warnings, reason = "released code is only compiled")]

#[rustfmt::skip]
mod readme_1 {
fn main() {
async fn greet() -> jangbu_client::Result<()> {
    let client = jangbu_client::Client::connect(jangbu_client::Config::for_brokers("127.0.0.1:9092")).await?;
    let record = jangbu_client::Record::from_value("hello");
    client.producer(Default::default()).send("greetings", record).await?.await?; // queued, then acknowledged
    Ok(())
}
}
}

#[rustfmt::skip]
mod client_migrating_1 {
fn main() {
use jangbu_client::{Properties, Record, Result};

async fn copy() -> Result<()> {
    let settings = Properties::new()
        .with_librdkafka_defaults()
        .set("bootstrap.servers", "127.0.0.1:9092")
        .set("group.id", "billing")
        .set("auto.offset.reset", "earliest")
        .build()?;
    let client = settings.connect().await?;
    let producer = client.producer(settings.producer.clone());
    let mut consumer = client.consumer(settings.consumer.clone());
    consumer.subscribe(&["orders"])?;
    loop {
        let record: Record = consumer.next_record().await?.record;
        producer.send("invoices", record).await?.await?;
    }
}
}
}

#[rustfmt::skip]
mod client_migrating_2 {
fn main() {
use jangbu_client::Properties;

let properties = Properties::parse("bootstrap.servers=127.0.0.1:9092\nlingr.ms=20\ndebug=broker").unwrap();
assert_eq!(
    properties.build().unwrap_err().to_string(),
    "2 problems in the Kafka properties:
  lingr.ms: unknown property; did you mean linger.ms?
  debug: cannot be honoured: the client logs through `tracing`; configure its subscriber"
);
let (_settings, ignored) = properties.build_lenient().unwrap();
assert_eq!(ignored.len(), 2);
}
}

#[rustfmt::skip]
mod client_readme_1 {
use std::time::Duration;

use jangbu_client::{Client, Config, ConsumerConfig, Position, ProducerConfig, Record, Result};

#[tokio::main]
async fn main() -> Result<()> {
    let client = Client::connect(Config::for_brokers("127.0.0.1:9092")).await?;

    let producer = client.producer(ProducerConfig::default());
    let delivery = producer.send("greetings", Record::from_value("hello")).await?;
    let written = delivery.await?;
    println!("in partition {} at offset {:?}", written.partition, written.offset);

    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_at("greetings", written.partition, Position::Earliest).await?;
    for received in consumer.poll(Duration::from_secs(1)).await? {
        println!("{}: {:?}", received.offset, received.record.value);
    }
    Ok(())
}
}

#[rustfmt::skip]
mod client_readme_2 {
fn main() {
use jangbu_client::{Client, Partitioner, Producer, ProducerConfig};

fn producer(client: &Client) -> Producer {
    client.producer(ProducerConfig::default().with_partitioner(Partitioner::Crc32).with_batch_size(16_384))
}
}
}

#[rustfmt::skip]
mod client_readme_3 {
fn main() {
use jangbu_client::{Client, ConsumerConfig, GroupConfig, Result};

async fn read_on(client: &Client) -> Result<()> {
    let group = GroupConfig::new("readers");
    let mut consumer = client.consumer(ConsumerConfig::default().with_group(group));
    consumer.subscribe(&["greetings"])?;
    loop {
        let received = consumer.next_record().await?;
        println!("{}: {:?}", received.offset, received.record.value);
    }
}
}
}

#[rustfmt::skip]
mod client_readme_4 {
fn main() {
use jangbu_client::{Consumer, Result};

async fn work(subscribed: Consumer) -> Result<()> {
    let mut streams = subscribed.into_partition_streams();
    loop {
        let mut stream = streams.next_stream().await?;
        tokio::spawn(async move {
            while let Some(received) = stream.next_record().await.transpose() {
                match received {
                    Ok(received) => println!("{}: {}", stream.partition(), received.offset),
                    Err(error) => return eprintln!("{}: {error}", stream.partition()),
                }
            }
        });
    }
}
}
}

#[rustfmt::skip]
mod client_readme_5 {
fn main() {
use std::time::Duration;

use jangbu_client::{Acknowledgement, Client, Result, ShareConfig};

async fn work(client: &Client) -> Result<()> {
    let mut consumer = client.share_consumer(ShareConfig::new("workers"), ["jobs"])?;
    loop {
        for job in consumer.poll(Duration::from_secs(1)).await? {
            println!("delivery {}: {:?}", job.delivery_count, job.received.record.value);
            consumer.acknowledge(&job, Acknowledgement::Accept);
        }
        for failed in consumer.commit().await.failures {
            println!("{:?} may be delivered again: {}", failed.offsets, failed.error);
        }
    }
}
}
}

#[rustfmt::skip]
mod client_readme_6 {
fn main() {
use jangbu_client::{Client, Record, TransactionConfig, TransactionResult};

async fn transfer(client: &Client) -> TransactionResult<()> {
    let mut producer = client.transactional_producer(TransactionConfig::new("bank-1")).await?;
    producer.begin().await?;
    producer.send("debits", Record::new(Some("ada"), "10")).await?;
    producer.send("credits", Record::new(Some("bob"), "10")).await?;
    producer.commit().await
}
}
}

#[rustfmt::skip]
mod client_readme_7 {
fn main() {
use jangbu_client::{Client, Config, Result, Sasl, Security, TlsConfig};

async fn connect(password: String) -> Result<Client> {
    let security = Security::default()
        .with_tls(&TlsConfig::default().with_ca_file("ca.pem"))?
        .with_sasl(Sasl::scram_sha_512("billing", password));
    Client::connect_with(Config::for_brokers("a.example:9093"), security).await
}
}
}

#[rustfmt::skip]
mod client_readme_8 {
fn main() {
#[tokio::test]
async fn orders_are_billed() -> jangbu_client::Result<()> {
    let cluster = jangbu_client::testing::TestCluster::start().await?;
    cluster.create_topic("orders", 3).await?;
    let client = cluster.client().await?;
    Ok(())
}
}
}

#[rustfmt::skip]
mod client_examples_admin {
//! Makes a topic, looks at it and at the cluster, and deletes it.
//!
//!     cargo run --release -p jangbu-client --example admin -- 127.0.0.1:9092 scratch

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use jangbu_client::{
    Client, Config, ConfigChange, ConfigResource, ConfigSource, NewTopic, Position, Result,
};

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "scratch".to_owned());
    run(&brokers, &topic).await
}

/// Leaves nothing behind.
pub(crate) async fn run(brokers: &str, topic: &str) -> Result<()> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: Some(3),
        configs: vec![("retention.ms".to_owned(), "60000".to_owned())],
        ..NewTopic::default()
    };
    client.create_topic(&new).await?;
    for partition in &client.topic(topic).await?.partitions {
        let end = client.offset(topic, partition.number, Position::Latest).await?;
        println!("partition {}: leader {:?}, end {end}", partition.number, partition.leader);
    }
    let of = ConfigResource::Topic(topic.to_owned());
    client.alter_configs(&of, &[ConfigChange::set("max.message.bytes", "2000000")]).await?;
    let configs = client.configs(&of).await?;
    for config in configs.iter().filter(|config| config.source == ConfigSource::Own) {
        println!("{} = {:?}", config.name, config.value);
    }
    println!("{} topics", client.list_topics().await?.len());
    client.delete_topic(topic).await
}
}

#[rustfmt::skip]
mod client_examples_consume {
//! Reads all partitions of a topic from the beginning to the end it has now.
//!
//!     cargo run --release -p jangbu-client --example consume -- 127.0.0.1:9092 greetings

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::time::Duration;

use jangbu_client::{Client, Config, ConsumerConfig, Position, Result};

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "greetings".to_owned());
    println!("{} records read", run(&brokers, &topic).await?);
    Ok(())
}

/// Returns how many records were read.
pub(crate) async fn run(brokers: &str, topic: &str) -> Result<usize> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let mut consumer = client.consumer(ConsumerConfig::default());
    let mut ends = Vec::new();
    for partition in &client.topic(topic).await?.partitions {
        let start = consumer.assign_at(topic, partition.number, Position::Earliest).await?;
        let end = client.offset(topic, partition.number, Position::Latest).await?;
        ends.push((partition.number, end));
        println!("partition {}: offsets {start} to {end}", partition.number);
    }
    let mut count = 0;
    while ends.iter().any(|(number, end)| consumer.position(topic, *number) < Some(*end)) {
        for received in consumer.poll(Duration::from_secs(1)).await? {
            if count < 5 {
                println!(
                    "partition {}, offset {}: {:?}",
                    received.partition, received.offset, received.record.value
                );
            }
            count += 1;
        }
    }
    Ok(count)
}
}

#[rustfmt::skip]
mod client_examples_database_offsets {
//! Keeps offsets in the same database as the results, so that each record counts exactly once across restarts.
//!
//!     cargo run --release -p jangbu-client --example database_offsets -- 127.0.0.1:9092 orders totals.db 1000
//!
//! A file stands in for the database; the comments have the SQL. The group only assigns the partitions.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jangbu_client::{
    Client, Config, ConsumerConfig, GroupConfig, ListenerResult, NewAssignment, Position,
    RebalanceListener,
};
use tokio::io::AsyncWriteExt;

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "orders".to_owned());
    let path = args.next().unwrap_or_else(|| "totals.db".to_owned());
    let count = args.next().and_then(|count| count.parse().ok()).unwrap_or(1000);
    let total = run(&brokers, &topic, Path::new(&path), count).await?;
    println!("the database has counted {total} records");
    Ok(())
}

/// `CREATE TABLE totals (partition int PRIMARY KEY, next_offset bigint, records bigint)`
struct Database(PathBuf);

impl Database {
    /// `SELECT next_offset, records FROM totals WHERE partition = $1`
    async fn load(&self, partition: i32) -> Result<Option<(i64, usize)>, Failure> {
        let row = match tokio::fs::read_to_string(self.0.join(partition.to_string())).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            row => row?,
        };
        let (offset, records) = row.split_once(' ').ok_or("invalid row")?;
        Ok(Some((offset.parse()?, records.parse()?)))
    }

    /// One transaction for the result and the offset. A real database also fences a member that has lost the partition:
    /// `UPDATE totals SET next_offset = $2, records = records + $3 WHERE partition = $1 AND next_offset <= $first_offset`
    async fn add(&self, partition: i32, next_offset: i64, records: usize) -> Result<(), Failure> {
        let total = self.load(partition).await?.map_or(0, |(_, total)| total) + records;
        let pending = self.0.join(format!("{partition}.new"));
        let mut file = tokio::fs::File::create(&pending).await?;
        file.write_all(format!("{next_offset} {total}").as_bytes()).await?;
        file.flush().await?;
        file.sync_all().await?;
        Ok(tokio::fs::rename(pending, self.0.join(partition.to_string())).await?)
    }
}

impl RebalanceListener for Database {
    /// Runs before the first fetch. If it fails, no record is read from a wrong offset.
    fn on_assign<'a>(&'a self, assignment: &'a mut NewAssignment) -> ListenerResult<'a> {
        Box::pin(async move {
            for partition in assignment.partitions() {
                match self.load(partition.partition).await? {
                    Some((offset, _)) => assignment.seek(&partition, offset),
                    None => assignment.seek_to(&partition, Position::Earliest),
                }
            }
            Ok(())
        })
    }
}

/// Stores at least `count` more records, and returns the total of the assigned partitions.
pub(crate) async fn run(
    brokers: &str,
    topic: &str,
    path: &Path,
    count: usize,
) -> Result<usize, Failure> {
    tokio::fs::create_dir_all(path).await?;
    let database = Arc::new(Database(path.to_owned()));
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let group = GroupConfig::new(format!("{topic}-totals")).with_auto_commit(None);
    let mut consumer = client.consumer(ConsumerConfig::default().with_group(group));
    consumer.listen(database.clone())?;
    consumer.subscribe(&[topic])?;
    let mut stored = 0;
    while stored < count {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        for run in records.chunk_by(|a, b| a.partition == b.partition) {
            let last = &run[run.len() - 1];
            database.add(last.partition, last.offset + 1, run.len()).await?;
        }
        stored += records.len();
    }
    let mut total = 0;
    for partition in consumer.assignment() {
        total += database.load(partition.partition).await?.map_or(0, |(_, records)| records);
    }
    consumer.close().await?;
    Ok(total)
}
}

#[rustfmt::skip]
mod client_examples_exactly_once {
//! Consumes, transforms and produces exactly once: the upper-case records and the offsets they were made from commit in one
//! transaction. Each running instance needs its own transactional id, which it keeps over restarts.
//!
//!     cargo run --release -p jangbu-client --example exactly_once -- 127.0.0.1:9092 greetings loud shouters shouter-1 1001

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_client::{
    Client, Config, ConsumerConfig, GroupConfig, GroupMetadata, Isolation, OffsetReset, Received,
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
    let mut consumer = client.consumer(ConsumerConfig {
        group: Some(GroupConfig { auto_commit: None, ..GroupConfig::new(group) }),
        offset_reset: OffsetReset::Earliest,
        isolation: Isolation::Committed,
        ..ConsumerConfig::default()
    });
    consumer.subscribe(&[from])?;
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
}

#[rustfmt::skip]
mod client_examples_group {
//! A member of a group: start it several times, and the members share the topic's partitions.
//!
//!     cargo run --release -p jangbu-client --example group -- 127.0.0.1:9092 greetings readers 100

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::pin::pin;
use std::sync::Arc;

use futures_util::StreamExt;
use jangbu_client::{
    Assignor, Client, Committer, Config, ConsumerConfig, GroupConfig, ListenerFuture, OffsetReset,
    RebalanceListener, Result, TopicPartition,
};

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "greetings".to_owned());
    let group = args.next().unwrap_or_else(|| "readers".to_owned());
    let count = args.next().and_then(|count| count.parse().ok()).unwrap_or(100);
    run(&brokers, &topic, &group, count).await
}

/// Says which partitions come and go.
struct Announce;

impl RebalanceListener for Announce {
    async fn on_assign(&self, added: &mut jangbu_client::NewAssignment) -> std::result::Result<(), jangbu_client::ListenerError> {
        Ok(added.partitions().iter().for_each(|place| println!("+ {place}")))
    }

    async fn on_revoke(&self, revocation: &jangbu_client::Revocation) {
        revocation.partitions().iter().for_each(|place| println!("- {place}"))
    }
}

/// Reads `count` records as a member of `group`, and commits them.
pub(crate) async fn run(brokers: &str, topic: &str, group: &str, count: usize) -> Result<()> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let mut consumer = client.consumer(ConsumerConfig {
        group: Some(GroupConfig {
            assignors: vec![Assignor::CooperativeSticky],
            auto_commit: None,
            ..GroupConfig::new(group)
        }),
        offset_reset: OffsetReset::Earliest,
        ..ConsumerConfig::default()
    });
    consumer.listen(Arc::new(Announce))?;
    consumer.subscribe(&[topic])?;
    {
        let mut records = pin!(consumer.records().take(count));
        while let Some(received) = records.next().await {
            let received = received?;
            println!(
                "partition {}, offset {}: {:?}",
                received.partition, received.offset, received.record.value
            );
        }
    }
    consumer.commit().await?;
    consumer.close().await
}
}

#[rustfmt::skip]
mod client_examples_parallel_workers {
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
    Client, CommitMode, Config, ConsumerConfig, GroupConfig, ListenerFuture, OffsetReset,
    RebalanceListener, Received, Revocation,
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
    fn on_revoke<'a>(&'a self, _: &'a Revocation) -> ListenerFuture<'a> {
        Box::pin(async { drop(self.0.acquire_many(WORKERS).await) })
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
    let config = ConsumerConfig::default().with_commit_mode(CommitMode::Processed).with_offset_reset(OffsetReset::Earliest);
    let mut consumer = client.consumer(config.with_group(GroupConfig::new(group)));
    let workers = Arc::new(Semaphore::new(WORKERS as usize));
    consumer.listen(Arc::new(Drain(Arc::clone(&workers))))?;
    consumer.subscribe(&[topic])?;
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
}

#[rustfmt::skip]
mod client_examples_produce {
//! Writes records, alone and in bulk, and says where they are.
//!
//!     cargo run --release -p jangbu-client --example produce -- 127.0.0.1:9092 greetings

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use jangbu_client::{Client, Compression, Config, ProducerConfig, Record, Result};

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "greetings".to_owned());
    println!("{} records acknowledged", run(&brokers, &topic).await?);
    Ok(())
}

/// Returns how many records were acknowledged.
pub(crate) async fn run(brokers: &str, topic: &str) -> Result<u64> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let producer = client.producer(ProducerConfig {
        compression: Compression::Zstd,
        compression_level: Some(1),
        ..ProducerConfig::default()
    });

    // One record, and where it went.
    let delivery = producer.send(topic, Record::new(Some("en"), "hello")).await?.await?;
    println!("hello: partition {}, offset {:?}", delivery.partition, delivery.offset);

    // Many records under one lock, with one answer.
    let numbers: Vec<Record> =
        (0..1000).map(|number| Record::from_value(number.to_string())).collect();
    for part in producer.send_batch(topic, None, &numbers).await?.await? {
        println!(
            "{} records: partition {}, first offset {:?}",
            part.count, part.partition, part.first_offset
        );
    }

    // Nothing is lost: whatever was taken is acknowledged or given up when this returns.
    Ok(producer.close().await.records)
}
}

#[rustfmt::skip]
mod client_examples_schema {
//! Writes Avro records with two versions of a schema, and reads them all as the newer one.
//!
//!     cargo run --release -p jangbu-client --features schema --example schema -- \
//!         127.0.0.1:9092 http://127.0.0.1:9600/registry departures

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use jangbu_client::schema::{
    AvroDecoder, AvroEncoder, Definition, Framed, Registry, RegistryConfig, SchemaType, Source,
};
use jangbu_client::{Client, Config, ConsumerConfig, ProducerConfig, Record};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const OLD: &str = r#"{"type": "record", "name": "Flight", "fields": [
    {"name": "origin", "type": "string"}
]}"#;
const NEW: &str = r#"{"type": "record", "name": "Flight", "fields": [
    {"name": "origin", "type": "string"},
    {"name": "gate", "type": "string", "default": "unknown"}
]}"#;

#[derive(Serialize)]
struct OldFlight {
    origin: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Flight {
    origin: String,
    gate: String,
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let urls = args.next().unwrap_or_else(|| "http://127.0.0.1:9600/registry".to_owned());
    let topic = args.next().unwrap_or_else(|| "departures".to_owned());
    run(&brokers, &urls, &topic).await.map(drop)
}

/// Returns the gate of each flight that was read.
pub(crate) async fn run(brokers: &str, urls: &str, topic: &str) -> Result<Vec<String>> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let registry = Registry::new(RegistryConfig::for_urls(urls))?;
    let subject = format!("{topic}-value");

    // The registry accepts the second version because its new field has a default.
    let [old, new] = [OLD, NEW].map(|text| Definition::new(SchemaType::Avro, text));
    let old_encoder = AvroEncoder::new(&registry, &subject, Source::Register(old)).await?;
    let new_encoder = AvroEncoder::new(&registry, &subject, Source::Register(new.clone())).await?;
    let values = [
        old_encoder.encode(&OldFlight { origin: "ICN".into() })?,
        new_encoder.encode(&Flight { origin: "JFK".into(), gate: "B22".into() })?,
    ];

    let producer = client.producer(ProducerConfig::default());
    let mut consumer = client.consumer(ConsumerConfig::default());
    let decoder = AvroDecoder::with_reader(&registry, &new).await?;
    let mut gates = Vec::new();
    for value in values {
        let written = producer.send(topic, Record::new(Some("KE81"), value)).await?.await?;
        let offset = written.offset.ok_or("the broker reported no offset")?;
        consumer.assign(topic, written.partition, offset);
        // A tombstone has no value to decode.
        if let Some(framed) = Framed::value(&consumer.next_record().await?.record)? {
            let flight: Flight = decoder.decode_framed(&framed).await?;
            println!("written with schema {}: {flight:?}", framed.tag);
            gates.push(flight.gate);
        }
    }
    Ok(gates)
}
}

#[rustfmt::skip]
mod client_examples_transform {
//! Consumes, transforms and produces: upper case of one topic into another. Whatever fails, every record gets there
//! at least once, because what was read is committed after what was made of it is acknowledged.
//!
//!     cargo run --release -p jangbu-client --example transform -- 127.0.0.1:9092 greetings loud shouters 1001

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::time::Duration;

use jangbu_client::{
    Client, Config, ConsumerConfig, GroupConfig, OffsetReset, ProducerConfig, Record, Result,
};

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let from = args.next().unwrap_or_else(|| "greetings".to_owned());
    let to = args.next().unwrap_or_else(|| "loud".to_owned());
    let group = args.next().unwrap_or_else(|| "shouters".to_owned());
    let count = args.next().and_then(|count| count.parse().ok()).unwrap_or(1001);
    println!("{} records", run(&brokers, &from, &to, &group, count).await?);
    Ok(())
}

/// Goes on until `count` records or more have been written.
pub(crate) async fn run(
    brokers: &str,
    from: &str,
    to: &str,
    group: &str,
    count: usize,
) -> Result<usize> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let producer = client.producer(ProducerConfig::default());
    let mut consumer = client.consumer(ConsumerConfig {
        group: Some(GroupConfig { auto_commit: None, ..GroupConfig::new(group) }),
        offset_reset: OffsetReset::Earliest,
        ..ConsumerConfig::default()
    });
    consumer.subscribe(&[from])?;
    let mut written = 0;
    while written < count {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        let loud: Vec<Record> = records
            .into_iter()
            .map(|received| Record {
                value: received.record.value.map(|value| value.to_ascii_uppercase().into()),
                ..received.record
            })
            .collect();
        producer.send_batch(to, None, &loud).await?.await?;
        consumer.commit().await?;
        written += loud.len();
    }
    producer.close().await;
    consumer.close().await?;
    Ok(written)
}
}

#[rustfmt::skip]
mod client_examples_web_service {
//! A web service that produces each `POST /orders`, counts the orders in a consumer group, and shuts down without losing any.
//!
//!     cargo run --release -p jangbu-client --example web_service -- 127.0.0.1:9092 orders 127.0.0.1:8080
//!     curl -d 'two apples' 127.0.0.1:8080/orders; curl 127.0.0.1:8080/orders

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use jangbu_client::{
    Bytes, Client, Config, Consumer, ConsumerConfig, GroupConfig, OffsetReset, Producer,
    ProducerConfig, Record,
};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "orders".to_owned());
    let address = args.next().unwrap_or_else(|| "127.0.0.1:8080".to_owned());
    let interrupted = async { drop(tokio::signal::ctrl_c().await) };
    let count = run(&brokers, &topic, TcpListener::bind(address).await?, interrupted).await?;
    println!("counted {count} orders");
    Ok(())
}

struct Service {
    producer: Producer,
    topic: String,
    counted: AtomicU64,
}

/// Serves until `shutdown`, and returns how many orders it has consumed.
pub(crate) async fn run(
    brokers: &str,
    topic: &str,
    listener: TcpListener,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Result<u64, Failure> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let producer = client.producer(ProducerConfig::default());
    let service = Arc::new(Service { producer, topic: topic.to_owned(), counted: 0.into() });
    let config = ConsumerConfig::default().with_offset_reset(OffsetReset::Earliest);
    let mut consumer =
        client.consumer(config.with_group(GroupConfig::new(format!("{topic}-counter"))));
    consumer.subscribe(&[topic])?;

    let routes = axum::Router::new().route("/orders", post(add).get(count));
    let (stop, stopped) = oneshot::channel::<()>();
    let serving = async {
        // Requests in progress finish first, each with its acknowledgement.
        let app = routes.with_state(Arc::clone(&service));
        axum::serve(listener, app).with_graceful_shutdown(shutdown).await?;
        service.producer.close().await;
        drop(stop);
        Ok(())
    };
    tokio::try_join!(serving, consume(consumer, &service, stopped))?;
    Ok(service.counted.load(Ordering::Relaxed))
}

async fn add(State(service): State<Arc<Service>>, order: Bytes) -> (StatusCode, String) {
    let sent =
        async { service.producer.send(&service.topic, Record::from_value(order)).await?.await };
    match sent.await {
        Ok(delivered) => (StatusCode::CREATED, format!("partition {}\n", delivered.partition)),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

async fn count(State(service): State<Arc<Service>>) -> String {
    format!("{}\n", service.counted.load(Ordering::Relaxed))
}

async fn consume(
    mut consumer: Consumer,
    service: &Service,
    mut stopped: oneshot::Receiver<()>,
) -> Result<(), Failure> {
    loop {
        tokio::select! {
            _ = &mut stopped => break,
            received = consumer.next_record() => {
                received?;
                service.counted.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
    // Commits what was counted, and leaves the group so that another instance takes over at once.
    Ok(consumer.close().await?)
}
}

#[rustfmt::skip]
mod client_examples_worker {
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
}

#[rustfmt::skip]
mod docs_reference_key_lookups_1 {
fn main() {
use jangbu_client::{Client, KeyQuery, Result};

async fn print_user(client: &Client) -> Result<()> {
    let found = client.get("users", "eu-17").await?; // None if the key is missing or deleted
    println!("{:?}", found.map(|found| found.record.value));

    let search = client.search("users", &KeyQuery::key("eu-17")).await?;
    println!("{:?}, warning: {:?}", search.answer.records.first(), search.warning());
    Ok(())
}
}
}

#[rustfmt::skip]
mod engine_readme_1 {
use jangbu_engine::embedded::{Result, Store};

fn main() -> Result<()> {
    let orders = Store::open("data")?.log("orders")?;
    println!("synced at offset {}", orders.append("3 apples")?);
    for record in orders.read(orders.start()) { // also those of earlier runs
        println!("{}", String::from_utf8_lossy(record?.value()));
    }
    Ok(())
}
}

#[rustfmt::skip]
mod engine_examples_follow {
//! Four threads append to one log, and the main thread follows it.
//!
//! Usage: `cargo run -p jangbu-engine --example follow -- DIR`
#![allow(clippy::print_stdout, reason = "an example")]

use std::thread;
use std::time::Duration;

use jangbu_engine::embedded::{LogOptions, Store};

const WRITERS: u64 = 4;
const JOBS: u64 = 250;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let store = Store::open(std::env::args().nth(1).ok_or("usage: follow DIR")?)?;
    let jobs =
        store.log_with("jobs", LogOptions::new().retention_time(Duration::from_secs(3600)))?;
    let mut records = jobs.read(jobs.end());
    let end = records.position() + WRITERS * JOBS;
    let write = |writer| {
        let jobs = jobs.clone();
        thread::spawn(move || {
            (0..JOBS)
                .try_for_each(|job| jobs.append(format!("job {job} of writer {writer}")).map(drop))
        })
    };
    let writers: Vec<_> = (0..WRITERS).map(write).collect();
    while records.position() < end && jobs.wait(records.position(), Duration::from_secs(10))? {
        for record in &mut records {
            let record = record?;
            println!("{}: {}", record.offset(), String::from_utf8_lossy(record.value()));
        }
    }
    for writer in writers {
        writer.join().map_err(|_| "a writer has panicked")??;
    }
    println!("{} appends shared {} syncs", WRITERS * JOBS, store.stats().syncs);
    Ok(store.close()?)
}
}

#[rustfmt::skip]
mod engine_examples_table {
//! A key-value table in a compacted log.
//!
//! Usage: `cargo run -p jangbu-engine --example table -- DIR (set KEY VALUE | get KEY | delete KEY)`
#![allow(clippy::print_stdout, reason = "an example")]

use jangbu_engine::embedded::{LogOptions, NewRecord, Store};

const USAGE: &str = "usage: table DIR (set KEY VALUE | get KEY | delete KEY)";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, command, key, rest @ ..] = args.as_slice() else { return Err(USAGE.into()) };
    let table = Store::open(dir)?.log_with("table", LogOptions::new().compacted(true))?;
    match (command.as_str(), rest) {
        ("set", [value]) => {
            println!("stored at offset {}", table.append(NewRecord::keyed(key, value))?)
        }
        ("delete", []) => {
            println!("deleted at offset {}", table.append(NewRecord::tombstone(key))?)
        }
        ("get", []) => {
            println!("{}", String::from_utf8_lossy(table.get(key)?.ok_or("no such key")?.value()))
        }
        _ => return Err(USAGE.into()),
    }
    Ok(())
}
}

// SHA-256 of the text above: a00a5f30ea7f42f2adc0c641f3a1b82ea72cc0c4f3b96c6e35406b396b2f7e8c

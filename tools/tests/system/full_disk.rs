//! A disk that fills up: records are refused before it is full, and taken again once there is space.
//!
//! Each node has a small tmpfs in a private mount namespace, which needs a user namespace, root or sudo. Only the mount is
//! privileged: the node runs as the calling user.

mod balance;
mod budget;
mod recovery;
mod run;
mod site;
mod volumes;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use jangbu_client::{
    Client, Config, ConsumerConfig, NewTopic, Position, Producer, ProducerConfig, Record,
};
use site::Volume;

use crate::harness::Serve;

/// Of the tmpfs, in MiB.
const DISK_MIB: usize = 192;
const RECORD_BYTES: usize = 100_000;

/// Incompressible, so that a record takes its full size on disk.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let words = (0_u64..).map(|at| BuildHasherDefault::<DefaultHasher>::new().hash_one(at));
    words.flat_map(u64::to_be_bytes).take(RECORD_BYTES).collect()
});

fn record(number: usize) -> Record {
    let mut value = number.to_string().into_bytes();
    value.push(b' ');
    value.extend_from_slice(&NOISE[value.len()..]);
    Record::new(None::<Vec<u8>>, value)
}

fn producer(client: &Client, delivery_timeout: Duration) -> Producer {
    client.producer(ProducerConfig { delivery_timeout, ..ProducerConfig::default() })
}

/// Writes until a record is refused because the disk is nearly full; the numbers of those that were acknowledged.
async fn fill(client: &Client, topic: &str) -> Vec<usize> {
    let producer = producer(client, Duration::from_secs(3));
    let (mut acknowledged, mut unknown) = (Vec::new(), 0);
    for number in 0..10 * DISK_MIB {
        let delivery = producer.send_to(topic, Some(0), record(number)).await.unwrap();
        match delivery.await.map_err(|error| error.to_string()) {
            Ok(_) => acknowledged.push(number),
            Err(why) if why.contains("nearly full") => return acknowledged,
            // A machine that stands still for some seconds responds too late. The record may be there.
            Err(why) => {
                unknown += 1;
                assert!(unknown < 20, "after {} records: {why}", acknowledged.len());
            }
        }
    }
    panic!("{} records fitted on {DISK_MIB} MiB", acknowledged.len());
}

/// The numbers of the records in a topic.
async fn numbers(client: &Client, topic: &str) -> Vec<usize> {
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(topic, 0, 0);
    let end = client.offset(topic, 0, Position::Latest).await.unwrap();
    let count = usize::try_from(end).unwrap();
    let mut found = Vec::new();
    let begun = Instant::now();
    while found.len() < count && begun.elapsed() < Duration::from_secs(60) {
        for received in consumer.poll(Duration::from_secs(1)).await.unwrap() {
            let value = received.record.value.unwrap();
            let number = value.split(|byte| *byte == b' ').next().unwrap();
            found.push(str::from_utf8(number).unwrap().parse().unwrap());
        }
    }
    found
}

async fn create(client: &Client, name: &str) {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: Some(1),
        replication_factor: None,
        configs: Vec::new(),
    };
    client.create_topic(&topic).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_before_it_is_full_and_takes_records_again_when_there_is_space() {
    let dir = tempfile::tempdir().unwrap();
    let volume = Volume::mount(dir.path(), DISK_MIB);
    let config = dir.path().join("node.toml");
    std::fs::write(&config, "retention_check_ms = 200\n").unwrap();
    let serve = Serve::new().data(&volume.data_dir());
    let mut node = serve.flags(&["--config", config.to_str().unwrap()]).start();
    let client = Client::connect(Config::for_brokers(node.kafka())).await.unwrap();
    create(&client, "kept").await;
    create(&client, "filler").await;
    let early = producer(&client, Duration::from_secs(60));
    for number in 0..20 {
        early.send_to("kept", Some(0), record(number)).await.unwrap().await.unwrap();
    }
    for round in 0..3 {
        let filled = fill(&client, "filler").await;
        let count = filled.len();
        assert!(count * RECORD_BYTES > DISK_MIB << 18, "a quarter at least: {count} records");
        assert!(node.is_running(), "the node lives");
        assert_eq!(numbers(&client, "kept").await.len(), 20 + round, "reads go on");
        let mut found = numbers(&client, "filler").await;
        found.retain(|number| filled.contains(number));
        assert_eq!(found, filled, "round {round}");
        client.delete_topic("filler").await.unwrap();
        // Nobody tells the producer: its record waits and goes through once there is space.
        let patient = producer(&client, Duration::from_secs(60));
        patient.send_to("kept", Some(0), record(20 + round)).await.unwrap().await.unwrap();
        create(&client, "filler").await;
    }
    assert_eq!(numbers(&client, "kept").await, (0..23).collect::<Vec<_>>());
}

//! A disk that fills up: records are refused before it is full, and taken again once there is room.
//!
//! The node runs on a small tmpfs in a mount namespace of its own, which needs a user namespace, root or sudo. Only the mount is
//! privileged: the node runs as the calling user.

mod budget;
mod site;
mod volumes;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use jangbu_client::{
    Client, Config, ConsumerConfig, NewTopic, Position, Producer, ProducerConfig, Record,
};
use serde_json::Value;

/// Of the tmpfs, in MiB.
const DISK_MIB: usize = 192;
const RECORD_BYTES: usize = 100_000;
const CANNOT_MOUNT: &str =
    "mounting a tmpfs needs a user namespace, root, or sudo without a prompt";

/// A command that mounts a tmpfs in a new mount namespace, prints its process id, and executes its further arguments.
fn with_tmpfs(point: &Path, mib: usize) -> Command {
    let user = point.metadata().unwrap();
    let unshare = ["unshare", "--mount", "--propagation", "private"];
    let mount = r#"mount -t tmpfs -o size="$0"m tmpfs "$1" && shift && exec "$@""#;
    let mounting = |before: &[&str], after: &[&str]| {
        let mut command = Command::new("env");
        command.args(before).args(unshare).args(after);
        command.args(["sh", "-c", mount, &mib.to_string()]).arg(point);
        command
    };
    let unprivileged = || mounting(&[], &["--map-root-user"]);
    let mut command = if user.uid() == 0 {
        mounting(&[], &[])
    } else if unprivileged().arg("true").output().unwrap().status.success() {
        unprivileged()
    } else {
        let mut command = mounting(&["sudo", "-n"], &[]);
        let (uid, gid) = (format!("--reuid={}", user.uid()), format!("--regid={}", user.gid()));
        command.args(["setpriv", &uid, &gid, "--clear-groups"]);
        command
    };
    command.args(["sh", "-c", r#"echo $$ && exec "$@""#, "sh"]);
    command
}

struct Node {
    child: Child,
    /// Of the node itself; `child` may be sudo.
    pid: String,
    kafka: String,
}

impl Node {
    fn start(dir: &Path) -> Self {
        let settings = dir.join("node.toml");
        std::fs::write(&settings, "retention_check_ms = 200\n").unwrap();
        let mount = dir.join("disk");
        std::fs::create_dir(&mount).unwrap();
        let mut child = with_tmpfs(&mount, DISK_MIB)
            .args([env!("CARGO_BIN_EXE_jangbu"), "serve", "--json"])
            .args(["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--config"])
            .args([settings.as_path(), Path::new("--data"), &mount.join("data")])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        let pid = lines.next().expect(CANNOT_MOUNT);
        let banner: Value = serde_json::from_str(&lines.next().expect("the node starts")).unwrap();
        Self { child, pid, kafka: banner["kafka"].as_str().unwrap().to_owned() }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            let _ = Command::new("kill").args(["-KILL", &self.pid]).status();
        }
        let _ = self.child.wait();
    }
}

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
            // A machine that stands still for some seconds answers too late. The record may be there.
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
async fn a_full_disk_refuses_before_it_is_full_and_takes_records_again_when_there_is_room() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start(dir.path());
    let client = Client::connect(Config::for_brokers(&node.kafka)).await.unwrap();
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
        assert!(node.child.try_wait().unwrap().is_none(), "the node lives");
        assert_eq!(numbers(&client, "kept").await.len(), 20 + round, "reads go on");
        let mut found = numbers(&client, "filler").await;
        found.retain(|number| filled.contains(number));
        assert_eq!(found, filled, "round {round}");
        client.delete_topic("filler").await.unwrap();
        // Nobody tells the producer: its record waits and goes through once there is room.
        let patient = producer(&client, Duration::from_secs(60));
        patient.send_to("kept", Some(0), record(20 + round)).await.unwrap().await.unwrap();
        create(&client, "filler").await;
    }
    assert_eq!(numbers(&client, "kept").await, (0..23).collect::<Vec<_>>());
}

//! `jangbu_client::testing` starts, breaks and removes real brokers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

use jangbu_client::testing::{TestCluster, TestClusterBuilder};
use jangbu_client::{
    BrokerId, Client, Config, ConfigResource, ConsumerConfig, Error, GroupConfig, OffsetReset,
    Position, ProducerConfig, Record,
};
use tempfile::TempDir;

const BINARY: &str = env!("CARGO_BIN_EXE_jangbu");
const FIRST: BrokerId = BrokerId(1);
/// Ends a test that would otherwise hang.
const WAIT_MAX: Duration = Duration::from_secs(60);

fn builder() -> TestClusterBuilder {
    TestCluster::builder().with_binary(BINARY)
}

async fn produce(cluster: &TestCluster, value: &'static str) {
    let producer = cluster.client().await.unwrap().producer(ProducerConfig::default());
    producer.send("orders", Record::new(None::<&str>, value)).await.unwrap().await.unwrap();
}

async fn end_offset(cluster: &TestCluster) -> i64 {
    cluster.client().await.unwrap().offset("orders", 0, Position::Latest).await.unwrap()
}

async fn broker_config(cluster: &TestCluster, name: &str) -> String {
    let client = cluster.client().await.unwrap();
    let configs = client.configs(&ConfigResource::Broker(FIRST)).await.unwrap();
    configs.into_iter().find(|entry| entry.name == name).unwrap().value.unwrap()
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Sends a signal with the shell's `kill`. Signal 0 tests whether the process exists.
fn signal(name: &str, pid: &str) -> bool {
    let mut kill = Command::new("sh");
    kill.args(["-c", r#"kill -s "$0" "$1""#, name, pid]).stderr(Stdio::null());
    kill.status().unwrap().success()
}

#[tokio::test]
async fn a_broker_keeps_its_data_across_a_restart_and_is_removed_on_drop() {
    // Spawning it also proves that the future is `Send`.
    let cluster = tokio::spawn(builder().start()).await.unwrap().unwrap();
    assert_eq!(cluster.brokers(), [FIRST]);
    assert_eq!(broker_config(&cluster, "group.initial.rebalance.delay.ms").await, "0");
    cluster.create_topic("orders", 1).await.unwrap();
    produce(&cluster, "kept").await;

    cluster.kill(FIRST).unwrap();
    assert!(TcpStream::connect(cluster.address(FIRST)).is_err());
    assert!(matches!(cluster.freeze(FIRST), Err(Error::Invalid(_))));
    cluster.check().expect("a requested kill is not a failure");
    cluster.restart(FIRST).await.unwrap();

    let config = ConsumerConfig::default()
        .with_group(GroupConfig::new("readers"))
        .with_offset_reset(OffsetReset::Earliest);
    let mut consumer = cluster.client().await.unwrap().consumer(config);
    consumer.subscribe(["orders"]).unwrap();
    let received = consumer.poll(WAIT_MAX).await.unwrap();
    assert_eq!(received[0].record.value.as_deref(), Some(&b"kept"[..]));

    let pid = cluster.process_id(FIRST).unwrap().to_string();
    let dir = cluster.data_dir(FIRST).parent().unwrap().to_owned();
    drop(cluster);
    assert!(!signal("0", &pid));
    assert!(!dir.exists());
}

#[tokio::test]
async fn a_frozen_broker_is_silent_and_a_cluster_restarts_one_by_one_after_an_outage() {
    let cluster = builder().with_brokers(3).start().await.unwrap();
    cluster.create_topic("orders", 1).await.unwrap();
    let topic = cluster.client().await.unwrap().topic("orders").await.unwrap();
    assert_eq!(topic.partitions[0].replicas.len(), 3);
    produce(&cluster, "replicated").await;

    cluster.freeze(FIRST).unwrap();
    let config = Config::for_brokers(cluster.address(FIRST));
    let connect = Client::connect(config);
    assert!(tokio::time::timeout(Duration::from_millis(100), connect).await.is_err());
    cluster.thaw(FIRST).unwrap();
    let config = Config::for_brokers(cluster.address(FIRST));
    Client::connect(config).await.unwrap();

    for broker in cluster.brokers() {
        cluster.kill(broker).unwrap();
    }
    for broker in cluster.brokers() {
        cluster.restart(broker).await.unwrap();
    }
    assert_eq!(end_offset(&cluster).await, 1);
}

#[tokio::test]
async fn flags_override_the_defaults_and_an_unrequested_exit_is_reported() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("cluster.toml");
    fs::write(&file, "broker_configs = { 'group.initial.rebalance.delay.ms' = 7 }").unwrap();
    let builder = builder().with_args(["--memory", "48MiB", "--apply"]).with_args([&file]);
    let cluster = builder.start().await.unwrap();
    assert!(cluster.log(FIRST).contains("48 MiB"));
    assert_eq!(broker_config(&cluster, "group.initial.rebalance.delay.ms").await, "7");

    assert!(signal("KILL", &cluster.process_id(FIRST).unwrap().to_string()));
    let error = cluster.wait_for_failure().await.to_string();
    assert!(error.contains("broker 1 exited (signal: 9"), "{error}");
}

#[tokio::test]
async fn a_failed_start_says_why() {
    let error = async |builder: TestClusterBuilder| builder.start().await.unwrap_err().to_string();
    let bad_flag = error(builder().with_brokers(3).with_args(["--no-such-flag"])).await;
    assert!(bad_flag.contains("unexpected argument '--no-such-flag'"), "{bad_flag}");
    let missing = error(builder().with_binary("/nonexistent/jangbu")).await;
    assert!(missing.contains("/nonexistent/jangbu") && missing.contains("JANGBU_BINARY"));
    assert!(error(builder().with_brokers(0)).await.contains("1 to 32 brokers"));
    assert!(error(builder().with_start_timeout(Duration::ZERO)).await.contains("was not ready"));
}

#[tokio::test]
async fn a_cancelled_start_leaves_nothing_behind() {
    let dir = TempDir::new().unwrap();
    let (script, report) = (dir.path().join("never-ready"), dir.path().join("report"));
    let text = "#!/bin/sh\nfor data; do :; done\necho $$ \"$data\" >\"$REPORT\"\nexec sleep 600\n";
    // If this process wrote it, another test's fork could hold it open and cause ETXTBSY.
    let write = r#"printf %s "$0" >"$1" && chmod +x "$1""#;
    assert!(Command::new("sh").args(["-c", write, text]).arg(&script).status().unwrap().success());
    let read_report = || fs::read_to_string(&report).unwrap_or_default();
    tokio::select! {
        result = builder().with_binary(&script).with_env("REPORT", &report).start() => {
            panic!("the start ended: {result:?}")
        }
        () = until("the script runs", || read_report().ends_with('\n')) => {}
    }
    let report = read_report();
    let (pid, data_dir) = report.trim_end().split_once(' ').unwrap();
    assert!(!signal("0", pid));
    assert!(!Path::new(data_dir).parent().unwrap().exists());
}

/// Runs itself as a child process, which starts a cluster and is then killed.
#[tokio::test]
async fn a_killed_test_process_leaves_nothing_behind_and_its_variables_are_ignored() {
    if env::var_os("TEST_CLUSTER_CHILD").is_some() {
        let cluster = TestCluster::start().await.unwrap();
        cluster.freeze(FIRST).unwrap();
        let line = format!("\nstarted {}\n", cluster.address(FIRST));
        std::io::stdout().write_all(line.as_bytes()).unwrap();
        let _ = std::io::stdin().read(&mut [0]);
        return;
    }
    let dir = TempDir::new().unwrap();
    let mut child = Command::new(env::current_exe().unwrap())
        .args(["--exact", std::thread::current().name().unwrap()])
        .envs([("TEST_CLUSTER_CHILD", "1"), ("JANGBU_BINARY", BINARY)])
        .env("JANGBU_CONFIG", "/nonexistent/node.toml")
        .env("TMPDIR", dir.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let address = lines.find_map(|line| Some(line.strip_prefix("started ")?.to_owned()));
    let entries = || fs::read_dir(dir.path()).unwrap().count();
    let mut connection = TcpStream::connect(address.expect("the child starts a broker")).unwrap();
    assert_eq!(entries(), 1);

    child.kill().unwrap();
    child.wait().unwrap();
    until("the data is deleted", || entries() == 0).await;
    connection.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let closed = connection.read(&mut [0]).map_err(|error| error.kind());
    assert!(matches!(closed, Ok(0) | Err(std::io::ErrorKind::ConnectionReset)), "{closed:?}");
}

//! Every `JANGBU_*` and `KAFKA_*` variable takes effect or is named, and so is a quota that only looks like a default.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use jangbu_client::{Client, Config, Execution, QuotaEntity};
use tempfile::tempdir;

use super::start;
use crate::harness::{Cli, Node, Serve, jangbu};

/// Asserts the values of configs of a broker or topic.
#[track_caller]
fn assert_configs(node: &Node, resource: [&str; 2], expected: &[[&str; 2]]) {
    let text = node.ok(&["config", "describe", resource[0], resource[1], "--all"]);
    for pair in expected {
        let has = |line: &str| line.split_whitespace().take(2).eq(*pair);
        assert!(text.lines().any(has), "{pair:?} is not in\n{text}");
    }
}

#[test]
fn a_variable_overrides_the_file_and_an_unknown_one_only_warns() {
    let dir = tempdir().unwrap();
    let file = dir.path().join("node.toml");
    std::fs::write(&file, "num_partitions = 2\nauto_create_topics = false").unwrap();
    let mut command = jangbu();
    command.env(OsStr::from_bytes(b"JANGBU_\xff"), OsStr::from_bytes(b"\xfe"));
    command.envs([
        ("JANGBU_CONFIG", file.to_str().unwrap()),
        ("JANGBU_NUM_PARTITIONS", "4"),
        ("JANGBU_HEAL_AFTER_MS", "5000"),
        ("JANGBU_MEMROY", "hunter2"),
        ("KAFKA_NUM_PARTITIONS", "hunter2"),
    ]);
    let node = Serve::through(command).small().line("--heal-after 7s").start();
    let expected = [
        ["num.partitions", "4"],
        ["auto.create.topics.enable", "false"],
        ["jangbu.heal.after.ms", "7000"],
    ];
    assert_configs(&node, ["broker", "1"], &expected);
    let log = node.log();
    assert!(log.contains("JANGBU_MEMROY is ignored; did you mean JANGBU_MEMORY?"));
    assert!(log.contains("JANGBU_\u{fffd} is ignored"));
    assert!(log.contains("ignored: KAFKA_NUM_PARTITIONS; ") && log.contains("--kafka-variables"));
    assert!(!log.contains("hunter2"));
}

#[test]
fn an_invalid_value_is_reported_under_the_variable_or_flag_that_gave_it() {
    for (flags, source) in
        [(&[][..], "JANGBU_MEMORY (--memory)"), (&["--memory=lots"], "'--memory <")]
    {
        let output = jangbu().arg("serve").args(flags).env("JANGBU_MEMORY", "lots").output();
        let (code, text) = output.map(|it| (it.status.code(), it.stderr)).unwrap();
        let text = String::from_utf8(text).unwrap();
        assert!(code == Some(2) && text.contains(source), "{text}");
    }
}

#[test]
fn kafkas_variables_replace_the_images_listener_but_no_other_setting_of_the_node() {
    let dir = tempdir().unwrap();
    let mut command = jangbu();
    command.envs([
        ("JANGBU_KAFKA_VARIABLES", "true"),
        ("JANGBU_IMAGE_LISTEN", "127.0.0.1:0"),
        ("JANGBU_NUM_PARTITIONS", "2"),
        ("KAFKA_LISTENERS", "INSIDE://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "INSIDE:PLAINTEXT"),
        ("KAFKA_LOG_DIRS", dir.path().to_str().unwrap()),
        ("KAFKA_CFG_NODE_ID", "7"),
        ("KAFKA_NUM_PARTITIONS", "6"),
        ("KAFKA_BROKER_RACK", "a"),
        ("KAFKA_CFG_NUM_IO_THREDS", "1"),
        ("KAFKA_LOG_RETENTION_HOURS", "2"),
    ]);
    let node =
        Serve::through(command).bare().small().line("--json --http 127.0.0.1:0 --rack b").start();
    assert_eq!(node.banner["listeners"][0]["name"], "INSIDE");
    assert_eq!(node.banner["data"], dir.path().to_str().unwrap());
    assert!(dir.path().join("jangbu-kafka-variables").exists());
    assert_configs(&node, ["broker", "7"], &[["num.partitions", "2"], ["broker.rack", "b"]]);
    assert!(node.log().contains("KAFKA_NUM_PARTITIONS is overridden by JANGBU_NUM_PARTITIONS"));
    assert!(node.log().contains("KAFKA_BROKER_RACK is overridden by --rack"));
    assert!(node.log().contains("did you mean KAFKA_CFG_NUM_IO_THREADS?"));
    node.ok(&["topic", "create", "t"]);
    assert_configs(&node, ["topic", "t"], &[["retention.ms", "7200000"]]);
    node.ok(&["config", "set", "broker", "every", "log.retention.ms=5000"]);
    assert_configs(&node, ["topic", "t"], &[["retention.ms", "5000"]]);
}

#[tokio::test]
async fn a_quota_for_the_literal_name_default_gets_a_warning() {
    let dir = tempdir().unwrap();
    let (data, file) = (dir.path().join("data"), dir.path().join("cluster.toml"));
    let node = start(&data, &[]);
    std::fs::write(&file, "[[quotas]]\nuser = '<DEFAULT>'\nproducer_byte_rate = 1000").unwrap();
    let applied = node.run(&["apply", file.to_str().unwrap()]);
    let text = String::from_utf8([applied.stdout, applied.stderr].concat()).unwrap();
    assert!(applied.status.success() && text.contains("is a literal name"), "{text}");
    let client = Client::connect(Config::for_brokers(node.kafka())).await.unwrap();
    let entity = QuotaEntity([("client-id".to_owned(), Some("<default>".to_owned()))].into());
    let quota = [(entity, [("consumer_byte_rate".to_owned(), Some(1000.0))].into())];
    client.alter_quotas(&quota, Execution::Apply).await.unwrap().remove(0).unwrap();
    let exported = node.ok(&["cluster", "export"]);
    assert!(exported.contains("literal name") && !exported.contains("consumer_byte_rate"));
    let await_warnings = |node: Node| {
        node.await_log("user literally named <DEFAULT>");
        node.await_log("client-id literally named <default>");
    };
    await_warnings(node);
    await_warnings(start(&data, &[]));
}

//! Settings of topics, brokers and groups, and clusters that have names.

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Broker, assert_ended, error, lines};
use crate::harness::Cli;

/// What was set on a topic, broker or group itself. Kafka has settings for every broker from the start.
fn own(broker: &Broker, kind: &str, name: &str) -> Vec<Value> {
    let mut all = lines(&broker.ok(&["config", "describe", kind, name, "--json"]));
    all.retain(|setting| setting["source"] == "own");
    all
}

fn setting(name: &str, value: &str) -> Value {
    json!({ "name": name, "value": value, "source": "own", "read_only": false })
}

#[test]
fn settings_of_a_topic_are_set_shown_and_deleted() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let own = || own(&broker, "topic", topic);
    assert_eq!(own(), [] as [Value; 0]);
    let set = ["config", "set", "topic", topic, "retention.ms=5000", "segment.ms=1000"];
    assert_eq!(broker.ok(&set), "set retention.ms to 5000\nset segment.ms to 1000\n");
    let retention = setting("retention.ms", "5000");
    broker.shows(&vec![retention.clone(), setting("segment.ms", "1000")], own);
    broker.ok(&["config", "delete", "topic", topic, "segment.ms"]);
    broker.shows(&vec![retention], own);
    let all = lines(&broker.ok(&["config", "describe", "topic", topic, "--all", "--json"]));
    let segment = all.iter().find(|config| config["name"] == "segment.ms").unwrap();
    assert_eq!(segment["source"], "default");
}

#[test]
fn a_setting_that_is_refused_changes_nothing() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let set = ["config", "set", "topic", topic, "retention.ms=5000", "segment.ms=never"];
    let refused = broker.run(&set);
    assert_eq!(refused.status.code(), Some(1));
    assert!(error(&refused).contains("segment.ms"), "{}", error(&refused));
    assert_eq!(own(&broker, "topic", topic), [] as [Value; 0]);
    let cases = [
        (["topic", "nothing"], 5, "topic nothing does not exist"),
        (["broker", "first"], 5, "broker first does not exist"),
        (["broker", "77"], 5, "broker 77 does not exist"),
    ];
    for ([kind, name], code, expected) in cases {
        let output = broker.run(&["config", "set", kind, name, "retention.ms=5000"]);
        assert_eq!(output.status.code(), Some(code), "{}", error(&output));
        assert!(error(&output).contains(expected), "{}", error(&output));
    }
}

/// The only test that changes brokers, which it may share with the others.
#[test]
fn settings_of_brokers_and_groups_tell_where_they_come_from() {
    let broker = Broker::get();
    let status: Value = broker.ok(&["cluster", "status", "--json"]).parse().unwrap();
    let id = status["brokers"][0]["id"].to_string();
    let rate = "leader.replication.throttled.rate";
    let of = |name: &str| {
        let all = lines(&broker.ok(&["config", "describe", "broker", name, "--json"]));
        let rate = all.into_iter().find(|config| config["name"] == rate)?;
        Some((rate["value"].clone(), rate["source"].clone()))
    };
    let told = |value: &str, source: &str| Some((json!(value), json!(source)));
    broker.ok(&["config", "set", "broker", "every", &format!("{rate}=1000000")]);
    broker.shows(&told("1000000", "own"), || of("every"));
    broker.shows(&told("1000000", "every broker"), || of(&id));
    broker.ok(&["config", "set", "broker", &id, &format!("{rate}=2000000")]);
    broker.shows(&told("2000000", "own"), || of(&id));
    for name in ["every", &id] {
        broker.ok(&["config", "delete", "broker", name, rate]);
    }
    broker.shows(&None, || of("every"));

    let (group, timeout) = (&*broker.name, "consumer.session.timeout.ms");
    broker.ok(&["config", "set", "group", group, &format!("{timeout}=50000")]);
    broker.shows(&vec![setting(timeout, "50000")], || own(&broker, "group", group));
}

#[test]
fn a_cluster_is_asked_by_its_name() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let home = TempDir::new().unwrap();
    let jangbu = |args: &[&str]| {
        let mut command = crate::harness::jangbu();
        command.env_remove("XDG_CONFIG_HOME").env("HOME", home.path());
        command.args(args);
        command
    };
    let unnamed = jangbu(&["--cluster", "here", "topic", "list"]).output().unwrap();
    assert_ended(&unnamed, 5, ".config/jangbu/clusters.toml: unknown cluster here");

    std::fs::create_dir_all(home.path().join(".config/jangbu")).unwrap();
    let file = home.path().join(".config/jangbu/clusters.toml");
    let clusters = format!(
        "default = \"away\"\n[clusters.here]\nbrokers = \"{}\"\n[clusters.away]\nbrokers = \"127.0.0.1:1\"\n",
        broker.address
    );
    std::fs::write(&file, clusters).unwrap();
    let named = jangbu(&["--cluster", "here", "topic", "list"]).output().unwrap();
    assert!(named.status.success(), "{}", error(&named));
    assert!(String::from_utf8(named.stdout).unwrap().contains(&format!("{topic}  ")));

    // The default of the file counts when nothing is said, and anything that is said wins over it.
    let default = jangbu(&["topic", "list"]).output().unwrap();
    assert_eq!(default.status.code(), Some(3), "{}", error(&default));
    let said = jangbu(&["topic", "list"]).env("JANGBU_BROKERS", &broker.address).output().unwrap();
    assert!(said.status.success(), "{}", error(&said));
    let both = jangbu(&["--cluster", "here", "topic", "list"])
        .env("JANGBU_BROKERS", "127.0.0.1:1")
        .output()
        .unwrap();
    assert!(both.status.success(), "a flag wins over the environment: {}", error(&both));

    let missing = jangbu(&["--cluster", "there", "topic", "list"]).output().unwrap();
    assert_eq!(missing.status.code(), Some(5));
    assert!(error(&missing).contains("defined clusters: away, here"), "{}", error(&missing));
    let astray = jangbu(&["--cluster", "here", "completions", "bash"]).output().unwrap();
    assert_eq!(astray.status.code(), Some(2), "{}", error(&astray));
    let torn =
        jangbu(&["--cluster", "here", "topic", "list", "--brokers", "a:1"]).output().unwrap();
    assert_eq!(torn.status.code(), Some(2), "{}", error(&torn));
}

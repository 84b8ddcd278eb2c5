//! `jangbu bench`: every kind of load on a broker, as short as can be.

use serde_json::Value;

use super::Broker;
use crate::harness::Cli;

/// Runs it and returns what it printed as JSON.
fn bench(broker: &Broker, args: &[&str]) -> Value {
    let short = ["--seconds", "1", "--warm-up", "0", "--json"];
    broker.ok(&[&["bench"], args, &short].concat()).parse().unwrap()
}

fn number(value: &Value, path: &str) -> f64 {
    value.pointer(path).and_then(Value::as_f64).unwrap_or_else(|| panic!("{path} of {value:#}"))
}

#[test]
fn transactional_loads_count_committed_records() {
    let broker = Broker::get();
    let small = ["produce", "--commit-records", "2", "--partitions", "2", "--producers", "2"];
    let told = bench(&broker, &[&small[..], &["--rounds", "1"]].concat());
    let run = &told["sides"][0]["runs"][0];
    let (records, transactions) = (number(run, "/records"), number(run, "/transactions"));
    // The last transaction of each producer may be cut short.
    assert!((0.0..=2.0).contains(&(2.0 * transactions - records)), "{run:#}");

    let told = bench(&broker, &["produce", "--commit-interval", "100ms", "--rounds", "1"]);
    assert_eq!(told["load"]["commit_interval_ms"], 100);
    assert!((1.0..=11.0).contains(&number(&told, "/sides/0/runs/0/transactions")), "{told:#}");
    assert!(!broker.ok(&["txn", "list", "--json"]).is_empty());
}

#[test]
fn presets_count_every_consumer_and_yield_to_flags() {
    let broker = Broker::get();
    let replay = bench(&broker, &["preset", "replay-16k", "--bytes", "300000", "--rounds", "1"]);
    assert_eq!(replay["load"]["payload"], "json");
    assert_eq!(replay["load"]["batch_bytes"], 16_384);
    assert_eq!(replay["sides"][0]["runs"][0]["records"], 3 * 1000);

    let tail =
        bench(&broker, &["preset", "tail", "--rate", "100", "--partitions", "2", "--rounds", "1"]);
    let run = &tail["sides"][0]["runs"][0];
    assert_eq!(run["acknowledged"]["count"], 100, "{run:#}");
    assert_eq!(run["end_to_end"]["count"], 3 * 100, "{run:#}");
}

#[test]
fn each_load_is_measured_and_leaves_no_topic() {
    let broker = Broker::get();
    let produced = bench(&broker, &["produce", "--partitions", "3", "--rounds", "2"]);
    let rounds = produced["sides"][0]["runs"].as_array().unwrap();
    assert_eq!(rounds.len(), 2);
    for run in rounds {
        assert!(number(run, "/mb_per_s") > 0.0);
        assert!(number(run, "/client_cpu_s_per_gb") > 0.0);
        assert!(run["acknowledged"].is_null(), "there is no rate, so nothing is due: {run}");
    }

    let unacknowledged = bench(&broker, &["produce", "--acks", "0", "--rounds", "1"]);
    assert_eq!(
        (&unacknowledged["load"]["acks"], &unacknowledged["load"]["idempotent"]),
        (&"0".into(), &false.into())
    );
    assert!(number(&unacknowledged["sides"][0]["runs"][0], "/mb_per_s") > 0.0);

    let consumed = bench(
        &broker,
        &["consume", "--bytes", "3MiB", "--size", "100", "--keys", "50", "--rounds", "1"],
    );
    assert_eq!(consumed["sides"][0]["runs"][0]["records"], (3 << 20) / 100);

    for what in ["latency", "mixed"] {
        let told = bench(&broker, &[what, "--rate", "500", "--partitions", "2", "--rounds", "1"]);
        let run = &told["sides"][0]["runs"][0];
        // What was due in the second that was measured, each of them acknowledged and read.
        assert_eq!(run["acknowledged"]["count"], 500, "{run:#}");
        assert_eq!(run["end_to_end"]["count"], 500, "{run:#}");
        assert!(number(run, "/acknowledged/p99_ms") >= number(run, "/acknowledged/p50_ms"));
    }
    broker.shows(&false, || broker.ok(&["topic", "list"]).contains("jangbu-bench-"));
}

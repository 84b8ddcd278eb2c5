//! `jangbu quota`.

use serde_json::{Value, json};

use super::{Broker, assert_ended, error, lines};
use crate::harness::Cli;

#[test]
fn quotas_are_set_with_units_listed_and_deleted() {
    let broker = Broker::get();
    let user = format!("user={}", broker.name);
    let quota = |args: &[&str]| broker.run(&[&["quota"], args, &["--name", &user]].concat());
    let list = || lines(&broker.ok(&["quota", "ls", "--name", &user, "--json"]));
    let pair = ["--default", "client-id"];
    let set = ["set", "producer_byte_rate=10MB", "request_percentage=12.5", pair[0], pair[1]];
    assert_eq!(error(&quota(&set)), "");
    let limit = |name: &str, value: Value| json!({ "entity": { "user": broker.name, "client-id": null }, "name": name, "value": value });
    let percentage = limit("request_percentage", json!(12.5));
    broker.shows(&vec![limit("producer_byte_rate", json!(10_000_000)), percentage.clone()], list);

    // The user alone is another entity.
    assert_ended(&quota(&["delete"]), 5, "no such quota");
    assert_eq!(error(&quota(&["delete", "producer_byte_rate", pair[0], pair[1]])), "");
    broker.shows(&vec![percentage], list);
    assert_eq!(error(&quota(&["delete", pair[0], pair[1]])), "");
    broker.shows(&vec![], list);

    assert_ended(&quota(&["set", "producer_rate=1"]), 2, "producer_byte_rate");
    assert_ended(&quota(&["set", "producer_byte_rate=0"]), 2, "above 0");
    assert_ended(&quota(&["set", "producer_byte_rate=1", "--default", "user"]), 2, "at most one");
    assert_ended(&broker.run(&["quota", "delete", "--user", "ada"]), 2, "--name user=");
}

#[test]
fn a_name_that_resembles_the_default_is_literal_and_gets_a_warning() {
    let broker = Broker::jangbu();
    let set = broker.run(&["quota", "set", "--name", "user=<Default>", "producer_byte_rate=1kB"]);
    assert!(error(&set).contains("(--default user)"), "{set:?}");
    assert_eq!(set.stdout, b"set producer_byte_rate of user=\"<Default>\" to 1000\n");
    assert_eq!(broker.ok(&["quota", "list", "--default", "user"]), "");
    broker.ok(&["quota", "delete", "--name", "user=<Default>"]);

    let config = broker.run(&["config", "set", "broker", "<DEFAULT>", "log.retention.ms=1d"]);
    assert_ended(&config, 5, "warning: <DEFAULT> is taken as a literal name");
}

//! JSON loads as the same records in every layout, from a file or a pipe.

use serde_json::json;
use tempfile::TempDir;

use super::{Broker, error};
use crate::harness::Cli;

#[test]
fn arrays_and_indented_objects_load_like_json_lines() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let (first, second) = (json!({"id": 1, "tags": ["a b", "}"]}), json!({"id": 2}));
    let array = json!([first, second]);
    let layouts = [
        format!("{first}\n{second}\n"),
        format!("{first}{second}"),
        format!("{first:#}\n{second:#}\n"),
        format!("{array}"),
        format!("\u{feff}{array:#}\n").replace('\n', "\r\n"),
    ];
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("rows.json").display().to_string();
    for layout in &layouts {
        std::fs::write(&file, layout).unwrap();
        broker.ok(&["produce", topic, &file, "--key", "id"]);
        broker.ok_with(&["produce", topic, "--format", "json", "--key", "id"], layout);
    }
    let read = broker.ok(&["consume", topic, "--from-beginning", "--format", "key-value"]);
    assert_eq!(read, format!("1\t{first}\n2\t{second}\n").repeat(2 * layouts.len()));
}

#[test]
fn a_truncated_array_fails_after_its_complete_elements() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let output = broker.feed(&["produce", topic, "--format", "json"], "[\n{\"id\": 1},\n");
    assert_eq!(output.status.code(), Some(4));
    assert!(error(&output).contains("begins at line 1 is not closed"), "{}", error(&output));
    assert_eq!(broker.ok(&["consume", topic, "--from-beginning"]), "{\"id\":1}\n");
}

#[test]
fn the_output_of_rpk_is_restored_with_and_without_headers() {
    let broker = Broker::get();
    let topic = &*broker.name;
    broker.ok(&["topic", "create", topic, "--partitions", "1", "--config", "retention.ms=-1"]);
    let bare = json!({"topic": "t", "key": "k", "value": "v", "timestamp": 5, "partition": 0, "offset": 0});
    let mut with_headers = bare.clone();
    with_headers["headers"] = json!([{"key": "a", "value": "1"}]);
    broker.ok_with(&["produce", topic, "--format", "json"], &format!("{bare:#}\n{with_headers:#}"));
    let read = broker.ok(&["consume", topic, "--from-beginning", "-f", "%T %k %s %h\\n"]);
    assert_eq!(read, "5 k v \n5 k v a=1\n");
}

#[test]
fn a_page_of_records_is_not_loaded_as_one_value_unasked() {
    let broker = Broker::get();
    let load = ["produce", broker.topic(1), "--format", "json"];
    let record = json!({"partition": 0, "offset": 3, "key": "k", "value": "v", "headers": []});
    let page = json!({"size": 1, "results": [record]}).to_string();
    let output = broker.feed(&load, &page);
    assert!(
        output.status.code() == Some(4) && error(&output).contains("jq '.results[]'"),
        "{output:?}"
    );
    broker.ok_with(&[&load[..], &["--rows", "values"]].concat(), &page);
    broker.ok_with(&load, r#"{"results": [{"offset": 3}]}"#);
}

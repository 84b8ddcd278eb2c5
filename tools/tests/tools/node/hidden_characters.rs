//! No command prints the escape or bidirectional control characters of a name.

use super::node;
use crate::harness::{Cli, Node};

const NAME: &str = "a\x1b[2J\u{9b}\u{202e}\u{2066}z";

fn printed(node: &Node, line: &str, is_json: bool) -> String {
    let words = line.split(' ').chain(is_json.then_some("--json"));
    let words: Vec<_> = words.map(|word| word.replace('%', NAME)).collect();
    let output = node.feed(&words.iter().map(String::as_str).collect::<Vec<_>>(), "k:v\n");
    assert_ne!(output.status.code(), Some(2), "{line}: {output:?}");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!text.contains(['\x1b', '\u{9b}', '\u{202e}', '\u{2066}']), "{line}: {text:?}");
    text
}

#[test]
fn names_are_escaped_in_results_and_errors() {
    let (files, node) = (tempfile::tempdir().unwrap(), node());
    node.ok_with(&["produce", "t"], "record\n");
    let [schema, password] = ["s.avsc", "password"].map(|name| files.path().join(name));
    std::fs::write(&schema, "\"string\"").unwrap();
    std::fs::write(&password, "a-password").unwrap();
    let lines = [
        "group describe %",
        "group reset % --topic t --to-earliest",
        "consume t --group % --from-beginning --count 1",
        "group list",
        "group describe %",
        "config set group % consumer.session.timeout.ms=50000",
        "config describe group %",
        "config set topic t %=%",
        "produce t /dev/null --transactional --transactional-id %",
        "txn list",
        "txn describe %",
        "txn abort %x",
        &format!("user create % --new-password-file {}", password.display()),
        "user list",
        &format!("schema register \u{202e}s {}", schema.display()),
        "schema list",
        "schema delete %",
        "cluster export",
        "top --once",
        "group redrive %",
        "group delete %",
        "group delete %",
        "user delete %",
        "topic create %",
        "topic describe %",
        "link status %",
        "get t %",
    ];
    for is_json in [false, true] {
        let all: String = lines.iter().map(|line| printed(&node, line, is_json)).collect();
        assert!(all.matches("202e").count() >= 10, "{all}");
    }
}

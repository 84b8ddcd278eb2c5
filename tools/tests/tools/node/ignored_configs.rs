//! A config without effect is accepted, and both the CLI and the broker's log warn of it.

use tempfile::tempdir;

use super::start;
use crate::harness::{Cli, Node, until};

#[test]
fn a_config_without_effect_is_reported_when_it_is_set_and_at_every_start() {
    let dir = tempdir().unwrap();
    let cases = [
        ("topic create t --config preallocate=true", "preallocate"),
        ("config set topic t segment.jitter.ms=5 retention.ms=5000", "segment.jitter.ms"),
        ("config set broker every log.index.interval.bytes=1 --json", "log.index.interval.bytes"),
    ];
    let wait_for_warnings = |node: &Node| {
        until("the log has every warning", || {
            let text = node.log();
            let has = |name| text.contains(&format!("{name} has no effect"));
            cases.iter().all(|(_, name)| has(name)).then_some(())
        });
    };
    let node = start(dir.path(), &[]);
    let warnings = |command: &str| -> Vec<String> {
        let output = node.run(&command.split(' ').collect::<Vec<_>>());
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{command}: {text}");
        text.lines().filter(|line| line.contains("has no effect")).map(str::to_owned).collect()
    };
    for (command, name) in cases {
        let found = warnings(command);
        assert!(found.len() == 1 && found[0].contains(name), "{command}: {found:?}");
    }
    assert!(warnings("config set topic t unclean.leader.election.enable=false").is_empty());
    assert_eq!(warnings("config describe topic t --all").len(), 3);
    wait_for_warnings(&node);
    drop(node);
    wait_for_warnings(&start(dir.path(), &[]));
}

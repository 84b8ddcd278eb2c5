//! What operators do every day: topics, settings, records, files, groups and a measurement, by the commands of the binary.
//!
//! Like the client crate's tests they run against a node that each test starts, or against whichever broker `BOOTSTRAP` names:
//!
//!     scripts/with-kafka make test-one TEST=everyday::
//!
//! Not here: what only jangbu serves (`node.rs`), and what needs several nodes or their processes.

mod bench;
mod cluster;
mod exports;
mod files;
mod groups;
mod habits;
mod import_files;
mod json_files;
mod key_delete;
mod losses;
mod quotas;
mod records;
mod settings;
mod share;
mod topics;
mod transactions;
mod whole_reads;

use std::process::Output;

use serde_json::Value;

use crate::harness::{Broker, Cli};

/// The objects that a command printed with `--json`.
fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn error(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// A command ended with this code, said why, and printed nothing else.
fn assert_ended(output: &Output, code: i32, expected: &str) {
    let error = error(output);
    assert_eq!((output.status.code(), &*output.stdout), (Some(code), &b""[..]), "{error}");
    assert!(error.contains(expected), "{error}");
}

impl Broker {
    /// Creates this test's topic with so many partitions, and returns its name.
    fn topic(&self, partitions: u32) -> &str {
        self.ok(&["topic", "create", &self.name, "--partitions", &partitions.to_string()]);
        &self.name
    }
}

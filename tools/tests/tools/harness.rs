//! What all tests of the binary share: nodes, clusters, client commands and waiting.
//!
//! Invariants:
//! - Only [`Serve`] starts `jangbu serve`. The process is killed when its [`Node`] is dropped.
//! - Nothing is global, so tests can run as threads of one process.
//!
//! Not here: what a scenario writes, asks or checks, which stays beside its tests.

// The paths are explicit because `tests/system` includes this file by `#[path]`.
#[path = "harness/broker.rs"]
mod broker;
#[path = "harness/cluster.rs"]
mod cluster;
#[path = "harness/commands.rs"]
mod commands;
#[path = "harness/node.rs"]
mod node;
#[path = "../../../server/tests/node/ports.rs"]
mod ports;
#[path = "harness/wait.rs"]
mod wait;

pub(crate) use broker::Broker;
pub(crate) use cluster::Cluster;
pub(crate) use commands::{Cli, JANGBU, feed, jangbu, program, signal, stdout};
pub(crate) use node::{Node, Serve};
pub(crate) use ports::free_addresses;
pub(crate) use rustix::process::Signal;
pub(crate) use wait::{PATIENCE, WAIT_MAX, retry, until, until_async, until_within};

//! The broker of a test: a node of its own, or whichever broker `BOOTSTRAP` names, for instance Kafka (`scripts/with-kafka`).
//!
//! Every test has topics and groups of its own, so that a broker can be shared and used again.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use super::{Cli, Node, PATIENCE, Serve, retry};

/// A broker, and a name that no other test uses on it.
pub(crate) struct Broker {
    pub(crate) address: String,
    pub(crate) name: String,
    node: Option<Node>,
}

/// Whether the broker of `BOOTSTRAP` is declared to be jangbu.
fn is_target_jangbu() -> bool {
    std::env::var("TARGET").as_deref() == Ok("jangbu")
}

impl Broker {
    pub(crate) fn get() -> Self {
        Self::at(std::env::var("BOOTSTRAP").ok())
    }

    /// For tests of what only jangbu has: `BOOTSTRAP` counts only with `TARGET=jangbu`.
    pub(crate) fn jangbu() -> Self {
        Self::at(std::env::var("BOOTSTRAP").ok().filter(|_| is_target_jangbu()))
    }

    fn at(address: Option<String>) -> Self {
        static USED: AtomicU64 = AtomicU64::new(0);
        let (now, process) = (UNIX_EPOCH.elapsed().unwrap().as_micros(), std::process::id());
        let name = format!("test-{now}-{process}-{}", USED.fetch_add(1, Ordering::Relaxed));
        if let Some(address) = address {
            return Self { address, name, node: None };
        }
        let node = Serve::new().small().start();
        Self { address: node.brokers(), name, node: Some(node) }
    }

    /// Whether the broker is not jangbu.
    pub(crate) fn is_foreign(&self) -> bool {
        self.node.is_none() && !is_target_jangbu()
    }

    /// Asserts what a command has changed. jangbu must show it at once. Kafka responds before its brokers have applied a
    /// change, so it is given time.
    #[track_caller]
    pub(crate) fn shows<T: PartialEq + std::fmt::Debug>(&self, expected: &T, look: impl Fn() -> T) {
        retry(if self.is_foreign() { PATIENCE } else { Duration::ZERO }, || {
            let seen = look();
            if seen == *expected { Ok(()) } else { Err(format!("{seen:#?} and not {expected:#?}")) }
        });
    }
}

impl Cli for Broker {
    fn brokers(&self) -> String {
        self.address.clone()
    }
}

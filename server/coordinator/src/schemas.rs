//! The schema registry: subjects, versions and ids, stored in the single partition of `__jangbu_schemas`.
//!
//! The partition's leader executes every [`Request`]; other nodes forward them (`route.rs`) and cache results (`cache.rs`).
//!
//! Invariants:
//! - An id names one schema, and is never assigned again.
//! - Writes run one at a time, each against a table that holds all earlier ones.
//! - A schema or subject is reported missing only after a linearizable read.
//!
//! Not here: parsers and compatibility rules (the `jangbu-schemas` crate), HTTP (`server/http/src/registry.rs`).

mod authorize;
mod cache;
mod changes;
mod contract;
mod copies;
mod enforce;
mod error;
mod leader;
mod machine;
mod model;
mod names;
mod queries;
mod reader;
mod records;
mod register;
mod request;
mod route;
mod similar;
mod source;
mod submission;
mod table;

use std::sync::Arc;

use tokio::sync::{Mutex, Semaphore};

use self::cache::Cache;
pub use self::contract::CONTRACT_BYTES_MAX;
pub use self::enforce::{Checker, Verdict};
pub use self::error::{Code, Error};
pub use self::machine::Machine;
pub use self::model::{Config, Mode, Reference};
pub use self::request::{
    Candidate, Change, Expected, Form, Listing, Query, Request, Selector, Visibility,
};
use super::runtime::Shards;
use jangbu_base::platform::spawn_blocking;
use jangbu_boxed::boxed;
use jangbu_broker::Broker;

/// Schemas that are parsed or compared at the same time.
const PARSERS_MAX: usize = 2;
/// Writes that run or wait for their turn.
const WRITES_MAX: usize = 1024;

/// This node's part of the registry.
#[derive(Debug)]
pub struct Registry {
    broker: Arc<Broker>,
    shards: Shards<Machine>,
    cache: Arc<Cache>,
    parsers: Arc<Semaphore>,
    writes: Arc<Semaphore>,
    /// Writes that this node has received and not finished.
    changes: Arc<Semaphore>,
    /// Held by the write that is running.
    turn: Mutex<()>,
}

impl Registry {
    pub fn new(broker: Arc<Broker>) -> Self {
        Self {
            shards: Shards::new(Arc::clone(&broker), Arc::new(())),
            broker,
            cache: Arc::default(),
            parsers: Arc::new(Semaphore::new(PARSERS_MAX)),
            writes: Arc::new(Semaphore::new(WRITES_MAX)),
            changes: Arc::new(Semaphore::new(WRITES_MAX)),
            turn: Mutex::new(()),
        }
    }

    /// Runs until the node drains.
    #[boxed]
    pub async fn run(self: &Arc<Self>) {
        tokio::select! {
            () = self.shards.run() => {}
            () = self.watch_revision() => {}
        }
    }

    /// Runs `work`, which may take long, on a blocking thread.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(&self.parsers).acquire_owned().await;
        let work = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        work.await.unwrap_or_else(|error| {
            jangbu_log::error!(%error, "failed to process a schema");
            Err(Code::InvalidSchema.error("the schema could not be processed"))
        })
    }
}

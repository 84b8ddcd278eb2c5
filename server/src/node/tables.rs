//! Keeps the Iceberg table of each topic whose partition 0 this node leads.
//!
//! Invariants:
//! - Tables run on one low-priority thread, which contains their panics and takes no lock of the broker. Shutdown does not wait
//!   for it: a commit is atomic, and the next owner reads the uncommitted records again.
//! - The running tables share `Sizes::tables` equally.
//! - A node that may be a copy of another cluster writes nothing.
//!
//! Not here: exactly-once, which does not depend on ownership (`server/tables`); configs and status (`server/broker/src/tables.rs`).

mod access;
mod destination;
mod writer;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use jangbu_backup::Backups;
use jangbu_base::config::kafka::TableConfig;
use jangbu_base::platform;
use jangbu_base::resources::background::{STORAGE_NICE, make_way};
use jangbu_broker::tables::{self, Entry, Host, Loaded};
use jangbu_diagnostics::table::{TableState, TableStatus};
use jangbu_panics::sync::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::Node;
use access::Access;
pub(super) use destination::Destinations;
use writer::{Plan, Writer};

/// How often the tables are compared with the configs and the leaders.
const POLL: Duration = Duration::from_millis(500);
/// The least memory of a table. Tables beyond what that allows are reported as failing.
const MEMORY_MIN: usize = 8 << 20;

const FENCED: &str = "this may be a copy of another cluster, which writes to the same tables. If the original still \
    runs, use another --table-store. Then run `jangbu backup take-over`, which needs --object-store";

/// The tables of one node.
struct Tables {
    destinations: Destinations,
    memory: usize,
    /// By topic. An error says why the table does not run.
    kept: Mutex<BTreeMap<String, Result<Arc<Writer>, String>>>,
}

/// Does nothing on a node without a place for tables.
pub(super) fn start(node: &Node, destinations: Option<Destinations>, memory: usize) {
    let Some(destinations) = destinations.filter(|_| !platform::is_simulated()) else { return };
    let tables = Arc::new(Tables { destinations, memory, kept: Mutex::default() });
    let host: Weak<Tables> = Arc::downgrade(&tables);
    node.broker.tables.get_or_init(|| host);
    let (broker, access) = (Arc::clone(&node.broker), Access::new(node));
    node.tasks.spawn(platform::task(async move {
        let supervise = async {
            tables.destinations.prepare().await;
            let thread = start_thread(broker.draining.clone()).await;
            let thread = thread.map_err(|error| format!("cannot start a thread: {error}"));
            loop {
                let is_fenced = access.backups().as_deref().is_none_or(Backups::is_fenced);
                let thread = if is_fenced { Err(FENCED.to_owned()) } else { thread.clone() };
                let mut own = tables::entries(&broker);
                own.retain(|entry| entry.owner == Some(broker.id()));
                tables.reconcile(&own, &thread, &access).await;
                tokio::time::sleep(POLL).await;
            }
        };
        broker.draining.run_until_cancelled(supervise).await;
    }));
}

/// The runtime of a new thread, which drops its tasks once the node drains.
async fn start_thread(draining: CancellationToken) -> io::Result<Handle> {
    let (sender, started) = oneshot::channel();
    std::thread::Builder::new().name("tables".to_owned()).spawn(move || {
        make_way(STORAGE_NICE);
        let runtime = match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return drop(sender.send(Err(error))),
        };
        // The node may be gone already.
        let _ = sender.send(Ok(runtime.handle().clone()));
        // The runtime catches the panic of a task, which the hook has logged.
        let _ = jangbu_panics::contain(|| {
            runtime.block_on(draining.cancelled());
            runtime.shutdown_background();
        });
    })?;
    started.await.map_err(io::Error::other)?
}

impl Tables {
    /// Stops the writers that are not wanted as they are, and only then starts others, so that memory is never promised twice.
    async fn reconcile(&self, own: &[Entry], thread: &Result<Handle, String>, access: &Access) {
        let count = own.len().min(self.memory / MEMORY_MIN);
        let plans: Vec<_> =
            own[..count].iter().map(|it| Plan::of(it, self.memory / count)).collect();
        let mut running: Vec<_> = self.kept.lock().values().flatten().cloned().collect();
        let unwanted: Vec<_> =
            running.extract_if(.., |it| thread.is_err() || !plans.contains(&it.plan)).collect();
        // A fenced node must not commit what it has read.
        join_all(unwanted.iter().map(|writer| writer.stop(thread.is_ok()))).await;

        let writer = |at: usize| {
            let (thread, plan) = (thread.as_ref().map_err(String::clone)?, plans.get(at));
            let plan = plan.ok_or_else(|| {
                format!("this broker has memory for only {count} tables; raise its --memory")
            })?;
            let found = running.iter().find(|writer| writer.plan == *plan).cloned();
            let destination = || self.destinations.of(&plan.topic);
            let start = || Writer::start(plan.clone(), destination(), access.clone(), thread);
            let writer = found.unwrap_or_else(start);
            writer.accept(own[at].topic.configs.get(TableConfig::RESUME).cloned());
            Ok(writer)
        };
        let names = own.iter().map(|entry| entry.topic.name.clone());
        let kept = names.zip((0..own.len()).map(writer)).collect();
        *self.kept.lock() = kept;
    }
}

impl Host for Tables {
    fn status(&self, topic: &str) -> Option<TableStatus> {
        let kept = self.kept.lock().get(topic)?.clone();
        let mut status = match kept {
            Ok(writer) => writer.status(),
            Err(reason) => TableStatus {
                state: TableState::Failing,
                reason: Some(reason),
                ..TableStatus::default()
            },
        };
        if status.location.is_empty() {
            status.location = self.destinations.describe(topic);
        }
        Some(status)
    }

    fn load<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<Loaded, String>> {
        Box::pin(
            async move { self.destinations.load(topic).await.map_err(|error| error.to_string()) },
        )
    }
}

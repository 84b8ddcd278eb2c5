//! Syncs one table until it is told to stop: again after each failure or panic, and on from a stop or gap that was accepted.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use jangbu_base::config::kafka::TableConfig;
use jangbu_base::platform;
use jangbu_broker::tables::Entry;
use jangbu_diagnostics::table::{TableState, TableStatus};
use jangbu_panics::sync::Mutex;
use jangbu_tables::{Destination, Error, Mode, Settings, Table, Until};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::POLL;
use super::access::Access;

const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// How long the last commit of a writer that stops may take.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// A table that is still starting after this counts as behind.
const STARTING_MAX: Duration = Duration::from_secs(300);

/// What a writer runs with. A change needs a new one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) topic: String,
    id: Uuid,
    config: TableConfig,
    memory: usize,
}

impl Plan {
    pub(super) fn of(entry: &Entry, memory: usize) -> Self {
        Self { topic: entry.topic.name.clone(), id: entry.topic.id, config: entry.config, memory }
    }

    fn settings(&self) -> Settings {
        let mut settings = Settings::new(&self.topic);
        settings.mode = Some(if self.config.is_latest { Mode::Latest } else { Mode::Append });
        settings.interval = Duration::from_millis(self.config.interval_ms);
        settings.retention = self.config.retention_ms.map(Duration::from_millis);
        settings.memory = self.memory as u64;
        settings
    }
}

pub(super) struct Writer {
    pub(super) plan: Plan,
    started: Instant,
    shared: Mutex<Shared>,
    /// Asks for a last commit.
    stopping: CancellationToken,
    /// Drops the sync wherever it is. Also cancelled once it has ended.
    ended: CancellationToken,
}

#[derive(Clone, Default)]
struct Shared {
    /// It keeps reporting a failure during retries. Only a panic replaces it.
    table: Option<Arc<Table>>,
    panicked: Option<Instant>,
    /// Why the table's directory cannot be created.
    obstacle: Option<String>,
    /// The value of `jangbu.table.resume`.
    accepted: Option<String>,
}

impl Writer {
    pub(super) fn start(
        plan: Plan,
        destination: Destination,
        access: Access,
        thread: &Handle,
    ) -> Arc<Self> {
        jangbu_log::info!(topic = plan.topic, mode = plan.config.mode(), "keeping a table");
        let writer = Arc::new(Self {
            plan,
            started: Instant::now(),
            shared: Mutex::default(),
            stopping: CancellationToken::new(),
            ended: CancellationToken::new(),
        });
        let own = Arc::clone(&writer);
        thread.spawn(platform::task(async move {
            let _ended = own.ended.clone().drop_guard();
            own.ended.run_until_cancelled(own.run(&destination, &access)).await;
        }));
        writer
    }

    pub(super) async fn stop(&self, may_commit: bool) {
        if may_commit {
            self.stopping.cancel();
            // Whatever is not committed by then is read again.
            let _ = timeout(STOP_TIMEOUT, self.ended.cancelled()).await;
        }
        self.ended.cancel();
        jangbu_log::info!(topic = self.plan.topic, "stopped keeping a table");
    }

    pub(super) fn accept(&self, token: Option<String>) {
        self.shared.lock().accepted = token;
    }

    pub(super) fn status(&self) -> TableStatus {
        let Shared { table, panicked, obstacle, .. } = self.shared.lock().clone();
        let status = table.map(|table| table.status()).unwrap_or_default();
        let (state, reason) = if panicked.is_some_and(|at| at.elapsed() < 2 * BACKOFF_MAX) {
            (TableState::Failing, "its writer panicked; see the broker's log")
        } else if let Some(obstacle) = &obstacle {
            (TableState::Failing, obstacle.as_str())
        } else if status.state == TableState::Starting && self.started.elapsed() > STARTING_MAX {
            (TableState::Behind, "it has not finished reading its metadata")
        } else {
            return status;
        };
        TableStatus { state, reason: Some(reason.to_owned()), ..status }
    }

    async fn run(&self, destination: &Destination, access: &Access) {
        self.stopping.run_until_cancelled(self.create_directory(destination)).await;
        while !self.stopping.is_cancelled() {
            let following = AssertUnwindSafe(self.follow(destination.clone(), access));
            if following.catch_unwind().await.is_err() {
                self.shared.lock().panicked = Some(Instant::now());
                self.stopping.run_until_cancelled(sleep(BACKOFF_MAX)).await;
            }
        }
    }

    /// Only at the start, so that a directory that vanishes later is an outage.
    async fn create_directory(&self, destination: &Destination) {
        let Destination::Directory(store) = destination else { return };
        while let Err(error) = store.create_directory().await {
            if self.shared.lock().obstacle.replace(error.to_string()).is_none() {
                jangbu_log::warn!(topic = self.plan.topic, %error, "cannot create a table");
            }
            sleep(POLL).await;
        }
        self.shared.lock().obstacle = None;
    }

    /// Syncs until it is told to stop. A stopped table is retried too, since `jangbu table resume --to` may have resumed it.
    async fn follow(&self, destination: Destination, access: &Access) {
        let (client, registry) = access.clients();
        let table = Arc::new(Table::new(client, registry, destination, self.plan.settings()));
        let previous = self.shared.lock().table.replace(Arc::clone(&table));
        // Outside the lock, within which a panic would end the process.
        drop(previous);
        let (mut backoff, mut logged) = (BACKOFF_MIN, String::new());
        while !self.stopping.is_cancelled() {
            let began = Instant::now();
            let failure = self.attempt(&table).await.err().map(|error| error.to_string());
            if failure.is_none() || began.elapsed() > BACKOFF_MAX {
                backoff = BACKOFF_MIN;
            }
            if let Some(error) = failure.filter(|error| *error != logged) {
                jangbu_log::warn!(topic = self.plan.topic, error, "cannot keep a table current");
                logged = error;
            }
            let accepted = self.shared.lock().accepted.clone();
            let pause = poll_until(|| self.shared.lock().accepted != accepted);
            self.stopping.run_until_cancelled(timeout(backoff, pause)).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Succeeds once it has stopped on request, or has resumed the table.
    async fn attempt(&self, table: &Table) -> Result<(), Error> {
        let is_accepted = || {
            let token = table.status().resume_token;
            token.is_some() && token == self.shared.lock().accepted
        };
        let stop = self.stopping.child_token();
        let mut syncing = pin!(table.sync(Until::Stopped, &stop));
        let synced = tokio::select! {
            synced = &mut syncing => synced,
            () = poll_until(is_accepted) => {
                stop.cancel();
                syncing.await
            }
        };
        // Compared again after the last commit, which may have found a further gap.
        if is_accepted() && table.resume().await? {
            jangbu_log::info!(topic = self.plan.topic, "resumed a table");
            return Ok(());
        }
        synced
    }
}

async fn poll_until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(POLL).await;
    }
}

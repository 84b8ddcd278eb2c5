//! Whether the cluster can be reached.
//!
//! Invariant: the cluster is unreachable only after a request that any broker could have served has failed, and until the next
//! response. So one dead broker among several, or a closed idle connection, is no outage.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{Cluster, Scope};
use crate::task::Home;
use crate::{Error, logging};

/// The silence after which a watched cluster is probed.
const SILENCE_MAX: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(500);

/// Whether a client reaches its cluster: see [`Client::status`](crate::Client::status).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum ConnectionState {
    /// The first attempt of a [lazy](crate::Client::lazy) client has not ended.
    Connecting,
    /// At least one broker responds. The cluster may still lack a quorum.
    Connected,
    /// No broker responds, or the login is refused. The client keeps trying.
    #[non_exhaustive]
    Disconnected {
        /// Why the last attempt failed.
        error: Error,
        /// The time since the first failure.
        duration: Duration,
    },
}

impl ConnectionState {
    /// Whether it is [`ConnectionState::Connected`].
    pub fn is_connected(&self) -> bool {
        matches!(self, Self::Connected)
    }
}

impl fmt::Display for ConnectionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connecting => f.write_str("connecting"),
            Self::Connected => f.write_str("connected"),
            Self::Disconnected { error, duration } => {
                write!(f, "disconnected for {} s: {error}", duration.as_secs())
            }
        }
    }
}

/// What is known of a cluster's reachability.
#[derive(Debug, Default)]
pub(crate) struct Reach(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    responded: Option<Instant>,
    outage: Option<(Instant, Error)>,
    watcher: Option<(Home, AbortHandle)>,
}

impl Reach {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no code panics while it holds this lock")
    }

    /// Notes a response to a request that follows the login.
    pub(crate) fn responded(&self) {
        let mut state = self.lock();
        state.responded = Some(Instant::now());
        state.outage = None;
    }

    /// Notes the failure of a request to any broker, unless another request has had a response since it `began`.
    pub(crate) fn failed(&self, began: Instant, error: &Error) {
        let mut state = self.lock();
        if state.responded.is_none_or(|at| at <= began) {
            let since = state.outage.take().map_or(began, |(since, _)| since);
            state.outage = Some((since, error.clone()));
        }
    }

    pub(crate) fn state(&self) -> ConnectionState {
        let state = self.lock();
        match (&state.outage, state.responded) {
            (Some((since, error)), _) => {
                ConnectionState::Disconnected { error: error.clone(), duration: since.elapsed() }
            }
            (None, Some(_)) => ConnectionState::Connected,
            (None, None) => ConnectionState::Connecting,
        }
    }

    fn needs_probe(&self) -> bool {
        let state = self.lock();
        state.outage.is_some() || state.responded.is_none_or(|at| at.elapsed() >= SILENCE_MAX)
    }
}

impl Cluster {
    /// Starts to probe the cluster whenever it is silent, unless that is running or there is no runtime.
    pub(crate) fn watch(self: &Arc<Self>) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let is_running =
            |(home, task): &(Home, AbortHandle)| home.is_running() && !task.is_finished();
        if self.reach.lock().watcher.as_ref().is_some_and(is_running) {
            return;
        }
        let task = runtime.spawn(probe_while_used(Arc::downgrade(self))).abort_handle();
        let replaced = self.reach.lock().watcher.replace((Home::current(), task));
        replaced.inspect(|(_, task)| task.abort());
    }
}

async fn probe_while_used(cluster: Weak<Cluster>) {
    let mut was_down = false;
    while let Some(cluster) = cluster.upgrade() {
        if cluster.reach.needs_probe() {
            let began = Instant::now();
            if timeout(PROBE_TIMEOUT, cluster.refresh(Scope::Names(&[]))).await.is_err() {
                let what = "a response from any broker";
                let error = Error::Timeout { about: None, what, after: PROBE_TIMEOUT };
                cluster.reach.failed(began, &error);
            }
        }
        let state = cluster.reach.state();
        match (std::mem::replace(&mut was_down, !state.is_connected()), &state) {
            (false, ConnectionState::Disconnected { error, .. }) => {
                logging::warn!(%error, "the cluster is unreachable; retrying");
            }
            (true, ConnectionState::Connected) => logging::debug!("the cluster is reachable again"),
            _ => {}
        }
        #[cfg(feature = "metrics")]
        crate::metrics::facade::connected(&cluster.config.client_id, state.is_connected());
        drop(cluster);
        sleep(TICK).await;
    }
}

//! Finds the coordinator of a group or a transactional id, connects to it, and notices when it moves.
//!
//! Not here: the requests and their retries (`consumer/group`, `transaction`).

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use tokio::time::sleep;

use super::silence::{OVERDUE, PROBE_INTERVAL, REPLACED, replaced};
use super::{BrokerId, Cluster, Scope, format_address};
use crate::connection::Connection;
use crate::error::About;
use crate::task::{SingleFlight, Task};
use crate::{Error, Result};

/// Between probes for a request that the coordinator may hold for minutes, as it does for every member in a rebalance.
const HELD_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A coordinator, and a connection to it.
pub(crate) type Coordinating = (BrokerId, Arc<Connection>);

/// A connection to a coordinator, which is closed if it is held for long and the coordinator moves.
#[derive(Debug)]
pub(crate) struct Watched {
    connection: Arc<Connection>,
    _watch: Task<()>,
}

impl std::ops::Deref for Watched {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

/// The way to one coordinator, over a connection of its own.
#[derive(Debug)]
pub(crate) struct Route {
    cluster: Arc<Cluster>,
    request: FindCoordinatorRequest,
    /// Names the lookup in errors.
    about: About,
    state: Mutex<Known>,
    connecting: SingleFlight<(), Coordinating>,
}

#[derive(Debug, Default)]
struct Known {
    open: Option<Coordinating>,
    /// The successor that a probe has found.
    successor: Option<FindCoordinatorResponse>,
}

impl Route {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        request: FindCoordinatorRequest,
        about: About,
    ) -> Arc<Self> {
        let (state, connecting) = Default::default();
        Arc::new(Self { cluster: Arc::clone(cluster), request, about, state, connecting })
    }

    fn state(&self) -> MutexGuard<'_, Known> {
        self.state.lock().expect("no code panics while it holds this lock")
    }

    /// Makes the next request look the coordinator up again.
    pub(crate) fn forget(&self) {
        self.state().open = None;
    }

    /// The address of the coordinator, while there is a connection to it.
    pub(crate) fn address(&self) -> Option<String> {
        self.state().open.as_ref().map(|(_, connection)| connection.address().to_owned())
    }

    /// The open connection, or a new one. Cancelling this does not stop the lookup.
    pub(crate) fn connection(self: &Arc<Self>) -> BoxFuture<'_, Result<Coordinating>> {
        Box::pin(async move {
            let known = self.state().open.clone();
            if let Some(open) = known.filter(|(_, connection)| connection.is_alive()) {
                return Ok(open);
            }
            self.connecting.run((), Arc::clone(self).connect()).await
        })
    }

    async fn connect(self: Arc<Self>) -> Result<Coordinating> {
        let open = self.open(false).await?;
        self.state().open = Some(open.clone());
        Ok(open)
    }

    /// `may_share`: the broker's shared connection will do, if the metadata has the same address.
    async fn open(&self, may_share: bool) -> Result<Coordinating> {
        let (cluster, request) = (&*self.cluster, &self.request);
        let successor = self.state().successor.take();
        let found = match successor {
            Some(found) => found,
            None => cluster.ask_any(|any| Box::pin(async move { any.call(request).await })).await?,
        };
        Error::check(found.error_code, found.error_message.as_deref(), || self.about.clone())?;
        let broker = BrokerId(found.node_id.0);
        // The address in the response is newer than the metadata.
        let address = match stated_address(&found) {
            Some(address) => address,
            None => cluster.refresh(Scope::All).await.and_then(|()| cluster.address(broker))?,
        };
        let opening = async {
            match may_share && cluster.label(broker) == address {
                true => cluster.connection(broker).await,
                false => cluster.open(&address).await.map(Arc::new),
            }
        };
        tokio::select! {
            biased;
            opened = opening => Ok((broker, opened?)),
            error = self.until_moved(broker, &address, false) => Err(error),
        }
    }

    /// A connection for the requests of one admin call.
    pub(crate) fn watched(self: Arc<Self>) -> BoxFuture<'static, Result<(BrokerId, Watched)>> {
        Box::pin(async move {
            let open = self.open(true).await?;
            let (broker, connection) = open.clone();
            let watch = async move { self.wait(&open, false, std::future::pending()).await };
            Ok((broker, Watched { connection, _watch: Task::spawn(watch) }))
        })
    }

    /// Waits for `response`, unless it is overdue and the coordinator has moved. `is_held`: the coordinator may delay it.
    pub(crate) async fn wait<T>(
        &self,
        (broker, connection): &Coordinating,
        is_held: bool,
        response: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        tokio::select! {
            biased;
            response = response => response,
            error = self.until_moved(*broker, connection.address(), is_held) => {
                connection.abandon(REPLACED);
                Err(error)
            }
        }
    }

    fn until_moved<'a>(
        &'a self,
        broker: BrokerId,
        address: &'a str,
        is_held: bool,
    ) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            let interval = if is_held { HELD_PROBE_INTERVAL } else { PROBE_INTERVAL };
            sleep(if is_held { interval } else { OVERDUE }).await;
            let request = &self.request;
            loop {
                let round = sleep(interval);
                let probe = self
                    .cluster
                    .probe(address, |other| Box::pin(async move { other.call(request).await }));
                if let Some(found) = probe.await.filter(|found| found.error_code == 0)
                    && (found.node_id.0 != broker.0
                        || stated_address(&found).is_some_and(|stated| stated != address))
                {
                    self.state().successor = Some(found);
                    return replaced(address);
                }
                round.await;
            }
        })
    }
}

fn stated_address(found: &FindCoordinatorResponse) -> Option<String> {
    (!found.host.is_empty() && found.port > 0).then(|| format_address(&found.host, found.port))
}

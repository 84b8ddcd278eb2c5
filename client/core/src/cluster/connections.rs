//! Chooses a broker and opens or reuses a connection to it.
//!
//! Not here: the addresses of one host name (`connection/dial.rs`).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::FindCoordinatorResponse;

use super::{BrokerId, Cluster, Lane, Scope, format_address};
use crate::connection::Connection;
use crate::race::race;
use crate::{Error, Result};

/// Between the starts of attempts to reach two brokers. Long enough for most logins, so that few are repeated.
const STAGGER: Duration = Duration::from_secs(1);

impl Cluster {
    /// The open connection to a broker, if there is one.
    pub(crate) fn open_connection(&self, broker: BrokerId, lane: Lane) -> Option<Arc<Connection>> {
        let state = self.state();
        state.connections.get(&(broker, lane)).filter(|found| found.is_alive()).cloned()
    }

    /// A connection to a broker for requests that are answered at once, opened if need be.
    pub(crate) async fn connection(&self, broker: BrokerId) -> Result<Arc<Connection>> {
        self.connection_for(broker, Lane::Quick).await
    }

    /// A connection to a broker, opened if need be.
    pub(crate) async fn connection_for(
        &self,
        broker: BrokerId,
        lane: Lane,
    ) -> Result<Arc<Connection>> {
        if let Some(connection) = self.open_connection(broker, lane) {
            return Ok(connection);
        }
        let opened = Arc::new(self.open(&self.address(broker)?).await?);
        let mut state = self.state();
        let known = state.connections.get(&(broker, lane)).filter(|known| known.is_alive());
        Ok(known.cloned().unwrap_or_else(|| {
            state.connections.insert((broker, lane), Arc::clone(&opened));
            opened
        }))
    }

    /// An unshared connection to a broker.
    pub(crate) async fn open_broker(&self, broker: BrokerId) -> Result<Connection> {
        self.open(&self.address(broker)?).await
    }

    /// An unshared connection to the coordinator that a FindCoordinator response names.
    pub(crate) async fn open_coordinator(
        &self,
        found: &FindCoordinatorResponse,
    ) -> Result<Connection> {
        self.open(&self.coordinator_address(found).await?).await
    }

    /// The same, or the broker's shared connection if the metadata has the same address.
    pub(crate) fn coordinator<'a>(
        &'a self,
        found: &'a FindCoordinatorResponse,
    ) -> BoxFuture<'a, Result<Arc<Connection>>> {
        Box::pin(async move {
            let (broker, address) =
                (BrokerId(found.node_id.0), self.coordinator_address(found).await?);
            if self.address(broker).is_ok_and(|listed| listed == address) {
                return self.connection(broker).await;
            }
            Ok(Arc::new(self.open(&address).await?))
        })
    }

    /// The address in the response, which is newer than the metadata. Without one, that of the metadata.
    async fn coordinator_address(&self, found: &FindCoordinatorResponse) -> Result<String> {
        if !found.host.is_empty() && found.port > 0 {
            return Ok(format_address(&found.host, found.port));
        }
        self.refresh(Scope::All).await?;
        self.address(BrokerId(found.node_id.0))
    }

    fn address(&self, broker: BrokerId) -> Result<String> {
        let address = self.state().addresses.get(&broker).cloned();
        address.ok_or_else(|| {
            Error::unreachable(&format!("broker {}", broker.0), "not in the cluster metadata")
        })
    }

    async fn open(&self, address: &str) -> Result<Connection> {
        Connection::open(address, &self.config, &self.security).await
    }

    /// A connection to the broker that changes topics, or to any if none is named.
    pub(crate) fn controller(&self) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(async move {
            let controller = self.state().controller;
            match controller.filter(|broker| broker.0 >= 0) {
                Some(broker) => self.connection(broker).await,
                None => self.any().await,
            }
        })
    }

    /// A connection to any broker: an open one, else a known one, else one of the bootstrap list.
    pub(crate) fn any(&self) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(async move {
            if let Some(open) = self.any_open() {
                return Ok(open);
            }
            let known: Vec<_> =
                self.state().addresses.keys().map(|broker| self.connection(*broker)).collect();
            if let Ok(connection) = race(known, STAGGER).await {
                return Ok(connection);
            }
            self.bootstrap().await
        })
    }

    /// The open connections in turn, since one broker's metadata may stay stale. Throttled ones are a last resort.
    fn any_open(&self) -> Option<Arc<Connection>> {
        let mut state = self.state();
        state.turn = state.turn.wrapping_add(1);
        let quick = state.connections.iter().filter(|((_, lane), _)| *lane == Lane::Quick);
        let all = quick.map(|(_, connection)| connection).chain(&state.bootstrap);
        let alive = all.filter(|connection| connection.is_alive());
        let (ready, throttled): (Vec<_>, Vec<_>) =
            alive.partition(|connection| connection.throttled_until().is_none());
        let choice = if ready.is_empty() { throttled } else { ready };
        let turn = state.turn.checked_rem(choice.len())?;
        choice.get(turn).map(|connection| Arc::clone(connection))
    }

    async fn bootstrap(&self) -> Result<Arc<Connection>> {
        let attempts: Vec<_> =
            self.config.bootstrap.iter().map(|address| self.open(address)).collect();
        let reason = match race(attempts, STAGGER).await {
            Ok(connection) => {
                let connection = Arc::new(connection);
                self.state().bootstrap = Some(Arc::clone(&connection));
                return Ok(connection);
            }
            // It rejects the client, or is not a broker.
            Err(Some(error)) if !error.is_retriable() => return Err(error),
            Err(Some(Error::Unreachable { reason, .. })) => reason,
            Err(Some(error)) => error.to_string(),
            Err(None) => "no bootstrap address configured".to_owned(),
        };
        Err(Error::unreachable(&self.config.bootstrap.join(", "), reason))
    }
}

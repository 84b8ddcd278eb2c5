//! Notices that a silent broker has been replaced. A broker that hangs or loses power does not close its connections.
//!
//! Invariants:
//! - A request is abandoned only when another broker names a successor. A broker that is merely slow gets no extra request.
//! - An overdue request causes at most one probe each [`PROBE_INTERVAL`].

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::{BrokerId, Cluster, Scope, State, metadata_request};
use crate::api::GET_KEYS;
use crate::connection::Connection;
use crate::race::race;
use crate::{Error, Result, TopicPartition, logging};

/// How late a response may be before other brokers are asked.
pub(crate) const OVERDUE: Duration = Duration::from_millis(500);
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a broker whose response was overdue is the last choice for requests that any can serve.
const SUSPICION: Duration = Duration::from_secs(30);
/// Why a request or a connection was abandoned.
pub(crate) const REPLACED: &str = "the broker did not respond, and another has taken over";

impl State {
    pub(super) fn is_suspect(&self, address: &str) -> bool {
        self.suspects.get(address).is_some_and(|since| since.elapsed() < SUSPICION)
    }
}

impl Cluster {
    /// A broker's address, or its id if the metadata no longer lists it.
    pub(crate) fn label(&self, broker: BrokerId) -> String {
        self.address(broker).unwrap_or_else(|_| format!("broker {}", broker.0))
    }

    fn suspect(&self, address: &str) {
        let mut state = self.state();
        state.suspects.retain(|_, since| since.elapsed() < SUSPICION);
        state.suspects.insert(address.to_owned(), Instant::now());
    }

    /// Waits for `call`, and remembers whether it was overdue.
    pub(super) async fn noting_silence<T>(
        &self,
        address: String,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut call = pin!(call);
        let Ok(result) = timeout(OVERDUE, &mut call).await else {
            self.suspect(&address);
            return call.await;
        };
        if result.is_ok() {
            self.state().suspects.remove(&address);
        }
        result
    }

    /// Runs `request` on another broker than `silent`; they take turns, since one may be cut off too. `None` if none responds.
    pub(super) async fn probe<'a, T>(
        &self,
        silent: &str,
        request: impl Fn(Arc<Connection>) -> BoxFuture<'a, Result<T>>,
    ) -> Option<T> {
        self.suspect(silent);
        let mut others = self.others(silent);
        {
            let mut state = self.state();
            state.probes = state.probes.wrapping_add(1);
            let first = state.probes.checked_rem(others.len())?;
            others.rotate_left(first);
            others.sort_by_key(|id| state.addresses.get(id).is_none_or(|at| state.is_suspect(at)));
        }
        let (request, mut attempts) = (&request, Vec::new());
        for broker in others {
            attempts.push(async move {
                let attempt = async { request(self.connection(broker).await?).await };
                self.noting_silence(self.address(broker)?, attempt).await
            });
        }
        timeout(PROBE_TIMEOUT, race(attempts, OVERDUE)).await.ok()?.ok()
    }

    /// Refreshes the metadata of `topics` from another broker than `silent`, unless another handle has just done so.
    pub(crate) fn probe_leaders<'a>(
        &'a self,
        silent: &'a str,
        topics: &'a [Arc<str>],
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if topics.iter().all(|topic| self.is_fresh(topic, OVERDUE)) {
                return;
            }
            let request = &metadata_request(Scope::Names(topics));
            let probe =
                self.probe(silent, |other| Box::pin(async move { other.call(request).await }));
            if let Some(response) = probe.await {
                let _ = self.remember(response, Scope::Names(topics));
            }
        })
    }

    /// Whether the metadata names another leader than `broker`, or another address for it.
    pub(crate) fn has_moved(&self, topic: &str, partition: i32, from: (BrokerId, &str)) -> bool {
        self.leader(topic, partition).is_some_and(|leader| {
            leader != from.0 || self.address(leader).is_ok_and(|address| address != from.1)
        })
    }

    /// Returns once a broker that is overdue after `wait` no longer serves one of the partitions. Each has a flag that says
    /// whether the broker serves it as a follower.
    pub(crate) fn until_moved<'a>(
        &'a self,
        broker: BrokerId,
        partitions: impl Iterator<Item = (&'a TopicPartition, bool)> + Clone + Send + 'a,
        wait: Duration,
    ) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            let address = self.label(broker);
            sleep(wait.saturating_add(OVERDUE)).await;
            let mut topics = Vec::new();
            for (place, _) in partitions.clone() {
                topics.push(Arc::clone(&place.topic));
            }
            topics.sort_unstable();
            topics.dedup();
            loop {
                let round = sleep(PROBE_INTERVAL);
                self.probe_leaders(&address, &topics).await;
                for (place, is_follower) in partitions.clone() {
                    let has_moved = match is_follower {
                        true => !self.is_in_sync(place, broker),
                        false => self.has_moved(&place.topic, place.partition, (broker, &address)),
                    };
                    if has_moved {
                        return replaced(&address);
                    }
                }
                round.await;
            }
        })
    }

    /// While an admin call runs, closes each overdue shared connection whose broker has left the cluster or is no longer the
    /// controller. Never returns.
    pub(crate) fn watch_shared(&self) -> BoxFuture<'_, Infallible> {
        let controller = self.state().controller;
        Box::pin(async move {
            sleep(OVERDUE).await;
            let request = &metadata_request(Scope::Ids(&[]));
            loop {
                let round = sleep(PROBE_INTERVAL);
                for (broker, silent) in self.overdue_shared() {
                    let ask =
                        |other: Arc<Connection>| async move { other.call(request).await }.boxed();
                    let Some(response) = self.probe(silent.address(), ask).await else { continue };
                    // Kafka names a random broker as the controller.
                    let is_deposed = silent.lists(GET_KEYS)
                        && controller == Some(broker)
                        && ![broker.0, -1].contains(&response.controller_id.0);
                    let _ = self.remember(response, Scope::Ids(&[]));
                    if (is_deposed || !self.lists(broker)) && is_overdue(&silent) {
                        silent.abandon(REPLACED);
                    }
                }
                round.await;
            }
        })
    }

    fn overdue_shared(&self) -> Vec<(BrokerId, Arc<Connection>)> {
        let state = self.state();
        let shared = state.connections.iter().map(|(id, open)| (*id, Arc::clone(open)));
        let displaced = state.displaced.iter().filter_map(|(id, old)| Some((*id, old.upgrade()?)));
        shared.chain(displaced).filter(|(_, open)| is_overdue(open)).collect()
    }

    fn is_in_sync(&self, place: &TopicPartition, broker: BrokerId) -> bool {
        let Some(topic) = self.cached(&place.topic) else { return false };
        let partition =
            usize::try_from(place.partition).ok().and_then(|at| topic.partitions.get(at));
        self.lists(broker) && partition.is_some_and(|it| it.in_sync.contains(&broker))
    }
}

fn is_overdue(connection: &Connection) -> bool {
    connection.is_alive() && connection.silent_since().is_some_and(|at| at.elapsed() >= OVERDUE / 2)
}

/// Whether a request was abandoned for a successor, to which it can be sent at once.
pub(crate) fn is_replaced(error: &Error) -> bool {
    matches!(error, Error::Disconnected { reason, .. } if **reason == *REPLACED)
}

pub(super) fn replaced(address: &str) -> Error {
    logging::debug!(broker = address, "abandoning a request to a silent broker");
    Error::Disconnected { about: None, broker: address.to_owned(), reason: REPLACED.into() }
}

//! How requests get to other nodes: over connections, or in a simulation.

use std::time::Duration;

use bytes::Bytes;

use super::disks::Disks;
use crate::peer::{self, Lane, Peers, Request, Response};

/// How long a follower may take for an append that has arrived, plus [`APPEND_SYNCS`].
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
/// The first append of a term syncs the vote and then the entries, and each may queue behind another sync.
const APPEND_SYNCS: u32 = 4;

/// Carries the requests of a simulation.
#[cfg(test)]
pub(crate) trait Simulated: std::fmt::Debug + Send + Sync {
    /// See [`Peers::call`].
    fn call(
        &self,
        to: i32,
        lane: Lane,
        request: Request,
        payloads: Vec<Bytes>,
        timeout: Duration,
    ) -> futures_util::future::BoxFuture<'_, Result<Response, peer::Error>>;
}

/// The way to the other nodes. Clones share it.
#[derive(Debug, Clone)]
pub(crate) enum Transport {
    /// Connections.
    Peers(Peers),
    /// Links of a simulation.
    #[cfg(test)]
    Simulated(std::sync::Arc<dyn Simulated>),
}

impl Transport {
    /// The peers, if only a third node reaches node `to`.
    pub(crate) fn detour(&self, to: i32) -> Option<&Peers> {
        match self {
            Self::Peers(peers) => {
                (!peers.is_direct(to) && peers.is_within_two_hops(to)).then_some(peers)
            }
            #[cfg(test)]
            Self::Simulated(_) => None,
        }
    }

    /// Whether entries can be sent to node `to`.
    pub(crate) fn is_open(&self, to: i32) -> bool {
        match self {
            Self::Peers(peers) => peers.is_open(to, Lane::Append),
            #[cfg(test)]
            Self::Simulated(_) => true,
        }
    }

    /// Whether it also runs its partitions, so that it does not refuse them all.
    pub(crate) fn takes_appends(&self, to: i32) -> bool {
        match self {
            Self::Peers(peers) => peers.takes_appends(to),
            #[cfg(test)]
            Self::Simulated(_) => true,
        }
    }

    /// See [`Peers::metadata_lane`].
    pub(crate) fn metadata_lane(&self, to: i32) -> Lane {
        match self {
            Self::Peers(peers) => peers.metadata_lane(to),
            #[cfg(test)]
            Self::Simulated(_) => Lane::Append,
        }
    }

    /// Unlimited on an open, direct connection, which ends when no byte moves.
    pub(crate) fn append_timeout(&self, to: i32, lane: Lane, disks: &Disks) -> Duration {
        match self {
            Self::Peers(peers) if peers.is_open(to, lane) && peers.is_direct(to) => Duration::MAX,
            _ => append_timeout(disks.of(to)),
        }
    }

    /// Waits until entries can be sent to node `to`.
    pub(crate) async fn until_open(&self, to: i32) {
        match self {
            Self::Peers(peers) => peers.until_open(to, Lane::Append).await,
            #[cfg(test)]
            Self::Simulated(_) => {}
        }
    }

    /// See [`Peers::call`].
    pub(crate) async fn call(
        &self,
        to: i32,
        lane: Lane,
        request: Request,
        payloads: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Response, peer::Error> {
        match self {
            Self::Peers(peers) => peers.call(to, lane, request, payloads, timeout).await,
            #[cfg(test)]
            Self::Simulated(link) => link.call(to, lane, request, payloads, timeout).await,
        }
    }
}

/// How long a follower with this latency may take for an append.
pub(crate) fn append_timeout(latency: Duration) -> Duration {
    APPEND_TIMEOUT + APPEND_SYNCS * latency
}

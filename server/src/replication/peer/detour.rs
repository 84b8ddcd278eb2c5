//! Sends a transaction's peer requests through a third node while the direct link is broken.
//!
//! Both ends of a broken link keep their leaderships as long as a majority hears each. Without a detour, a coordinator at one
//! end could not finish a transaction in a partition at the other.
//!
//! Invariant: a detour has one hop, and carries only requests that are safe to repeat or to deliver late.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use super::{Error, Lane, Peers, Request, Response};
use crate::protocol::proto::peer::Detour;
use crate::protocol::proto::peer::detour::Body;
use crate::protocol::version;

/// Bounds how long a third node waits for the destination.
const TIMEOUT_MAX: Duration = Duration::from_secs(30);

impl From<Body> for Request {
    fn from(body: Body) -> Self {
        match body {
            Body::VerifyTransaction(request) => Self::VerifyTransaction(request),
            Body::WriteMarkers(request) => Self::WriteMarkers(request),
        }
    }
}

impl Peers {
    /// Sends `body` to node `to`, through another node if `to` does not respond to pings.
    ///
    /// # Errors
    /// Those of [`Self::call`].
    pub(crate) async fn call_or_detour(
        &self,
        to: i32,
        body: Body,
        timeout: Duration,
    ) -> Result<Response, Error> {
        let Some(via) = self.intermediary(to) else {
            return self.call(to, Lane::Control, body.into(), Vec::new(), timeout).await;
        };
        let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        let detour = Request::Detour(Detour { to, timeout_ms, body: Some(body) });
        self.call(via, Lane::Control, detour, Vec::new(), timeout).await
    }

    /// Passes another node's request on to its destination.
    ///
    /// # Errors
    /// Why there is no response.
    pub(crate) async fn serve_detour(&self, detour: Detour) -> Result<Response, String> {
        let request = detour.body.ok_or("the detour has no known request")?.into();
        let timeout = Duration::from_millis(detour.timeout_ms.into()).min(TIMEOUT_MAX);
        let response = self.call(detour.to, Lane::Control, request, Vec::new(), timeout).await;
        response.map_err(|error| error.to_string())
    }

    /// A node that may reach `to`, if this one does not. It is random, so that retries find one that does.
    fn intermediary(&self, to: i32) -> Option<i32> {
        let states = self.states();
        let states = states.borrow();
        if states.get(&to).is_some_and(|state| state.alive) {
            return None;
        }
        let able =
            states.iter().filter(|(_, state)| state.alive && state.version >= version::RELAY);
        let random = RandomState::new();
        able.map(|(node, _)| *node).min_by_key(|node| random.hash_one(node))
    }
}

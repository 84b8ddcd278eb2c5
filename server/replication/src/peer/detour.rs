//! The route of requests that one node forwards to another: direct, or through a third node while the direct link is broken
//! or saturated.
//!
//! Invariants:
//! - A request is sent once, through at most one intermediary. Only the caller knows whether it is safe to retry.
//! - On both hops it has the lane and the bounds of a direct request, and the destination sees the original sender.
//! - Requests of one lane and route arrive in order.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;

use super::{Error, Lane, Peers, Request, Response, frame};
use jangbu_base::platform;
use jangbu_base::protocol::proto::peer::undelivered::Kind;
use jangbu_base::protocol::proto::peer::{self as proto, CancelRelay, Detour};
use jangbu_boxed::boxed;

/// Bounds how long an intermediary waits for the destination.
const TIMEOUT_MAX: Duration = Duration::from_secs(120);
/// Added to the timeout for the round trip to the intermediary.
const HOP_TIME: Duration = Duration::from_secs(1);
/// Round trips are compared in steps of this size.
const DISTANCE_STEP_MS: u128 = 200;
/// A link that may hold a request up for longer than this is avoided.
const QUEUE_TIME_MAX: Duration = Duration::from_secs(2);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);
/// By `Detour::lane`.
const LANES: [Lane; 4] = [Lane::Control, Lane::Append, Lane::Heartbeat, Lane::Relay];

/// Why a forwarded request has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// The request was not sent to the destination.
    #[error("the node is unreachable")]
    NoRoute,
    /// The destination or the intermediary responded with an error.
    #[error("{0}")]
    Refused(String),
    /// A connection failed. The request may have been executed.
    #[error("{0}")]
    Lost(String),
    /// The request may have been executed, or may still be.
    #[error("the request timed out")]
    Timeout,
}

impl From<Error> for ForwardError {
    fn from(error: Error) -> Self {
        match error {
            Error::Unreachable { reason, .. } => Self::Lost(reason),
            Error::Timeout { .. } => Self::Timeout,
            Error::Refused { reason, .. } => Self::Refused(reason),
        }
    }
}

/// A request with its original sender and its destination.
#[derive(Debug)]
pub struct Envelope {
    pub from: i32,
    pub to: i32,
    pub request: Request,
    pub payloads: Vec<Bytes>,
    lane: Lane,
    timeout: Duration,
}

impl Envelope {
    /// Decodes a detour.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn open(detour: Detour) -> Result<Self, String> {
        let (_, request, payloads) =
            frame::decode_request(detour.frame).map_err(|e| e.to_string())?;
        let request = request.filter(|request| !matches!(request, Request::Detour(_)));
        Ok(Self {
            from: detour.from.ok_or("the detour has no sender")?,
            to: detour.to,
            request: request.ok_or("the detour has no request that can be forwarded")?,
            payloads,
            lane: *LANES.get(detour.lane as usize).ok_or("the detour has an unknown lane")?,
            timeout: Duration::from_millis(detour.timeout_ms.into()).min(TIMEOUT_MAX),
        })
    }

    fn seal(self) -> Result<Detour, String> {
        let frame = frame::encode_request(0, self.request, self.payloads)?;
        let mut bytes = BytesMut::with_capacity(frame.bytes());
        frame.into_chunks().for_each(|chunk| bytes.extend_from_slice(&chunk));
        bytes.advance(frame::LENGTH_BYTES);
        Ok(Detour {
            from: Some(self.from),
            to: self.to,
            lane: (0..).zip(LANES).find(|(_, lane)| *lane == self.lane).map_or(0, |(at, _)| at),
            timeout_ms: u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX),
            frame: bytes.freeze(),
        })
    }
}

impl Peers {
    /// [`Self::route`] for a request on behalf of a client, on the lane for its kind.
    ///
    /// # Errors
    /// [`ForwardError`].
    #[boxed]
    pub async fn forward(
        &self,
        to: i32,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, ForwardError> {
        let lane = if matches!(request, Request::Relay(_)) { Lane::Relay } else { Lane::Control };
        self.route(to, lane, request, Vec::new(), timeout).await
    }

    /// Like [`Self::call`], but through another node if `to` does not respond to pings, or its link is saturated or lacks the
    /// control connection. Dropping the future of a relay cancels it at the destination.
    ///
    /// # Errors
    /// [`ForwardError`].
    #[boxed]
    pub async fn route(
        &self,
        to: i32,
        lane: Lane,
        request: Request,
        payloads: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Response, ForwardError> {
        let next = self.next_hop(to, &request).ok_or(ForwardError::NoRoute)?;
        let relay = if let Request::Relay(relay) = &request { Some(relay.id) } else { None };
        let mut awaited = Awaited { peers: self, next, to, relay };
        let response = self
            .hop(next, Envelope { from: self.own_id(), to, request, payloads, lane, timeout })
            .await;
        awaited.relay = None;
        response
    }

    fn next_hop(&self, to: i32, request: &Request) -> Option<i32> {
        if !self.is_direct(to) {
            return self.intermediary(to, request);
        }
        let is_impaired = |node| {
            self.book.peer(node).is_some_and(|peer| {
                peer.congestion() > QUEUE_TIME_MAX || peer.channel(Lane::Control).is_closed()
            })
        };
        if !is_impaired(to) || matches!(request, Request::Append(_)) {
            return Some(to);
        }
        let is_better = |via: &i32| !is_impaired(*via) && self.reaches(*via, to) == Some(true);
        self.intermediary(to, request).filter(is_better).or(Some(to))
    }

    /// Whether this node reaches `node` without a detour.
    pub fn is_direct(&self, node: i32) -> bool {
        self.states().borrow().get(&node).is_some_and(|state| state.alive)
    }

    /// Passes another node's request on to its destination. It takes its place on the lane before the future is polled.
    ///
    /// # Errors
    /// Why the destination refused it.
    pub fn pass_on(
        &self,
        envelope: Envelope,
    ) -> impl Future<Output = Result<Response, String>> + Send + use<> {
        let mut passing = Box::pin(self.clone().last_hop(envelope));
        let early = (&mut passing).now_or_never();
        async move {
            match early {
                Some(response) => response,
                None => passing.await,
            }
        }
    }

    async fn last_hop(self, envelope: Envelope) -> Result<Response, String> {
        let (kind, reason) = match self.hop(envelope.to, envelope).await {
            Ok(response) => return Ok(response),
            Err(ForwardError::Refused(reason)) => return Err(reason),
            Err(ForwardError::NoRoute) => (Kind::NoRoute, String::new()),
            Err(ForwardError::Timeout) => (Kind::Timeout, String::new()),
            Err(ForwardError::Lost(reason)) => (Kind::Lost, reason),
        };
        Ok(Response::Undelivered(proto::Undelivered { kind: kind.into(), reason }))
    }

    fn own_id(&self) -> i32 {
        self.core().with_identity(|identity| identity.node)
    }

    /// Sends a request to `next`, which is its destination or the intermediary.
    async fn hop(&self, next: i32, envelope: Envelope) -> Result<Response, ForwardError> {
        let peer = self.book.peer(next).filter(|_| self.is_direct(next));
        let peer = peer.ok_or(ForwardError::NoRoute)?;
        let (lane, is_last) = (envelope.lane, next == envelope.to);
        let timeout =
            envelope.timeout.saturating_add(if is_last { Duration::ZERO } else { HOP_TIME });
        if lane == Lane::Relay && !self.open_relay(next, timeout).await {
            return Err(ForwardError::NoRoute);
        }
        if is_last && envelope.from == self.own_id() {
            return Ok(self.call(next, lane, envelope.request, envelope.payloads, timeout).await?);
        }
        // `call` does not see a lookup inside an envelope.
        let _turn = match envelope.request {
            Request::Get(_) => {
                let turn = tokio::time::timeout(timeout, peer.lookups.acquire()).await;
                Some(turn.map_err(|_| ForwardError::Timeout)?)
            }
            _ => None,
        };
        let detour = Request::Detour(envelope.seal().map_err(ForwardError::Refused)?);
        match self.call(next, lane, detour, Vec::new(), timeout).await? {
            Response::Undelivered(failure) => Err(match failure.kind() {
                Kind::Lost => ForwardError::Lost(failure.reason),
                Kind::NoRoute => ForwardError::NoRoute,
                Kind::Timeout => ForwardError::Timeout,
            }),
            response => Ok(response),
        }
    }

    /// A node that may reach `to`. Among near ones it is random, so that retries try others,
    /// except for appends, which must stay in order.
    fn intermediary(&self, to: i32, request: &Request) -> Option<i32> {
        let states = self.states().borrow().clone();
        let able = states.iter().filter(|(_, state)| state.alive);
        let random = RandomState::new();
        let able = able
            .map(|(node, _)| *node)
            .filter(|via| *via != to && self.reaches(*via, to) != Some(false));
        able.min_by_key(|via| {
            let distance = self.round_trip(*via).as_millis() / DISTANCE_STEP_MS;
            let draw = (!matches!(request, Request::Append(_))).then(|| random.hash_one(via));
            (self.reaches(*via, to).is_none(), !self.is_open(*via, Lane::Append), distance, draw)
        })
    }
}

/// Cancels a relay that is dropped early, by the same route, so that the long polls of closed streams do not pile up.
struct Awaited<'a> {
    peers: &'a Peers,
    next: i32,
    to: i32,
    /// The id of the relay, until the call has returned.
    relay: Option<u64>,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        let Some(id) = self.relay else { return };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let (peers, next, to) = (self.peers.clone(), self.next, self.to);
        let request = Request::CancelRelay(CancelRelay { id });
        let (from, lane, timeout) = (peers.own_id(), Lane::Relay, CANCEL_TIMEOUT);
        let envelope = Envelope { from, to, request, payloads: Vec::new(), lane, timeout };
        // If this fails, the operation ends at its timeout.
        runtime.spawn(platform::task(async move { peers.hop(next, envelope).await }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(request: Request) -> Detour {
        let (lane, timeout) = (Lane::Control, HOP_TIME);
        Envelope { from: 1, to: 3, request, payloads: Vec::new(), lane, timeout }.seal().unwrap()
    }

    fn markers(count: usize) -> Request {
        Request::WriteMarkers(proto::WriteMarkers { markers: vec![Default::default(); count] })
    }

    #[test]
    fn a_detour_carries_its_request_and_its_sender() {
        let opened = Envelope::open(sealed(markers(1))).unwrap();
        assert_eq!((opened.from, opened.to, opened.request), (1, 3, markers(1)));
        assert!(Envelope::open(Detour { from: None, ..sealed(markers(1)) }).is_err());
    }

    #[test]
    fn nested_detours_and_oversized_requests_are_refused() {
        let nested = Request::Detour(sealed(markers(1)));
        for request in [nested, markers(super::super::elements::ELEMENTS_MAX + 1)] {
            assert!(Envelope::open(sealed(request)).is_err());
        }
    }
}

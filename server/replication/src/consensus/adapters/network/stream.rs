//! The appends of a Raft instance to one follower.
//!
//! Invariants:
//! - Entries are read only for a follower that is known to need them, and within its node's window. Every other request of
//!   openraft becomes a search by empty appends (`locate.rs`), so no entry is sent twice on one connection.
//! - Credit is held only while its append is read or on its way, never during a backoff or a wait for the throttle.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::BoxStream;
use openraft::errors::{RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};

use super::locate::Unreported;
use super::{Refused, Types, Way, payload_bytes};
use crate::consensus::adapters::reading::{Outcome, Reading};
use crate::consensus::exchange::space::PAUSE_STEP;
use crate::consensus::exchange::window::Credit;
use crate::consensus::shared::entries::is_stand_in;
use crate::consensus::shared::to_the_end::to_the_end;

/// Appends to one replica that await a response. What comes up meanwhile goes into one request.
const APPENDS_MAX: usize = 32;
/// See [`Way::connected`].
const CONNECT_WAIT: Duration = Duration::from_secs(1);
/// The pause after a failure, which doubles with each further one.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

pub(super) type AppendResponse = Result<AppendResult<Types>, Refused>;
type Request = AppendEntriesRequest<Types>;

/// What a leader knows of one follower's log.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// The entry after those that it has or was sent, unless a request has failed since.
    pub(super) needed: Option<u64>,
    /// The last entry that it has confirmed.
    pub(super) confirmed: Option<u64>,
    pub(super) unreported: Option<Unreported>,
    /// The only response of the next stream; see [`Way::defer`].
    pub(super) deferred: Option<AppendResult<Types>>,
    /// Failures in a row.
    failures: u32,
}

pub(super) fn unreachable(reason: &'static str) -> Refused {
    RPCError::Unreachable(Unreachable::new(&std::io::Error::other(reason)))
}

impl Way {
    /// The responses to `input`, in its order.
    pub(super) async fn stream(
        self,
        input: impl Stream<Item = Request> + Send + Unpin + 'static,
    ) -> Result<BoxStream<'static, AppendResponse>, Refused> {
        let deferred = self.cursor.lock().deferred.take();
        if let Some(response) = deferred {
            return Ok(Box::pin(stream::iter([Ok(response)])));
        }
        let failures = self.cursor.lock().failures;
        if failures > 0 {
            tokio::time::sleep((BACKOFF.0 * (1 << (failures - 1).min(8))).min(BACKOFF.1)).await;
        }
        let retry_at = self.refusals.retry_at();
        if retry_at.is_some_and(|at| tokio::time::Instant::now() < at)
            && self.outbound.disks.is_full(self.to.replica.broker())
        {
            tokio::time::sleep(PAUSE_STEP).await;
            return Err(unreachable("the follower's disk is nearly full"));
        }
        self.connected().await?;
        let (reader, sender, way) = (self.clone(), self.clone(), self);
        let requests = stream::unfold(Some((reader, input)), async |state| {
            let (way, mut input) = state?;
            let (request, outcome) = way.next_request(&mut input).await?;
            if way.defer(&request, &outcome) {
                return None;
            }
            // Nothing is read beyond a probe or a corrupt entry.
            let rest = (!request.entries.first().is_some_and(is_stand_in)).then_some((way, input));
            Some(((request, outcome), rest))
        });
        // After a refusal, one request finds out whether there is free space.
        let responses = requests
            .take(if retry_at.is_some() { 1 } else { usize::MAX })
            .map(move |(request, outcome)| sender.clone().deliver(request, outcome))
            .buffered(APPENDS_MAX)
            .inspect(move |result| way.note(result));
        Ok(Box::pin(responses))
    }

    /// Waits for the connection, so that nothing is read for a follower that is down. It gives up now and then, because
    /// openraft does not purge the log meanwhile.
    pub(super) async fn connected(&self) -> Result<(), Refused> {
        if self.detour().is_some() || self.proxy().is_some() {
            return Ok(());
        }
        if self.flags.retired.contains(self.to.replica) {
            tokio::time::sleep(PAUSE_STEP).await;
            return Err(unreachable("the replica is retired"));
        }
        let (node, transport) = (self.to.replica.broker(), &self.outbound.transport);
        if !transport.is_open(node) {
            self.window.restart();
            self.cursor.lock().needed = None;
        }
        let open = tokio::time::timeout(CONNECT_WAIT, transport.until_open(node));
        open.await.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    /// openraft's next request, once it may be sent.
    async fn next_request(
        &self,
        input: &mut (impl Stream<Item = Request> + Unpin),
    ) -> Option<(Request, Outcome)> {
        let needed = self.cursor.lock().needed.filter(|_| self.proxy().is_none());
        let (request, outcome) = Reading::around(needed, self.window.clone(), input.next()).await;
        let (request, mut credit) = match (request?, outcome) {
            (request, Outcome::Read(credit)) => (request, credit),
            other => return Some(other),
        };
        let (bytes, throttle) = (payload_bytes(&request), &self.outbound.throttle);
        if throttle.holds(self.to.group, self.to.replica) {
            drop(credit);
            throttle.acquire(self.to.group, self.to.replica, bytes).await;
            credit = self.window.take().await;
        }
        credit.send(bytes);
        if let Some(last) = request.entries.last() {
            self.cursor.lock().needed = Some(last.log_id.index + 1);
        }
        Some((request, Outcome::Read(credit)))
    }

    async fn deliver(self, request: Request, outcome: Outcome) -> AppendResponse {
        match outcome {
            Outcome::Probe { end } => Box::pin(self.probe(request, end)).await,
            Outcome::Read(credit) if request.entries.first().is_some_and(is_stand_in) => {
                drop(credit);
                self.outbound.repairs.progress().await;
                Err(unreachable("the follower needs an entry that is corrupt here"))
            }
            // Its bytes stay on the wire even if openraft no longer waits for the response.
            Outcome::Read(credit) => to_the_end(self.send_entries(request, credit)).await,
            Outcome::Nothing => self.append(request, None).await,
        }
    }

    async fn send_entries(self, request: Request, credit: Credit) -> AppendResponse {
        let (node, bytes) = (self.to.replica.broker(), payload_bytes(&request));
        let response = self.append(request, None).await;
        match &response {
            Ok(_) => credit.confirm(self.outbound.disks.sync_of(node)),
            Err(error) => {
                if matches!(error, RPCError::Unreachable(_)) {
                    self.outbound.throttle.give_back(self.to.group, self.to.replica, bytes);
                }
                if !self.outbound.transport.is_open(node) {
                    credit.lose();
                }
            }
        }
        response
    }

    fn note(&self, response: &AppendResponse) {
        let mut cursor = self.cursor.lock();
        cursor.failures = if response.is_ok() { 0 } else { cursor.failures.saturating_add(1) };
        match response {
            Ok(Ok(matching)) => cursor.confirmed = matching.map(|id| id.index),
            // A search has placed the cursor itself.
            Ok(Err(AppendError::Conflict { log_id: id, .. }))
                if cursor.needed <= Some(id.index) => {}
            _ => cursor.needed = None,
        }
    }
}

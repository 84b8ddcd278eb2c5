//! One connection and one fetch session to one broker of the source, shared by the partitions that it leads there.
//!
//! A partition is in the session only while it waits for records, so a slow one does not hold up the others.
//!
//! Bound: one response is in memory beside those that the node's request budget has admitted.

mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use jangbu_base::resources::admission::Admission;
use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{FetchRequest, TopicName};
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use uuid::Uuid;

use self::session::{Key, Session};
use crate::progress::{self, Contact};
use crate::source::{Connection, Result, Source};

const RESPONSE_BYTES_MAX: usize = 16 << 20;
const WINDOW_BYTES_MIN: usize = 16 << 10;
/// A fetch that takes longer shrinks the window, well before requests time out. One within a quarter of this can grow it.
const SLOW_FETCH: Duration = Duration::from_secs(6);
/// How long the source may hold a fetch, which is also how long a partition may wait to join it.
const WAIT_MS: i32 = 500;
/// The same while a partition is about to return.
const BRIEF_WAIT_MS: i32 = 10;
/// How long a request waits for the partitions that are still appending the last response.
const LINGER: Duration = Duration::from_millis(5);
/// A connection without partitions is closed after this.
const IDLE: Duration = Duration::from_secs(30);

/// A partition of the source.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) name: TopicName,
    pub(crate) id: Uuid,
    pub(crate) index: i32,
    pub(crate) leader_epoch: i32,
}

/// A partition's part of a response.
#[derive(Debug, Default)]
pub(crate) struct Fetched {
    pub(crate) error_code: i16,
    pub(crate) records: Bytes,
    pub(crate) high_watermark: i64,
    pub(crate) log_start: i64,
    /// When the source had these bounds.
    pub(crate) at: Option<Instant>,
    /// The source enforced ACLs, and this cluster may have been open. The records must not be stored.
    pub(crate) is_guarded: bool,
    pub(crate) _memory: Option<Arc<OwnedSemaphorePermit>>,
}

/// What the fetchers of one link share.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) admission: Admission,
    /// Bytes per second; 0 is unlimited.
    pub(crate) rate: u64,
    /// No request is sent before this.
    next_request: Mutex<Instant>,
    pub(crate) fetched_bytes: AtomicU64,
    /// The largest response that the network is expected to deliver in time.
    window_bytes: AtomicUsize,
}

#[derive(Debug)]
struct Want {
    target: Target,
    offset: i64,
    /// Tells this request from later ones for the partition.
    ticket: u64,
    /// It gets a reply even if nothing has changed.
    is_first: bool,
    reply: oneshot::Sender<Result<Fetched>>,
}

#[derive(Debug, Default)]
struct State {
    wants: BTreeMap<Key, Want>,
    /// Partitions whose want has changed since the last request.
    changed: BTreeSet<Key>,
    /// Partitions that have had a reply, and will want more.
    returning: BTreeSet<Key>,
    tickets: u64,
    /// Why it has ended.
    failure: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Fetcher {
    state: Mutex<State>,
    wanted: Notify,
    pub(crate) contact: Contact,
}

/// One partition's use of a fetcher.
pub(crate) struct Slot {
    pub(crate) fetcher: Arc<Fetcher>,
    target: Target,
    /// Of its last request.
    ticket: Option<u64>,
}

impl Slot {
    pub(crate) fn new(fetcher: Arc<Fetcher>, target: Target) -> Self {
        Self { fetcher, target, ticket: None }
    }

    fn key(&self) -> Key {
        (self.target.name.clone(), self.target.index)
    }

    /// Waits until the source has records at `offset`, other bounds or an error. The first call does not wait for that.
    pub(crate) async fn fetch(&mut self, offset: i64) -> Result<Fetched> {
        let ((reply, replied), key) = (oneshot::channel(), self.key());
        {
            let mut state = self.fetcher.state.lock();
            if let Some(failure) = &state.failure {
                return Err(failure.clone());
            }
            state.tickets += 1;
            let (ticket, target) = (state.tickets, self.target.clone());
            let is_first = self.ticket.replace(ticket).is_none();
            state.returning.remove(&key);
            state.changed.insert(key.clone());
            state.wants.insert(key, Want { target, offset, ticket, is_first, reply });
        }
        self.fetcher.wanted.notify_one();
        replied.await.unwrap_or_else(|_| Err("the fetch was cancelled".to_owned()))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let (key, mut state) = (self.key(), self.fetcher.state.lock());
        if state.wants.get(&key).is_some_and(|want| Some(want.ticket) == self.ticket) {
            state.wants.remove(&key);
        }
        state.returning.remove(&key);
        state.changed.insert(key);
    }
}

impl Fetcher {
    pub(crate) fn new() -> Self {
        let contact =
            Arc::new(Mutex::new(progress::Session { at: Instant::now(), is_throttled: false }));
        Self { state: Mutex::default(), wanted: Notify::new(), contact }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.state.lock().failure.is_some()
    }

    /// Runs until the connection or the session fails. The source may have restarted then, so every partition gets the error.
    /// While this cluster `is_open`, each fetch also checks whether the broker enforces ACLs.
    pub(crate) async fn run(
        &self,
        source: &dyn Source,
        broker: i32,
        budget: &Budget,
        is_open: impl Fn() -> bool,
    ) {
        let served = async move { self.serve(&*source.open(broker).await?, budget, is_open).await };
        let failure = served.await.err().unwrap_or_else(|| "the connection was idle".to_owned());
        let mut state = self.state.lock();
        for want in std::mem::take(&mut state.wants).into_values() {
            let _ = want.reply.send(Err(failure.clone()));
        }
        state.failure = Some(failure);
    }

    async fn serve(
        &self,
        connection: &dyn Connection,
        budget: &Budget,
        is_open: impl Fn() -> bool,
    ) -> Result<()> {
        let mut session = Session::default();
        loop {
            if timeout(IDLE, self.until(|state| !state.wants.is_empty())).await.is_err() {
                return Ok(());
            }
            let _ = timeout(LINGER, self.until(|state| state.returning.is_empty())).await;
            let next_request = *budget.next_request.lock();
            if next_request > Instant::now() {
                sleep_until(next_request).await;
            }
            let request = self.request(&mut session, budget);
            let (sent, asked) = (Instant::now(), request.max_bytes.unsigned_abs() as usize);
            let due = sent + Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
            let response = match is_open() {
                true => connection.fetch_and_check(request).await,
                false => connection.fetch(request).await.map(|response| (response, false)),
            };
            let (response, is_guarded) =
                response.inspect_err(|_| budget.adapt(asked, 0, sent.elapsed()))?;
            // A later response has spent the time on its way, or while this node was stalled.
            let written = Instant::now().min(due);
            if let Some(error) = ResponseError::try_from_code(response.error_code) {
                return Err(format!("the source ended the fetch session with {error}"));
            }
            // Kafka responds without partitions to a fetch that would exceed a quota.
            let is_throttled = response.throttle_time_ms > 0 && response.responses.is_empty();
            let at = if is_throttled { self.contact.lock().at } else { written };
            *self.contact.lock() = progress::Session { at, is_throttled };
            let replies = session.read(response);
            let bytes = replies.iter().map(|(.., fetched)| fetched.records.len()).sum();
            budget.adapt(asked, bytes, sent.elapsed());
            let memory = budget.take(bytes).await;
            let mut state = self.state.lock();
            for (key, ticket, fetched) in replies {
                if state.wants.get(&key).is_some_and(|want| want.ticket == ticket)
                    && let Some(want) = state.wants.remove(&key)
                {
                    let (at, _memory) = (Some(written), memory.clone());
                    let _ = want.reply.send(Ok(Fetched { at, is_guarded, _memory, ..fetched }));
                    state.returning.insert(key.clone());
                    state.changed.insert(key);
                }
            }
        }
    }

    async fn until(&self, holds: impl Fn(&State) -> bool) {
        while !holds(&self.state.lock()) {
            self.wanted.notified().await;
        }
    }

    fn request(&self, session: &mut Session, budget: &Budget) -> FetchRequest {
        let mut state = self.state.lock();
        let changed = std::mem::take(&mut state.changed);
        let bytes_max = budget.response_bytes_max();
        let request = session.request(&state.wants, changed, bytes_max);
        let is_brief = !state.returning.is_empty() || session.has_new();
        request.with_max_wait_ms(if is_brief { BRIEF_WAIT_MS } else { WAIT_MS })
    }
}

impl Budget {
    pub(crate) fn new(admission: Admission, rate: u64) -> Self {
        Self {
            admission,
            rate,
            next_request: Mutex::new(Instant::now()),
            fetched_bytes: AtomicU64::new(0),
            window_bytes: AtomicUsize::new(RESPONSE_BYTES_MAX),
        }
    }

    /// Sizes the next responses by a fetch that has `asked` for so many bytes. On a slow network, a fixed size would always time out.
    fn adapt(&self, asked: usize, received: usize, took: Duration) {
        if took > SLOW_FETCH {
            self.window_bytes.fetch_min(WINDOW_BYTES_MIN.max(asked / 16), Ordering::Relaxed);
        } else if took < SLOW_FETCH / 4 && 2 * received >= asked {
            self.window_bytes.fetch_max(2 * asked, Ordering::Relaxed);
        }
    }

    fn response_bytes_max(&self) -> i32 {
        let by_rate = usize::try_from(self.rate / 2).ok().filter(|_| self.rate > 0);
        let bytes = (self.admission.bytes_max() / 4).min(by_rate.unwrap_or(usize::MAX));
        let bytes = bytes.min(self.window_bytes.load(Ordering::Relaxed));
        i32::try_from(bytes.clamp(1, RESPONSE_BYTES_MAX)).unwrap_or(i32::MAX)
    }

    async fn take(&self, bytes: usize) -> Option<Arc<OwnedSemaphorePermit>> {
        self.fetched_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        if let Some(micros) = (bytes as u64 * 1_000_000).checked_div(self.rate) {
            let mut next = self.next_request.lock();
            *next = Instant::now().max(*next) + Duration::from_micros(micros);
        }
        self.admission.admit(bytes).await.map(Arc::new)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// A source with an endless backlog, behind a network with this many bytes per second.
    struct Network(u32);

    #[crate::source::async_trait]
    impl Connection for Network {
        async fn fetch(&self, request: FetchRequest) -> Result<FetchResponse> {
            let bytes = request.max_bytes.unsigned_abs();
            let transfer = tokio::time::sleep(Duration::from_secs(1) * bytes / self.0);
            timeout(TIMEOUT, transfer).await.map_err(|error| error.to_string())?;
            let records = Some(vec![0; bytes as usize].into());
            let topic = FetchableTopicResponse::default()
                .with_topic(request.topics[0].topic.clone())
                .with_partitions(vec![PartitionData::default().with_records(records)]);
            Ok(FetchResponse::default().with_responses(vec![topic]))
        }
    }

    /// One fetch on a new connection.
    async fn fetch(network: Network, budget: &Budget) -> Option<Fetched> {
        let (fetcher, name) = (Arc::new(Fetcher::new()), TopicName("t".into()));
        let target = Target { name, id: Uuid::nil(), index: 0, leader_epoch: 0 };
        let mut slot = Slot::new(Arc::clone(&fetcher), target);
        let fetched = tokio::select! {
            fetched = slot.fetch(0) => fetched.unwrap(),
            _ = fetcher.serve(&network, budget, || false) => return None,
        };
        assert_eq!(fetched.at, Some(fetcher.contact.lock().at));
        Some(fetched)
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_response_is_not_taken_for_a_recent_one() {
        let budget = Budget::new(Admission::new(1 << 20), 0);
        let fetched = fetch(Network(64 << 10), &budget).await.unwrap();
        assert!(fetched.at.unwrap().elapsed() >= Duration::from_secs(3));
    }

    #[tokio::test(start_paused = true)]
    async fn responses_shrink_until_they_arrive_in_time_and_grow_again() {
        let (budget, mut sizes) = (Budget::new(Admission::new(1 << 30), 0), Vec::new());
        for rate in [20_000; 4].into_iter().chain([1 << 30; 9]) {
            sizes.push(fetch(Network(rate), &budget).await.map(|it| it.records.len()));
        }
        assert_eq!(sizes[..4], [None, None, Some(64 << 10), Some(64 << 10)]);
        assert_eq!(sizes.last(), Some(&Some(RESPONSE_BYTES_MAX)));
    }
}

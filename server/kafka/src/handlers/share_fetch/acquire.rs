//! Acquires records from the partitions of a share fetch within its limits, and waits if there are too few.
//!
//! Invariants:
//! - A fetch that waits for records holds neither record locks nor response memory.
//! - Partitions take turns, so that each gets what the earlier ones left of the limits. A slow one continues beside the next.
//! - A record's last delivery is alone in its response, and its member holds nothing else.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::source::Source;
use crate::call::Call;
use crate::handlers::fetch::response_bytes_max;
use crate::share_sessions::Member;
use jangbu_base::protocol::extra_versions::share::Limits;
use jangbu_broker::Broker;
use jangbu_coordinator::share::{Delivery, SharePartition, Wanted};
use jangbu_panics::contained;

/// The acquire mode in which `max_records` is strict (KIP-1206).
pub(super) const RECORD_LIMIT_MODE: i8 = 1;
/// How long the other partitions wait for one that reads or confirms its leadership.
const TURN: Duration = Duration::from_millis(100);
/// How long a fetch without records waits for reads in progress, even if its `max_wait_ms` is shorter.
const READ_WAIT: Duration = Duration::from_secs(5);
/// The delay of an error that the session has had before: share consumers retry without a backoff.
const ERROR_WAIT: Duration = Duration::from_millis(20);
/// How often a fetch looks again after finding fewer than `min_bytes`, or after a slow read without records.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// One request for records.
pub(super) struct Fetch<'a> {
    pub(super) broker: &'a Broker,
    pub(super) call: &'a Call,
    pub(super) member: &'a Member,
    pub(super) limits: Limits,
    pub(super) arrived: Instant,
    pub(super) wait: Duration,
}

/// The position of a source, and what was acquired from it.
type Attempt = (usize, Result<Option<Delivery>, ResponseError>);

impl Fetch<'_> {
    /// Leaves the acquired records in `sources`.
    pub(super) async fn acquire_or_wait(&self, sources: &mut [Source]) {
        if self.limits.max_records <= 0 || sources.is_empty() {
            return;
        }
        let pressed = self.broker.admission.wanted_of(self.call.bytes);
        let mut stop = pin!(self.broker.draining.run_until_cancelled(pressed));
        let notify = Arc::new(Notify::new());
        let (mut waiters, mut attempts) = (Vec::new(), FuturesUnordered::new());
        let (mut finished, mut is_stopped) = (None, false);
        // The connection of a draining node closes before the member could acknowledge.
        while !self.broker.draining.is_cancelled() {
            if self.is_blocked() {
                // Other members get its wake-ups.
                waiters.clear();
                if is_stopped || Instant::now() >= self.deadline(sources, false) {
                    return;
                }
                is_stopped = timeout(POLL_INTERVAL, &mut stop).await.is_ok();
                continue;
            }
            let wanted = self.wanted();
            let mut left = wanted;
            // A slow attempt without records is not repeated at once.
            let skipped = finished.take().map(|attempt| settle(sources, &mut left, attempt));
            for position in (0..sources.len()).filter(|position| Some(*position) != skipped) {
                if is_full(&left) {
                    break;
                }
                let Source { share: Ok(Some(share)), is_acquiring: false, delivery: None, .. } =
                    &sources[position]
                else {
                    continue;
                };
                let (share, member) = (Arc::clone(share), Arc::clone(&self.member.id));
                attempts.push(attempt(position, share, member, left));
                sources[position].is_acquiring = true;
                while let Ok(Some(attempt)) = timeout(TURN, attempts.next()).await
                    && settle(sources, &mut left, attempt) != position
                {}
                if sources[position].is_acquiring
                    && (!left.is_first || self.arrived.elapsed() > READ_WAIT.max(self.wait))
                {
                    break;
                }
            }
            let has_records = !left.is_first;
            let mut until = self.deadline(sources, !has_records && !attempts.is_empty());
            if is_stopped || Instant::now() >= until || self.has_enough(&wanted, &left) {
                return detach(attempts);
            }
            if has_records {
                // Fetches that stayed registered would wake each other by returning the same records.
                waiters.clear();
                sources.iter_mut().for_each(|source| source.delivery = None);
            } else if waiters.is_empty() {
                let opened = sources.iter().filter_map(Source::opened);
                waiters.extend(opened.map(|share| share.watch(&notify)));
                if !waiters.is_empty() {
                    // Records may have arrived before the registration.
                    continue;
                }
            }
            if has_records || skipped.is_some() {
                until = until.min(Instant::now() + POLL_INTERVAL);
            }
            tokio::select! {
                biased;
                Some(attempt) = attempts.next() => finished = Some(attempt),
                _ = &mut stop => is_stopped = true,
                () = notify.notified() => {}
                () = sleep_until(until) => {}
            }
        }
    }

    fn is_blocked(&self) -> bool {
        self.call.shares().is_blocked(&self.member.group, &self.member.id)
    }

    /// Gives the acquired records back unless the member may have them beside those that it holds.
    pub(super) async fn isolate(&self, sources: &mut [Source]) {
        let Some(first) = sources.iter().find_map(|source| source.delivery.as_ref()) else {
            return;
        };
        let (shares, is_last) = (self.call.shares(), first.is_last);
        if self.is_blocked() || is_last && !shares.isolate(&self.member.id, &first.claim).await {
            sources.iter_mut().for_each(|source| source.delivery = None);
            // The client would fetch again at once.
            sleep_until(self.arrived + self.wait.min(TURN)).await;
        }
    }

    fn wanted(&self) -> Wanted {
        let records_max = self.limits.max_records.unsigned_abs();
        let batch_size = u32::try_from(self.limits.batch_size).ok().filter(|size| *size > 0);
        Wanted {
            records_max,
            batch_size: batch_size.unwrap_or(records_max),
            is_strict: self.limits.acquire_mode == RECORD_LIMIT_MODE,
            bytes_max: response_bytes_max(self.broker, self.limits.max_bytes).max(1),
            is_first: true,
        }
    }

    /// Whole batches fill at least half of the limit, so more than that is not waited for. As in Kafka, a `min_bytes` of 0
    /// still waits for a record.
    fn has_enough(&self, wanted: &Wanted, left: &Wanted) -> bool {
        let enough = usize::try_from(self.limits.min_bytes).unwrap_or(0);
        is_full(left)
            || wanted.bytes_max - left.bytes_max >= enough.clamp(1, wanted.bytes_max.div_ceil(2))
    }

    fn deadline(&self, sources: &[Source], is_reading: bool) -> Instant {
        if sources.iter().any(Source::has_new_error) {
            return self.arrived;
        }
        let has_error = sources.iter().any(|source| source.share.is_err());
        let wait = if has_error { self.wait.min(ERROR_WAIT) } else { self.wait };
        self.arrived + if is_reading { wait.max(READ_WAIT) } else { wait }
    }
}

async fn attempt(
    position: usize,
    share: Arc<SharePartition>,
    member: Arc<str>,
    wanted: Wanted,
) -> Attempt {
    (position, share.acquire(&member, wanted).await)
}

/// Lets slow reads finish, so that a later fetch finds their batches cached. Otherwise busy partitions could starve a slow one.
fn detach(attempts: FuturesUnordered<impl Future<Output = Attempt> + Send + 'static>) {
    if !attempts.is_empty() {
        tokio::spawn(contained(timeout(READ_WAIT, attempts.count())));
    }
}

fn is_full(left: &Wanted) -> bool {
    left.records_max == 0 || left.bytes_max == 0
}

/// Keeps the records of an attempt if they fit into what is `left` by now. Returns its position.
fn settle(sources: &mut [Source], left: &mut Wanted, (position, result): Attempt) -> usize {
    let source = &mut sources[position];
    source.is_acquiring = false;
    let fits = |delivery: &Delivery| {
        !is_full(left)
            && (left.is_first || !delivery.is_last && delivery.bytes <= left.bytes_max)
            && (left.is_first || !left.is_strict || delivery.records <= left.records_max)
    };
    let is_last = matches!(&result, Ok(Some(delivery)) if delivery.is_last);
    match result.map(|delivery| delivery.filter(fits)) {
        Ok(Some(delivery)) => {
            left.records_max = left.records_max.saturating_sub(delivery.records);
            left.bytes_max = left.bytes_max.saturating_sub(delivery.bytes);
            left.is_first = false;
            source.delivery = Some(delivery);
        }
        Ok(None) => {}
        Err(code) => source.fail(code),
    }
    if is_last {
        // Also if it did not fit: the next fetch begins after the last partition with records, which must not pass this one.
        left.records_max = 0;
    }
    position
}

/// Keeps only the records of partitions that this node still led after the request `arrived`.
pub(super) async fn confirm(sources: &mut [Source], arrived: Instant) {
    let mut confirming = FuturesUnordered::new();
    for source in sources.iter_mut().filter(|source| source.delivery.is_some()) {
        confirming.push(confirm_one(source, arrived));
    }
    while confirming.next().await == Some(false) {}
    let deadline = Instant::now() + TURN;
    while let Ok(Some(_)) = timeout_at(deadline, confirming.next()).await {}
}

/// The records are out of `source` until they are confirmed, so that dropping the future returns them even if it was never polled.
fn confirm_one(source: &mut Source, arrived: Instant) -> impl Future<Output = bool> {
    let delivery = source.delivery.take();
    async move {
        let Some(share) = source.opened() else { return false };
        let confirmed = share.confirm(arrived).await;
        match confirmed {
            Ok(()) => source.delivery = delivery,
            Err(code) => source.fail(code),
        }
        confirmed.is_ok()
    }
}

//! Loads a window from the group's coordinator, stores its changes, and has its dead letters written.
//!
//! Invariants:
//! - One operation is in flight at a time, so a write covers all changes that were made during the previous one.
//! - A fenced window is dropped. It is loaded again only on demand, or offsets that were deleted would come back.
//! - A dead letter is written only after its record is stored as archiving.

use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::config::kafka::share::OffsetReset;
use jangbu_base::protocol::proto::share::operation::Kind;
use jangbu_base::protocol::proto::share::{Load, Operation, State};
use jangbu_broker::isolation::Isolation;
use jangbu_broker::{now_ms, offsets};
use jangbu_replication::partition::Partition;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep, timeout};

use super::partition::{Demand, Inner, SharePartition, Ticket};
use super::window::Window;

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// How often a window that is fetched but does not change is checked for a reset.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How long the choice of a start offset waits for the newest group configs.
const CONFIG_WAIT: Duration = Duration::from_secs(2);
/// Between attempts at dead letters that were all refused.
const LETTER_PAUSE: Duration = Duration::from_secs(1);

/// Pauses for a tenth of an outage so far: a failover is noticed quickly, and a long outage costs little.
async fn pause(failing_since: Instant) {
    sleep((failing_since.elapsed() / 10).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)).await;
}

/// Where a group without a state starts in `log`, which ends at `latest`. `None` if the log cannot be searched now.
pub(super) async fn start_offset(log: &Partition, reset: OffsetReset, latest: i64) -> Option<i64> {
    let age = match reset {
        OffsetReset::Latest => return Some(latest),
        OffsetReset::Earliest => return Some(log.bounds().log_start.0),
        OffsetReset::ByDuration(age) => i64::try_from(age.as_millis()).unwrap_or(i64::MAX),
    };
    let timestamp = now_ms().saturating_sub(age).max(0);
    let found = offsets::look_up(log, timestamp, Isolation::ReadUncommitted).await.ok()?;
    Some(if found.offset < 0 { latest } else { found.offset })
}

impl SharePartition {
    /// Runs until the state cannot be loaded, and returns the error for clients.
    pub(super) async fn persist(&self) -> ResponseError {
        loop {
            while self.inner.lock().demand == Demand::None {
                self.store_due.notified().await;
            }
            let sequence = match Box::pin(self.load()).await {
                Ok(sequence) => sequence,
                Err(error) => return error,
            };
            tokio::select! {
                biased;
                () = self.flush(sequence) => {}
                () = self.write_letters() => {}
            }
            self.unload();
        }
    }

    async fn call(&self, kind: Kind) -> Result<State, ResponseError> {
        self.node.store.call(Operation { key: Some(self.key.clone()), kind: Some(kind) }).await
    }

    /// Returns the stored sequence number.
    async fn load(&self) -> Result<u64, ResponseError> {
        // From before any retry, so that `latest` does not skip what is produced while the coordinator is unavailable.
        let latest = self.log.bounds().high_watermark.0;
        let (since, mut start) = (Instant::now(), None);
        loop {
            let (begun, check) = (Instant::now(), self.inner.lock().checks.requested);
            // New for each attempt, or a late load could let an old write through.
            let owner = self.node.next_owner.fetch_add(1, Ordering::Relaxed);
            let log_start = self.log.bounds().log_start.0;
            let load = Load { leader_epoch: self.epoch, owner, start, log_start };
            match self.call(Kind::Load(load)).await {
                Ok(state) => {
                    // A deposed leader can win a load, for example after a deletion, and its log may be short.
                    self.log.linearize().await.map_err(|_| ResponseError::NotLeaderOrFollower)?;
                    let end = self.surviving_end(&state);
                    self.report_lost(&state, end);
                    let mut inner = self.inner.lock();
                    self.check_open(&inner)?;
                    inner.window = Some(Window::load(&state, end, self.rules(&inner), self.now()));
                    inner.stored = Ticket { owner, version: 0 };
                    self.succeeded(&mut inner, check, Some(begun));
                    self.upkeep_due.notify_one();
                    return Ok(state.sequence);
                }
                Err(ResponseError::OffsetNotAvailable) => {
                    let may_create = {
                        let Inner { demand, settings, .. } = &*self.inner.lock();
                        *demand == Demand::Fetch || settings.offset_reset == OffsetReset::Earliest
                    };
                    // With a start, the group has no members.
                    if start.is_some() || !may_create {
                        return Err(ResponseError::UnknownTopicOrPartition);
                    }
                    start = self.first_offset(latest).await;
                    if start.is_some() {
                        continue;
                    }
                }
                Err(ResponseError::FencedLeaderEpoch) => {
                    return Err(ResponseError::NotLeaderOrFollower);
                }
                Err(error @ ResponseError::GroupMaxSizeReached) => return Err(error),
                Err(ResponseError::GroupIdNotFound) => {
                    return Err(ResponseError::UnknownTopicOrPartition);
                }
                Err(error) => {
                    jangbu_log::debug!(%error, group = self.key.group, "cannot load a share partition")
                }
            }
            pause(since).await;
        }
    }

    /// The end of the records that the writer of `state` saw and that are still in the log. After a recovery, a repair or a
    /// crash with relaxed durability, a later epoch may have reused the offsets of lost records (as in KIP-320).
    fn surviving_end(&self, state: &State) -> i64 {
        let epoch = self.log.epoch_end(state.written_epoch).filter(|_| state.written_epoch > 0);
        epoch.map_or(self.log.bounds().high_watermark, |epoch| epoch.end_offset).0
    }

    fn report_lost(&self, state: &State, log_end: i64) {
        if let records @ 1.. = Window::lost(state, log_end) {
            jangbu_log::warn!(
                group = self.key.group,
                topic = self.topic_name.as_str(),
                partition = self.key.partition,
                records,
                log_end,
                "unfinished or parked records of the share group were lost with the end of the log"
            );
        }
    }

    /// Where a new group starts, by `share.auto.offset.reset`. `None` if the log cannot be searched now.
    async fn first_offset(&self, latest: i64) -> Option<i64> {
        self.sync_configs(CONFIG_WAIT).await;
        let reset = self.inner.lock().settings.offset_reset;
        start_offset(&self.log, reset, latest).await
    }

    fn unload(&self) {
        self.node.dead_letters.forget(&self.key);
        let mut inner = self.inner.lock();
        inner.window = None;
        if inner.waiters.is_empty() && inner.checks.done == inner.checks.requested {
            inner.demand = Demand::None;
        }
        self.progress.notify_waiters();
    }

    /// Writes and checks until the window is fenced.
    async fn flush(&self, mut sequence: u64) {
        let (mut checked, mut failing_since) = (Instant::now(), None);
        loop {
            let begun = Instant::now();
            let Some((kind, version, check)) = self.next_operation(sequence + 1, checked) else {
                let _ = timeout(CHECK_INTERVAL, self.store_due.notified()).await;
                continue;
            };
            sequence += 1;
            let confirmed = matches!(kind, Kind::Write(_)).then_some(begun);
            match self.call(kind).await {
                Ok(_) => {
                    (checked, failing_since) = (begun, None);
                    let mut inner = self.inner.lock();
                    assert!(version >= inner.stored.version, "the stored version never falls");
                    inner.stored.version = version;
                    self.succeeded(&mut inner, check, confirmed);
                }
                Err(
                    ResponseError::FencedStateEpoch
                    | ResponseError::FencedLeaderEpoch
                    | ResponseError::GroupIdNotFound,
                ) => return,
                Err(error) => {
                    jangbu_log::debug!(%error, group = self.key.group, "cannot store a share partition");
                    pause(*failing_since.get_or_insert_with(Instant::now)).await;
                }
            }
        }
    }

    /// What is due, with the version and the check that it covers.
    fn next_operation(&self, sequence: u64, checked: Instant) -> Option<(Kind, u64, u64)> {
        let inner = self.inner.lock();
        let (window, owner) = (inner.window.as_ref()?, inner.stored.owner);
        let is_stale = inner.used > checked && checked.elapsed() >= CHECK_INTERVAL;
        let kind = if inner.is_dirty() {
            Kind::Write(State {
                leader_epoch: self.epoch,
                written_epoch: self.epoch,
                owner,
                sequence,
                ..window.state()
            })
        } else if is_stale || inner.checks.requested > inner.checks.done {
            Kind::Check(owner)
        } else {
            return None;
        };
        Some((kind, window.version(), inner.checks.requested))
    }

    fn succeeded(&self, inner: &mut Inner, check: u64, confirmed: Option<Instant>) {
        inner.checks.done = check;
        inner.confirmed = inner.confirmed.max(confirmed);
        self.wake_next(inner);
        self.progress.notify_waiters();
    }

    async fn write_letters(&self) {
        let waiting = |inner: &Inner| {
            let window = inner.window.as_ref()?;
            let letters = window.letters();
            (!letters.is_empty())
                .then(|| (letters, Ticket { version: window.version(), ..inner.stored }))
        };
        loop {
            let (letters, ticket) = self.wait_for(waiting).await;
            if self.stored(ticket).await.is_err() {
                return;
            }
            let written =
                Box::pin(self.node.dead_letters.write(&self.key, &self.log, &letters)).await;
            let left = self.update(&mut self.inner.lock(), |window, _| {
                match &written {
                    Some(written) => {
                        written.iter().for_each(|it| window.archive(*it.start()..it.end() + 1));
                    }
                    None => {
                        letters.iter().for_each(|it| window.park_letters(it.first..it.last + 1))
                    }
                }
                window.in_progress().1
            });
            if left == Some(0) {
                self.node.dead_letters.forget(&self.key);
            } else if written.is_some_and(|written| written.is_empty()) {
                sleep(LETTER_PAUSE).await;
            }
        }
    }
}

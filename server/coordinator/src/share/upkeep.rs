//! What happens to a share partition without a request: it follows the log, the clock and the metadata.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::protocol::version;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, timeout};

use super::partition::{Demand, Inner, SharePartition};
use super::window::{Rules, Window};

/// How often it looks at what sends no notification: a lost quorum, configs, and reads that could not be served.
const TICK: Duration = Duration::from_millis(250);
/// It closes after this long without a fetch, once nothing is in progress.
const IDLE: Duration = Duration::from_secs(60);
/// The same if no fetch has used it.
const UPKEEP_IDLE: Duration = Duration::from_secs(2);
/// Replaces `share.partition.max.record.locks` while the node's windows exceed their memory.
const CROWDED_LOCKS_MAX: u32 = 100;

impl SharePartition {
    /// Runs until the share partition must close, and returns the error for clients.
    pub(super) async fn keep_up(&self) -> ResponseError {
        let _waiting = self.log.watch(&self.upkeep_due);
        let mut ticked = Instant::now();
        loop {
            if ticked.elapsed() >= TICK {
                ticked = Instant::now();
                self.tick();
            }
            match self.advance() {
                Ok(wait) => drop(timeout(wait, self.upkeep_due.notified()).await),
                Err(error) => return self.check_replica().err().unwrap_or(error),
            }
        }
    }

    /// Ends locks and backoffs, follows the log start and wakes a fetch. Returns how long the next call may wait.
    fn advance(&self) -> Result<Duration, ResponseError> {
        let log_start = self.log.bounds().log_start.0;
        let mut inner = self.inner.lock();
        self.check_open(&inner)?;
        let wait_ms = self.update(&mut inner, |window, now| {
            window.expire(now);
            window.deadline().map(|deadline| deadline.abs_diff(now))
        });
        self.follow_log_start(&mut inner, log_start);
        Ok(wait_ms.flatten().map_or(TICK, Duration::from_millis).min(TICK))
    }

    fn tick(&self) {
        self.follow_metadata();
        if let Ok(mut chunks) = self.chunks.try_lock() {
            chunks.expire();
        }
        let has_quorum = self.log.has_quorum();
        if has_quorum && let Err(error) = self.check_replica() {
            return self.close(error);
        }
        let mut inner = self.inner.lock();
        if !has_quorum {
            // The locks stay, since the quorum may return within this epoch.
            inner.waiters.iter().for_each(|waiter| waiter.notify_one());
        }
        let bytes = inner.window.as_mut().map_or(0, Window::shrink);
        self.node.window_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.node
            .window_bytes
            .fetch_sub(std::mem::replace(&mut inner.window_bytes, bytes), Ordering::Relaxed);
        self.configure(&mut inner);
        if inner.used.elapsed() >= if inner.demand == Demand::Upkeep { UPKEEP_IDLE } else { IDLE }
            && inner.waiters.is_empty()
            && !inner.is_dirty()
            && inner.window.as_ref().is_none_or(|window| window.in_progress() == (0, 0))
        {
            inner.closed = Some(ResponseError::NotLeaderOrFollower);
        }
    }

    /// Checks that the topic exists, and that its leader here is still the same replica.
    fn check_replica(&self) -> Result<(), ResponseError> {
        let led = self.node.led(self.topic, self.key.partition)?;
        if Arc::ptr_eq(&led, &self.log) { Ok(()) } else { Err(ResponseError::NotLeaderOrFollower) }
    }

    /// Applies configs that were set through other nodes, if the controller responds within `wait`.
    pub(super) async fn sync_configs(&self, wait: Duration) {
        let asked = Instant::now();
        let syncing = async {
            let mut synced = self.node.metadata_synced.lock().await;
            let begun = Instant::now();
            if *synced <= asked && self.node.broker.controller.linearize().await.is_ok() {
                *synced = begun;
            }
        };
        let _ = timeout(wait, Box::pin(syncing)).await;
        self.follow_metadata();
    }

    /// Applies the group's configs if the metadata has changed.
    pub(super) fn follow_metadata(&self) {
        let mut metadata = self.metadata.lock();
        if metadata.has_changed().unwrap_or(false) {
            metadata.mark_unchanged();
            let settings = self.node.broker.controller.image().share_settings(&self.key.group);
            let mut inner = self.inner.lock();
            inner.settings = settings;
            self.configure(&mut inner);
        }
    }

    fn configure(&self, inner: &mut Inner) {
        let rules = self.rules(inner);
        if inner.window.as_ref().is_some_and(|window| *window.rules() != rules) {
            self.update(inner, |window, now| window.configure(rules, now));
        }
    }

    pub(super) fn rules(&self, Inner { settings, .. }: &Inner) -> Rules {
        let is_crowded =
            self.node.window_bytes.load(Ordering::Relaxed) > self.node.window_bytes_max;
        Rules {
            lock_ms: settings.lock_ms,
            delivery_limit: settings.delivery_limit,
            locks_max: settings.locks_max.min(if is_crowded {
                CROWDED_LOCKS_MAX
            } else {
                u32::MAX
            }),
            may_renew: settings.renew,
            backoff_ms: settings.backoff_ms,
            backoff_max_ms: settings.backoff_max_ms,
            has_dead_letters: settings.dead_letter_topic.is_some(),
            may_park: self.node.broker.controller.image().metadata_version >= version::CURRENT,
        }
    }
}

//! The controller stores a link's lag and findings in the metadata, so that a restart does not make it look protected.
//!
//! Bound: a link that stays current writes one small command a minute.

use std::time::Duration;

use jangbu_base::protocol::link_status::Lag;
use jangbu_base::protocol::proto::links::{Part, State, Status};
use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use jangbu_controller::links::{LinkCheckpoint, Mirror, Step};
use tokio::time::{Instant, sleep};

use crate::follow::{INTERVAL, pause_after};
use crate::runner::{Runner, millis, replacement};

/// From this lag on, a link counts as behind.
const BEHIND_MS: u64 = 5_000;
/// How far the stored time may trail.
const TRAIL_MS: u64 = 60_000;
/// A node that has run for this long has seen a controller store any lag.
const SETTLED: Duration = Duration::from_secs(15);

impl Runner {
    pub(crate) async fn keep_checkpoint(&self) {
        let (mut pause, mut all_led, mut upgraded) = (INTERVAL, Instant::now(), None);
        loop {
            sleep(pause).await;
            let begun = Instant::now();
            if self.broker().controller.leads() && !self.is_ended() {
                let status = self.status(&[]).await;
                // A partition without a leader reports no lag of its own.
                let following = status.topics.iter().filter(|it| it.state() == State::Mirroring);
                if following.flat_map(|topic| &topic.partitions).all(|it| it.end.is_some()) {
                    all_led = Instant::now();
                }
                let upgraded = self.is_upgraded().then(|| *upgraded.get_or_insert(begun));
                self.note_owners(&status, upgraded).await;
                let stored = self
                    .store_checkpoint(Lag::of_link(&status).ms.max(millis(all_led.elapsed())))
                    .await;
                if let Err(error) = stored.and(self.note_caught_up(&status).await) {
                    jangbu_log::debug!(link = self.link.name, %error, "failed to store the link's progress; retrying");
                }
            } else {
                all_led = begun;
            }
            pause = pause_after(begun);
        }
    }

    async fn store_checkpoint(&self, lag_ms: u64) -> Result<(), jangbu_controller::Error> {
        let old = self.checkpoint();
        let new = LinkCheckpoint {
            current_ms: now_ms().saturating_sub_unsigned(lag_ms),
            is_behind: lag_ms >= BEHIND_MS,
            parts: self.findings_to_store(),
            brokers: match self.leaders.last.lock().clone().filter(|_| self.is_upgraded()) {
                Some(layout) => layout.addresses.clone(),
                None => old.brokers.clone(),
            },
        };
        let is_same = LinkCheckpoint { current_ms: old.current_ms, ..new.clone() } == old;
        if is_same && new.current_ms.abs_diff(old.current_ms) < TRAIL_MS {
            return Ok(());
        }
        self.change(Step::Checkpoint(new)).await
    }

    /// A link of the previous release has owners once every group has had a round since the upgrade became final.
    async fn note_owners(&self, status: &Status, upgraded: Option<Instant>) {
        let Some(since_ms) = upgraded.map(|at| millis(at.elapsed())) else { return };
        let mut ages =
            status.checks.iter().filter(|it| it.part() == Part::Groups).map(|it| it.age_ms);
        if self.is(|link| !link.has_owners) && ages.all(|age| age.is_some_and(|ms| ms < since_ms)) {
            // The next checkpoint repeats it.
            let _ = self.change(Step::HasOwners(true)).await;
        }
    }

    async fn note_caught_up(&self, status: &Status) -> Result<(), jangbu_controller::Error> {
        let complete = status.topics.iter().filter(|topic| {
            topic.state() == State::Mirroring && topic.partitions.iter().all(|it| it.has_caught_up)
        });
        let changes = complete.filter_map(|status| {
            let topic =
                self.broker().topic(&status.name).filter(|it| it.id.as_bytes()[..] == status.id)?;
            let mirror = topic.mirror.as_deref().filter(|it| !it.has_caught_up)?;
            Some(replacement(&topic, Mirror { has_caught_up: true, ..mirror.clone() }))
        });
        self.set_mirrors(changes.collect()).await
    }

    pub(crate) fn checkpoint(&self) -> LinkCheckpoint {
        self.read(|link| link.checkpoint.clone()).flatten().unwrap_or_default()
    }

    /// The lag of a partition before anything is known of it. It is that of the link's slowest one, or more.
    /// `is_kept` says that the checkpoint is kept up to date, which needs a metadata quorum.
    pub(crate) fn stored_lag(&self, topic: &Topic, is_kept: bool) -> Duration {
        let stored =
            self.read(|link| link.checkpoint.as_ref().map(|it| (it.current_ms, it.is_behind)));
        let (current_ms, is_behind) = stored.flatten().unwrap_or_default();
        let since_ms = topic.mirror.as_ref().map_or(0, |mirror| mirror.since_ms);
        let age_ms = u64::try_from(now_ms().saturating_sub(current_ms.max(since_ms))).unwrap_or(0);
        let unnoticed = Duration::from_millis(BEHIND_MS) + INTERVAL;
        let is_current = is_kept && !is_behind && self.node.started.elapsed() >= SETTLED;
        Duration::from_millis(age_ms).min(if is_current { unnoticed } else { Duration::MAX })
    }
}

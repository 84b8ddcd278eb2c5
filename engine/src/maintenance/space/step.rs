//! One step of reclamation: follows the plan within the caller's limits of time and space.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::ReclaimRules;
use super::census::Census;
use super::plan::{Action, Plan};
use crate::clock;
use crate::encoding::keys::BucketId;
use crate::encoding::rows::BucketState;
use crate::error::{Error, Result};
use crate::log::logs::Engine;
use crate::state::reclamation::Reclamation;
use crate::store::payload::holes::Precision;

/// Work of at least this length is followed by a pause if writes are waiting, ...
const BURST: Duration = Duration::from_millis(2);
/// ... which is this many times as long, ...
const PAUSE_FACTOR: u32 = 5;
/// ... up to this limit.
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// A bucket that could not be read is left alone for this long.
const RETRY_DELAY: Duration = Duration::from_secs(30);

pub(super) struct Step<'a> {
    pub(super) engine: &'a Engine,
    pub(super) state: &'a mut Reclamation,
    pub(super) census: Census,
    pub(super) plan: Plan,
    /// The bytes that may be written now.
    pub(super) free_space: &'a dyn Fn() -> u64,
    pub(super) deadline: Instant,
    pub(super) copied_bytes: u64,
    /// Buckets that this step has emptied and not dropped.
    pub(super) emptied: Vec<BucketId>,
    working_since: Instant,
}

/// How far the work on a bucket came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// The step's limit was reached.
    Unfinished,
    /// There is not enough free space, or the bucket cannot be read.
    Blocked,
}

impl<'a> Step<'a> {
    /// The caller sets the deadline before each kind of work.
    pub(super) fn new(
        engine: &'a Engine,
        state: &'a mut Reclamation,
        census: Census,
        rules: &ReclaimRules<'a>,
    ) -> Result<Self> {
        let pressed = rules.pressed;
        let plan = engine.plan(&census, pressed, |weights| weights.held)?;
        state.emptying.retain(|id| plan.buckets.contains_key(id));
        // Small buckets are merged as a group, which stops being too large as soon as the first is gone.
        let due = plan
            .buckets
            .iter()
            .filter(|(_, bucket)| (bucket.is_fragmented || bucket.usage.is_damaged) && !pressed);
        state.emptying.extend(due.map(|(id, _)| *id));
        state.postponed.retain(|_, until| clock::monotonic() < *until);
        Ok(Self {
            engine,
            state,
            census,
            plan,
            free_space: rules.room,
            deadline: Instant::now(),
            copied_bytes: 0,
            emptied: Vec::new(),
            working_since: Instant::now(),
        })
    }

    pub(super) fn is_over(&self) -> bool {
        self.deadline <= Instant::now()
    }

    /// Leaves the disk to the writes that are waiting for it, unless space is short.
    pub(super) fn pace(&mut self) -> Result<()> {
        let (core, worked) = (&self.engine.handle.core, self.working_since.elapsed());
        if worked >= BURST {
            if !self.plan.pressed && core.queue_budget.taken() > 0 {
                std::thread::sleep((worked * PAUSE_FACTOR).min(PAUSE_MAX));
            }
            self.working_since = Instant::now();
        }
        if core.is_closed() { Err(Error::Closed) } else { Ok(()) }
    }

    pub(super) fn is_available(&self, id: BucketId) -> bool {
        !self.census.pinned.contains(&id) && !self.state.postponed.contains_key(&id)
    }

    /// Follows the plan. Returns whether more can be done at once.
    pub(super) fn reclaim_buckets(&mut self) -> Result<bool> {
        let mut blocked = BTreeSet::new();
        while let Some((id, action)) = self.next(&blocked) {
            let outcome = self.work_on(id, |step| match action {
                Action::Sweep => step.sweep(id, Precision::Blocks),
                Action::Empty => step.empty(id),
            })?;
            self.drop_emptied()?;
            if outcome == Outcome::Blocked {
                blocked.insert(id);
            } else if self.is_over() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Compresses the oldest bucket that is worth it, if CPU time can be spared. Returns whether more can be done at once.
    pub(super) fn catch_up(&mut self) -> Result<bool> {
        let core = &self.engine.handle.core;
        if !core.compression.catches_up.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let due = self.plan.buckets.iter().find(|(id, bucket)| {
            bucket.compressible_bytes(core.sizes.small_sst_bytes()) > 0
                && self.is_available(**id)
                && !self.state.emptying.contains(id)
                && !bucket.usage.is_damaged
                && bucket.copy_bytes() <= (self.free_space)()
        });
        let Some((&id, _)) = due else {
            return Ok(false);
        };
        let outcome = self.work_on(id, |step| step.empty(id));
        // Unlike reclamation, this pauses when the load returns.
        self.state.emptying.remove(&id);
        let outcome = outcome?;
        self.drop_emptied()?;
        Ok(outcome != Outcome::Blocked)
    }

    fn next(&self, blocked: &BTreeSet<BucketId>) -> Option<(BucketId, Action)> {
        let is_available = |id| self.is_available(id) && !blocked.contains(&id);
        match self.state.emptying.iter().find(|id| is_available(**id)) {
            Some(id) => Some((*id, Action::Empty)),
            None => self.plan.actions(is_available).first().copied(),
        }
    }

    /// Closes a bucket and runs `work` on it. Damage postpones only that bucket.
    pub(super) fn work_on(
        &mut self,
        id: BucketId,
        work: impl FnOnce(&mut Self) -> Result<Outcome>,
    ) -> Result<Outcome> {
        if self.plan.buckets.get(&id).is_some_and(|bucket| bucket.is_active) {
            self.engine.change_bucket(id, Some(BucketState::Closed))?;
            self.recount()?;
        }
        if !self.is_available(id) {
            return Ok(Outcome::Blocked);
        }
        match work(self) {
            Err(error @ Error::Corrupt { .. }) => {
                tracing::warn!(bucket = id.family(), %error, "cannot reclaim a bucket; will retry");
                self.state.postponed.insert(id, clock::monotonic() + RETRY_DELAY);
                Ok(Outcome::Blocked)
            }
            other => other,
        }
    }

    pub(super) fn recount(&mut self) -> Result<()> {
        self.census = self.engine.census(self.state)?;
        self.census.rows.retain(|(id, ..)| !self.emptied.contains(id));
        self.plan = self.engine.plan(&self.census, self.plan.pressed, |weights| weights.held)?;
        Ok(())
    }

    /// Drops the buckets that were emptied. One that is still referenced on disk is postponed.
    pub(super) fn drop_emptied(&mut self) -> Result<()> {
        let dropped = self.engine.drop_unnamed(self.emptied.clone(), || true)?;
        for id in self.emptied.drain(..).filter(|id| !dropped.contains(id)) {
            self.state.postponed.insert(id, clock::monotonic() + RETRY_DELAY);
        }
        Ok(())
    }
}

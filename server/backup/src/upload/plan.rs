//! Decides what is uploaded as segments, merged, sealed or rewritten, and whether a result still fits. No clock and no I/O.
//!
//! Deleted records leave a chain within the erase deadline: a pack is sealed within a third of it, a segment that holds the log
//! start is replaced within two thirds, and a base is renewed within half.

use std::ops::Range;

use jangbu_engine::clock::is_future;
use jangbu_remote::index::sealed;
use jangbu_remote::proto::{Chain, Extent};
use jangbu_replication::partition::Compacted;

use super::chain::{self, below, bytes, packs, sealed_end, state, state_mut, stored_bytes};

const MIB: u64 = 1 << 20;
const DAY_MS: i64 = 86_400_000;
/// So many pack sections of one level are merged.
const MERGE_COUNT: usize = 16;
/// So many pack sections, on either side of the last stable offset, are sealed whatever their size.
const PACKS_MAX: usize = 64;
/// A tiered topic's segments below this size, or below this much an hour, are rationed, and a base is not renewed to save less.
const SMALL_BYTES: u64 = MIB;
/// At the default interval. The ration is per round, so a shorter interval also buys more segments.
const ROUNDS_PER_DAY: usize = 2_880;
/// What remains of 30,000 PUTs a day after four in each round, pages and a burst.
const SEALS_PER_DAY: usize = 14_000;
const SMALL_SEALS_PER_DAY_MIN: usize = 1_440;
const SMALL_SEALS_BURST: usize = 2_000;

/// What a node's settings mean for its uploads.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// The stored size of a full segment.
    pub(super) segment_bytes: u64,
    pub(super) erase_deadline_ms: i64,
}

/// What the leader knows of a partition in one round.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Facts {
    /// Differs between partitions, but not between replicas.
    pub(super) seed: u64,
    /// The cut, and the last stable offset then.
    pub(super) end: i64,
    pub(super) stable: i64,
    pub(super) compacted: Compacted,
    /// Whether the topic is compacted now.
    pub(super) compacts: bool,
    /// Whether some records are only in the store.
    pub(super) is_partly_remote: bool,
    pub(super) tiering: Option<Tiering>,
    /// The latest job's task, and whether that is still pending.
    pub(super) last_task: Option<Task>,
    pub(super) is_busy: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Tiering {
    pub(super) segment_bytes: u64,
    pub(super) segment_ms: i64,
    /// Where local retention wants the local start.
    pub(super) expired: i64,
}

/// Why a range is uploaded again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    /// Pack sections become one of this level and age.
    Merge { level: u32, uploaded_ms: i64 },
    /// Pack sections become segments.
    Seal,
    /// The same beyond the last stable offset, behind a transaction that stays open.
    SealProvisionally,
    /// Provisional segments get their aborted transactions.
    Finalize,
    /// The first segment is replaced if it stores records before `end`.
    Erase { end: i64 },
    /// Damaged segments and pages are replaced from the local log.
    Heal,
    /// Lost segments that no disk has are replaced by placeholders.
    Discard,
    /// Replaces a lost page of the remote tier by its segments.
    Rebuild,
    /// The log is uploaded anew, as it is compacted here.
    Base,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Job {
    pub(super) task: Task,
    pub(super) range: Range<i64>,
}

/// The result of a job.
#[derive(Debug, Clone, Default)]
pub(super) struct Rewritten {
    pub(super) extents: Vec<Extent>,
    /// What a base was taken from. After an erasure, the end of a batch that has lost records.
    pub(super) compacted: Compacted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    Now,
    /// It reflects a deletion or a compaction after this round's cut.
    Later,
    Never,
}

impl Limits {
    pub(super) fn new(memory: usize, erase_deadline_ms: u64) -> Self {
        Self {
            segment_bytes: (memory as u64 / 32).clamp(MIB, 64 * MIB),
            erase_deadline_ms: i64::try_from(erase_deadline_ms).unwrap_or(i64::MAX),
        }
    }

    /// The range that goes straight into segments, if the new stable records, of about `fresh_bytes`, are worth a PUT.
    pub(super) fn direct(
        self,
        chain: &Chain,
        facts: &Facts,
        fresh_bytes: u64,
    ) -> Option<Range<i64>> {
        let wanted = facts.tiering.map_or(u64::MAX, |tier| tier.segment_bytes.max(SMALL_BYTES));
        // A segment across the end of a pending base would keep records that the base has dropped.
        let awaits_base = facts.is_busy && facts.last_task == Some(Task::Base);
        let is_direct = facts.stable > chain.end
            && !awaits_base
            && fresh_bytes >= wanted.min(self.segment_bytes / 4)
            && stored_bytes(packs(chain)) <= fresh_bytes.max(self.segment_bytes);
        is_direct.then(|| sealed_end(chain)..facts.stable)
    }

    fn renewal(self, chain: &Chain, facts: &Facts, now_ms: i64) -> Option<Job> {
        let age_ms = age_ms(state(chain).outdated_ms?, now_ms);
        let replaced = bytes(below(&chain.extents, facts.compacted.end.0));
        let saved = replaced.saturating_sub(facts.compacted.bytes);
        let is_outgrown = saved >= (bytes(&chain.extents) - saved).max(SMALL_BYTES);
        // Remote reads must not bring back what was compacted before the topic was tiered.
        let is_due = is_outgrown || facts.tiering.is_some() || age_ms >= self.erase_deadline_ms / 2;
        is_due.then(|| base(chain, facts))
    }

    fn erasure(self, chain: &Chain, now_ms: i64) -> Option<Job> {
        let state = state(chain);
        // Only a final segment tells whether the batch that holds the start is aborted.
        let is_due = state.erasing_end > state.erased_end
            && (chain.start < chain::final_end(chain) || chain.extents.is_empty())
            && age_ms(state.erasing_ms, now_ms) >= self.erase_deadline_ms / 3;
        let task = Task::Erase { end: state.erasing_end };
        is_due.then(|| Job { task, range: chain.start..sealed_end(chain) })
    }

    fn seal(self, chain: &Chain, facts: &Facts, now_ms: i64) -> Option<Job> {
        let packs = packs(chain);
        let (start, stable) = (packs.first()?.start, below(packs, chain.stable));
        // Each partition has its own time of day. Open transactions get the last 24th of the lifetime to end.
        let lifetime_ms = (self.erase_deadline_ms / 3).min(DAY_MS);
        let (grace_ms, period_ms) = (lifetime_ms / 24, (lifetime_ms / 12 * 11).max(1));
        let phase_ms = (facts.seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 16).cast_signed();
        let due_by = |ms: i64| {
            let slot_ms = ms - (ms - phase_ms).rem_euclid(period_ms);
            let is_due =
                |pack: &Extent| pack.uploaded_ms < slot_ms || is_future(pack.uploaded_ms, now_ms);
            packs.iter().rposition(is_due).map_or(0, |last| last + 1)
        };
        if packs.len() - stable.len() >= PACKS_MAX || due_by(now_ms - grace_ms) > stable.len() {
            return Some(Job { task: Task::SealProvisionally, range: start..chain.end });
        }
        let hours = (now_ms.saturating_sub(packs[0].uploaded_ms) / (DAY_MS / 24)).max(1);
        let is_trickling = bytes(stable) / hours.unsigned_abs() < SMALL_BYTES;
        let is_due = stored_bytes(stable) >= self.segment_bytes / 2
            || stable.len() >= PACKS_MAX
            || (1..=stable.len()).contains(&due_by(now_ms))
            || (!is_trickling && tier_seal(chain, facts, now_ms).is_some());
        is_due.then_some(Job { task: Task::Seal, range: start..chain.stable })
    }

    fn merge(self, chain: &Chain) -> Option<Job> {
        let run = packs(chain)
            .chunk_by(|left, right| left.level == right.level)
            .find(|run| run.len() >= MERGE_COUNT && stored_bytes(run) <= self.segment_bytes / 8)?;
        let (first, last) = (run.first()?, run.last()?);
        let uploaded_ms = run.iter().map(|pack| pack.uploaded_ms).min()?;
        let task = Task::Merge { level: first.level.saturating_add(1), uploaded_ms };
        Some(Job { task, range: first.start..last.end })
    }

    /// The job that must run whatever it costs. A task that is always due, or always fails, takes turns with the others.
    fn needed(self, chain: &Chain, facts: &Facts, now_ms: i64) -> Option<Job> {
        let due = [
            self.renewal(chain, facts, now_ms),
            self.erasure(chain, now_ms),
            finalization(chain),
            self.seal(chain, facts, now_ms),
        ];
        let first = match facts.last_task {
            Some(Task::Base) => 1,
            Some(Task::Erase { .. }) => 2,
            Some(Task::Finalize) => 3,
            _ => 0,
        };
        due[first..].iter().chain(&due[..first]).flatten().next().cloned()
    }
}

/// A time in the future is from a wrong clock, and may be of any age. These timers are deadlines, so it counts as overdue.
fn age_ms(stored_ms: i64, now_ms: i64) -> i64 {
    if is_future(stored_ms, now_ms) { i64::MAX } else { now_ms.saturating_sub(stored_ms) }
}

pub(super) fn base(chain: &Chain, facts: &Facts) -> Job {
    Job { task: Task::Base, range: chain.start..facts.stable.max(chain.compacted_end) }
}

fn finalization(chain: &Chain) -> Option<Job> {
    let start = state(chain).provisional_start?;
    let end = below(sealed(&chain.extents), chain.stable).last()?.end;
    (start < end).then_some(Job { task: Task::Finalize, range: start..end })
}

fn tier_seal(chain: &Chain, facts: &Facts, now_ms: i64) -> Option<Job> {
    let (tier, packs) = (facts.tiering?, packs(chain));
    let first = packs.first().filter(|first| first.start < chain.stable)?;
    let is_due = bytes(packs) >= tier.segment_bytes
        || age_ms(first.uploaded_ms, now_ms) >= tier.segment_ms
        || tier.expired > first.start;
    is_due.then_some(Job { task: Task::Seal, range: first.start..chain.stable })
}

/// Notes in the chain how far it is stable, and since when it holds records that the log has dropped.
pub(super) fn observe(chain: &mut Chain, facts: &Facts, now_ms: i64) {
    if chain.end == facts.end {
        chain.stable = chain.stable.max(facts.stable);
    }
    let (start, compacted_end, local) = (chain.start, chain.compacted_end, facts.compacted);
    let state = state_mut(chain);
    if state.erasing_end <= state.erased_end && state.erased_end < start {
        (state.erasing_end, state.erasing_ms) = (start, now_ms);
    }
    if local.end.0 <= start || facts.is_partly_remote {
        state.outdated_ms = None;
    } else if local.end.0 != compacted_end
        || (facts.compacts && local.bytes != state.compacted_bytes)
    {
        state.outdated_ms.get_or_insert(now_ms);
    }
}

impl Rewritten {
    pub(super) fn range(&self) -> Option<Range<i64>> {
        Some(self.extents.first()?.start..self.extents.last()?.end)
    }

    /// Whether it can enter `chain`, which may have changed in any way since the job began.
    pub(super) fn fit(&self, task: Task, chain: &Chain, facts: &Facts) -> Fit {
        let Some(Range { start, end }) = self.range() else {
            return if matches!(task, Task::Erase { .. }) { Fit::Now } else { Fit::Never };
        };
        let (start, sealed_end) = (start.max(chain.start), sealed_end(chain));
        // The last stable offset, not the cut: the transaction of a superseding record must be committed within the point.
        let is_early = self.compacted.cleaned_until.0.max(end) > facts.stable
            || (start > chain.start && !facts.is_partly_remote);
        let fits = match task {
            Task::Base if is_early => return Fit::Later,
            Task::Base | Task::Finalize => start <= chain::final_end(chain),
            Task::Merge { .. } => (sealed_end..=chain.end).contains(&start),
            Task::Seal | Task::SealProvisionally => start == sealed_end,
            Task::Erase { .. } | Task::Heal | Task::Discard | Task::Rebuild => end <= sealed_end,
        };
        if fits && end <= facts.end { Fit::Now } else { Fit::Never }
    }

    /// Puts it into a chain that it fits.
    pub(super) fn apply(&self, task: Task, chain: &mut Chain) {
        let Range { start, end } = self.range().unwrap_or_default();
        let mut extents = self.extents.clone();
        let state = chain.upload.get_or_insert_default();
        match task {
            Task::Merge { level, uploaded_ms } => {
                extents.iter_mut().for_each(|one| *one = Extent { level, uploaded_ms, ..*one });
            }
            Task::SealProvisionally => {
                state.provisional_start = state.provisional_start.or(Some(start))
            }
            Task::Erase { end } => {
                state.erased_end = end;
                chain.compacted_end = chain.compacted_end.max(self.compacted.end.0);
            }
            Task::Base => {
                chain.compacted_end = self.compacted.end.0;
                (state.compacted_bytes, state.outdated_ms) = (self.compacted.bytes, None);
            }
            Task::Seal | Task::Finalize | Task::Heal | Task::Discard | Task::Rebuild => {}
        }
        if matches!(task, Task::Base | Task::Finalize) {
            state.provisional_start = state.provisional_start.map(|at| at.max(end));
        }
        chain::splice(chain, &extents);
    }
}

/// Chooses the background jobs of a node.
#[derive(Debug)]
pub(super) struct Planner {
    limits: Limits,
    /// A small segment costs [`ROUNDS_PER_DAY`] of this.
    credit: usize,
}

impl Planner {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, credit: SMALL_SEALS_BURST * ROUNDS_PER_DAY }
    }

    /// The next job of each partition. Called once in a round.
    pub(super) fn plan(
        &mut self,
        partitions: &[(&Chain, &Facts)],
        now_ms: i64,
    ) -> Vec<Option<Job>> {
        let active = partitions.iter().filter(|(chain, _)| !packs(chain).is_empty()).count();
        self.credit = (self.credit + ration(active)).min(SMALL_SEALS_BURST * ROUNDS_PER_DAY);
        self.choose(partitions, now_ms)
    }

    fn choose(&mut self, partitions: &[(&Chain, &Facts)], now_ms: i64) -> Vec<Option<Job>> {
        let (mut jobs, mut small) = (vec![None; partitions.len()], Vec::new());
        for (at, &(chain, facts)) in partitions.iter().enumerate() {
            let oldest_ms = packs(chain).first().map(|pack| pack.uploaded_ms);
            if facts.is_busy {
                continue;
            }
            jobs[at] = self.limits.needed(chain, facts, now_ms).or_else(|| {
                small.extend(tier_seal(chain, facts, now_ms).map(|job| (oldest_ms, at, job)));
                self.limits.merge(chain)
            });
        }
        small.sort_unstable_by_key(|(oldest_ms, at, _)| (*oldest_ms, *at));
        for (_, at, job) in small.into_iter().take(self.credit / ROUNDS_PER_DAY) {
            self.credit -= ROUNDS_PER_DAY;
            jobs[at] = Some(job);
        }
        jobs
    }
}

/// The small segments in a day. Each of the `active` partitions needs a seal every day, and may need a rewrite every third.
fn ration(active: usize) -> usize {
    SEALS_PER_DAY.saturating_sub(active * 4 / 3).max(SMALL_SEALS_PER_DAY_MIN)
}

#[cfg(test)]
mod tests;

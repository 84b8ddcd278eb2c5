//! Runs the planner against a model of logs and objects: its cost over a week, and its invariants under seeded faults.

use jangbu_engine::Offset;
use jangbu_remote::index::{FANOUT, is_contiguous};
use jangbu_remote::proto::ObjectId;
use jangbu_remote::proto::extent::Kind;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const ROUND_MS: i64 = 30_000;
const RECORD_BYTES: u64 = 200;

/// What a section really holds.
#[derive(Debug, Clone)]
struct Held {
    range: Range<i64>,
    /// The last stable offset at its upload.
    stable: i64,
    /// The end of the compaction that it reflects.
    compacted_end: i64,
}

/// One partition and its uploader.
#[derive(Default)]
struct Model {
    now_ms: i64,
    start: i64,
    facts: Facts,
    chain: Chain,
    job: Option<(Task, Rewritten)>,
    sections: Vec<Held>,
}

impl Model {
    fn new(seed: u64, tiering: Option<Tiering>) -> Self {
        Self { facts: Facts { seed, tiering, ..Facts::default() }, ..Self::default() }
    }

    fn held(&self, extent: &Extent) -> &Held {
        &self.sections[usize::try_from(extent.object.unwrap().nonce).unwrap()]
    }

    fn write(&mut self, kind: Kind, range: Range<i64>, compacted_end: i64) -> Extent {
        let object = Some(ObjectId { birth: 0, nonce: self.sections.len() as u64 });
        let (start, end, uploaded_ms) = (range.start, range.end, self.now_ms);
        assert!(start < end, "an empty upload");
        self.sections.push(Held {
            range,
            stable: self.facts.stable.max(compacted_end),
            compacted_end,
        });
        let (kind, bytes) =
            (kind.into(), end.abs_diff(compacted_end.clamp(start, end)) * RECORD_BYTES);
        Extent {
            kind,
            object,
            start,
            end,
            bytes,
            stored_bytes: bytes,
            uploaded_ms,
            ..Extent::default()
        }
    }

    fn begin(&mut self, Job { task, range }: Job) {
        let mut compacted = Compacted::default();
        let extent = match task {
            Task::Merge { .. } => Some(self.write(Kind::Pack, range, 0)),
            Task::Base => {
                compacted = self.facts.compacted;
                let range = self.start..range.end.max(compacted.end.0);
                Some(self.write(Kind::Segment, range, compacted.end.0))
            }
            Task::Erase { end } => {
                let first =
                    sealed(&self.chain.extents).first().map(|one| (*one, self.held(one).clone()));
                let first = first.filter(|(_, held)| held.range.start < end);
                first.map(|(one, held)| {
                    self.write(Kind::Segment, one.start..one.end, held.compacted_end)
                })
            }
            _ => Some(self.write(Kind::Segment, range, 0)),
        };
        self.job = Some((task, Rewritten { extents: extent.into_iter().collect(), compacted }));
        (self.facts.last_task, self.facts.is_busy) = (Some(task), true);
    }

    fn end_job(&mut self) {
        (self.job, self.facts.is_busy) = (None, false);
    }

    fn adopt(&mut self) -> bool {
        let Some((task, rewritten)) = &self.job else { return false };
        let fit = rewritten.fit(*task, &self.chain, &self.facts);
        match fit {
            Fit::Now => rewritten.apply(*task, &mut self.chain),
            Fit::Later => {}
            Fit::Never => self.end_job(),
        }
        fit == Fit::Now
    }

    fn extend(&mut self, limits: Limits) {
        let fresh = u64::try_from(self.facts.stable - self.chain.end).unwrap_or(0);
        if let Some(range) = limits.direct(&self.chain, &self.facts, fresh * RECORD_BYTES) {
            let segment = self.write(Kind::Segment, range, 0);
            chain::splice(&mut self.chain, &[segment]);
        }
        if self.chain.end < self.facts.end {
            let section = self.write(Kind::Pack, self.chain.end..self.facts.end, 0);
            chain::splice(&mut self.chain, &[section]);
        }
        observe(&mut self.chain, &self.facts, self.now_ms);
    }

    /// A round in which the job may be slow or fail, and the commit may be lost.
    fn faulty_round(&mut self, planner: &mut Planner, random: &mut StdRng) {
        let committed = self.chain.clone();
        chain::trim(&mut self.chain, self.start);
        if random.random_ratio(1, 30) {
            self.end_job();
        }
        let mut has_adopted = random.random_ratio(2, 3) && self.adopt();
        if self.chain.end >= self.facts.compacted.end.0.min(self.facts.end) {
            self.extend(planner.limits);
            if let Some(job) = planner.plan(&[(&self.chain, &self.facts)], self.now_ms).remove(0) {
                self.begin(job);
                has_adopted = random.random_ratio(1, 3) && self.adopt();
            }
        } else if has_adopted || !matches!(self.job, Some((Task::Base, _))) {
            self.begin(base(&self.chain, &self.facts));
            has_adopted = self.adopt();
        }
        self.check();
        if random.random_ratio(1, 10) {
            self.chain = committed;
        } else if has_adopted {
            self.end_job();
        }
    }

    fn check(&self) {
        let (chain, seed) = (&self.chain, self.facts.seed);
        assert!(is_contiguous(chain) && chain.end <= self.facts.end, "seed {seed}: {chain:?}");
        assert!(packs(chain).iter().all(|one| one.kind() == Kind::Pack), "seed {seed}");
        assert!(packs(chain).len() <= 2 * PACKS_MAX, "seed {seed}: too many packs");
        assert!(chain.compacted_end <= self.facts.stable, "seed {seed}: a base after the cut");
        let final_end = chain::final_end(chain);
        for extent in &chain.extents {
            let held = self.held(extent);
            assert!(
                held.range.start <= extent.start && extent.end <= held.range.end,
                "seed {seed}"
            );
            assert!(
                extent.start >= final_end || extent.end <= held.stable,
                "seed {seed}: undecided"
            );
            let [is, should] =
                [held.compacted_end, chain.compacted_end].map(|end| end.max(extent.start));
            assert_eq!(is, should, "seed {seed}: two compactions are mixed");
        }
    }

    fn assert_erased(&self, (start, compacted_end): (i64, i64)) {
        let seed = self.facts.seed;
        for held in self.chain.extents.iter().map(|extent| self.held(extent)) {
            assert!(held.range.start >= start, "seed {seed}: {held:?} has records before {start}");
            let raw = held.range.start.max(held.compacted_end);
            assert!(raw >= compacted_end, "seed {seed}: {held:?} is raw before {compacted_end}");
        }
    }
}

#[test]
fn chains_stay_valid_bounded_and_erased_under_faults() {
    const DEADLINE_ROUNDS: usize = 600;
    let limits = Limits::new(256 << 20, DEADLINE_ROUNDS as u64 * ROUND_MS.unsigned_abs());
    let mut tasks = std::collections::HashSet::new();
    for seed in 0..48 {
        let (mut random, mut planner) = (StdRng::seed_from_u64(seed), Planner::new(limits));
        let tiering = Tiering { segment_bytes: MIB, segment_ms: 20 * ROUND_MS, expired: 0 };
        let mut model = Model::new(seed, (seed % 3 == 0).then_some(tiering));
        model.facts.compacts = seed % 3 == 1;
        let (mut history, mut rate, mut open_rounds, mut ahead) = (Vec::new(), 1, 0, 0);
        for round in 0..4 * DEADLINE_ROUNDS {
            if random.random_ratio(1, 100) {
                rate = [0, 1, 10, 2_000, 20_000][random.random_range(0..5)];
            }
            let facts = &mut model.facts;
            facts.end += std::mem::replace(&mut ahead, random.random_range(0..=rate));
            if open_rounds > 0 {
                open_rounds -= 1;
            } else {
                facts.stable = facts.end;
                if random.random_ratio(1, 60) {
                    open_rounds = [1, 2, 5, 300][random.random_range(0..4)];
                } else if facts.compacts && random.random_ratio(1, 80) {
                    // Sometimes after the cut.
                    let end = Offset(
                        [model.chain.stable, facts.end + ahead][usize::from(round % 3 == 0)],
                    );
                    let end = end.max(facts.compacted.end);
                    facts.compacted = Compacted { end, bytes: 1, cleaned_until: end };
                }
            }
            if random.random_ratio(1, 300) {
                model.start = random.random_range(model.start..=facts.stable);
            }
            history.push((model.start, facts.compacted.end.0));
            model.now_ms += ROUND_MS;
            model.faulty_round(&mut planner, &mut random);
            tasks.extend(model.facts.last_task.as_ref().map(std::mem::discriminant));
            if let Some(then) = round.checked_sub(DEADLINE_ROUNDS) {
                model.assert_erased(history[then]);
            }
        }
    }
    assert_eq!(tasks.len(), 6, "every task but healing was planned");
}

/// Each partition stands for [`SCALE`], and the ration shrinks alike. Every other one always has an open transaction.
fn trickle_for_a_week(tiering: Option<Tiering>) {
    const SCALE: usize = 500;
    let limits = Limits::new(256 << 20, 7 * DAY_MS.unsigned_abs());
    let mut planner = Planner::new(limits);
    planner.credit /= SCALE;
    let mut all: Vec<_> = (0..10_000 / SCALE).map(|id| Model::new(id as u64, tiering)).collect();
    for day in 0..7 {
        let mut segments = 0;
        for _ in 0..ROUNDS_PER_DAY {
            for model in &mut all {
                model.now_ms += ROUND_MS;
                model.facts.end += 2;
                model.facts.stable = model.facts.end - i64::from(model.facts.seed % 2 == 0);
                model.adopt();
                model.end_job();
                model.extend(limits);
                let packs = packs(&model.chain);
                assert!(packs.len() <= 3 * MERGE_COUNT + 2, "{} packs", packs.len());
                assert!(model.now_ms - packs[0].uploaded_ms <= DAY_MS, "a pack is pinned");
            }
            planner.credit += ration(10_000).div_ceil(SCALE);
            let views: Vec<_> = all.iter().map(|model| (&model.chain, &model.facts)).collect();
            let (jobs, before) = (planner.choose(&views, all[0].now_ms), segments);
            for (model, job) in all.iter_mut().zip(jobs) {
                let Some(job) = job else { continue };
                segments += usize::from(!matches!(job.task, Task::Merge { .. }));
                model.begin(job);
            }
            assert!(segments - before <= all.len() / 4, "a burst of seals");
        }
        // Each round writes a manifest, a point, a pack and at most one pack of merges.
        let puts = 4 * ROUNDS_PER_DAY + segments * SCALE * FANOUT / (FANOUT - 1);
        assert!(puts <= 30_000, "{puts} PUTs on day {day}");
        all.iter().for_each(Model::check);
    }
}

#[test]
fn ten_thousand_trickling_partitions_need_at_most_30_000_puts_a_day() {
    trickle_for_a_week(None);
}

#[test]
fn trickling_partitions_stay_within_the_puts_when_local_retention_wants_every_record() {
    trickle_for_a_week(Some(Tiering { segment_bytes: MIB, segment_ms: 1, expired: i64::MAX }));
}

#[test]
fn a_replaced_segment_is_retired_while_replicas_may_read_it() {
    let mut model = Model::default();
    let replicated = [0..10, 10..20, 20..30].map(|range| model.write(Kind::Segment, range, 0));
    let (replacement, mut chain) = (model.write(Kind::Segment, 15..20, 0), chain::empty(15));
    chain::splice(&mut chain, &replicated);
    chain::splice(&mut chain, &[replacement]);
    chain::retire(&mut chain, replicated.into_iter().chain(replicated));
    assert_eq!(chain.extents, [replacement, replicated[2]]);
    assert_eq!(chain.retired, [Extent { start: 15, ..replicated[1] }]);
    chain::retire(&mut chain, [replacement, replicated[2]].into_iter());
    assert!(chain.retired.is_empty());
}

#[test]
fn times_in_the_future_do_not_postpone_sealing_erasure_or_a_new_base() {
    let (limits, ahead_ms) = (Limits::new(256 << 20, 7 * DAY_MS.unsigned_abs()), 400 * DAY_MS);
    let mut model = Model { now_ms: ahead_ms, ..Model::new(1, None) };
    (model.facts.end, model.facts.stable) = (2, 2);
    model.extend(limits);
    let state = state_mut(&mut model.chain);
    (state.erasing_end, state.erasing_ms, state.outdated_ms) = (1, ahead_ms, Some(ahead_ms));
    model.chain.stable = 2;
    let mut sealed = model.chain.clone();
    sealed.extents.iter_mut().for_each(|extent| extent.set_kind(Kind::Segment));
    assert_eq!(limits.erasure(&model.chain, DAY_MS), None, "the start is still in a pack");
    for (now_ms, is_due) in [(ahead_ms, false), (DAY_MS, true)] {
        let Model { chain, facts, .. } = &model;
        let jobs = [
            limits.seal(chain, facts, now_ms),
            limits.erasure(&sealed, now_ms),
            limits.renewal(chain, facts, now_ms),
        ];
        assert_eq!(jobs.map(|job| job.is_some()), [is_due; 3]);
    }
}

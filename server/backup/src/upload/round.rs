//! The uploads of one node in one round: check the chains, extend them to the cut, and start the next jobs.

use std::time::Duration;

use futures_util::future::{join, join_all};
use futures_util::{StreamExt, stream};
use jangbu_broker::now_ms;
use jangbu_remote::index::{FANOUT, sealed};
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, timeout};

use super::led::Led;
use super::objects::Terms;
use super::plan::{self, Planner, Task};
use super::priority::Priority;
use super::{Outcome, Target, Uploader, chain};

/// Partitions whose chains are checked or folded at a time.
const PARALLEL_MAX: usize = 16;
/// How long a round spends on each kind of work that its point does not need.
const OPTIONAL_WAIT: Duration = Duration::from_millis(250);

pub(super) struct Round<'a> {
    uploader: &'a Uploader,
    birth: u64,
    budget: Duration,
    deadline: Instant,
    priority: Priority,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        uploader: &'a Uploader,
        birth: u64,
        budget: Duration,
        priority: Priority,
    ) -> Self {
        Self { uploader, birth, budget, deadline: Instant::now() + budget, priority }
    }

    pub(super) async fn run(self, targets: Vec<Target>, planner: &mut Planner) -> Vec<Outcome> {
        let (uploader, birth) = (self.uploader, self.birth);
        let ids: Vec<_> = targets.iter().map(|target| target.id).collect();
        let open = move |target| async move {
            consume_budget().await;
            Led::open(uploader, target, birth).await
        };
        let mut opened: Vec<_> =
            stream::iter(targets).map(open).buffered(PARALLEL_MAX).collect().await;
        let mut all: Vec<&mut Led> = opened.iter_mut().flatten().collect();
        // Whoever the budget left out goes first in the next round.
        all.sort_by_cached_key(|led| led.tracked.lock().served);
        self.await_jobs(those(&mut all, Led::is_blocked), self.budget / 2).await;
        self.extend(those(&mut all, Led::is_behind)).await;
        if !uploader.objects.store().is_down() {
            check_expiry(those(&mut all, may_expire)).await;
            let started = self.start_jobs(&mut all, planner);
            self.await_jobs(started, OPTIONAL_WAIT).await;
            self.fold(those(&mut all, |led| sealed(&led.chain.extents).len() >= FANOUT)).await;
        }
        let mut outcomes = Vec::with_capacity(ids.len());
        for (id, led) in ids.into_iter().zip(opened) {
            consume_budget().await;
            outcomes.push(led.and_then(|led| led.finish(uploader, birth)).unwrap_or_else(
                |failure| {
                    let error = Some(failure.to_string());
                    Outcome { id, chain: None, is_checked: false, is_exact: false, error }
                },
            ));
        }
        outcomes
    }

    fn terms(&self) -> Terms {
        Terms::round(self.birth, self.deadline, self.priority)
    }

    async fn await_jobs(&self, waiting: Vec<&mut Led>, patience: Duration) {
        let ends: Vec<_> = waiting.iter().filter_map(|led| Some(led.job()?.wait())).collect();
        // A later round adopts the rest.
        let _ = timeout(patience, join_all(ends)).await;
        for led in waiting {
            led.adopt(&self.uploader.objects.index).await;
        }
    }

    async fn extend(&self, behind: Vec<&mut Led>) {
        let (objects, terms) = (&self.uploader.objects, &self.terms());
        let (mut small, mut large) = (Vec::new(), Vec::new());
        for led in behind {
            let fresh_bytes = led.fresh_bytes(objects).await;
            match self.uploader.limits.direct(&led.chain, &led.facts, fresh_bytes) {
                Some(range) => large.push(async move {
                    let source = led.rereading();
                    led.add(objects.segments(&source, range, u64::MAX, terms).await);
                    led
                }),
                None => small.push(led),
            }
        }
        let ((), mut large) = join(self.pack(small), join_all(large)).await;
        large.retain(|led| led.is_behind() && led.chain.end >= led.facts.stable);
        self.pack(large).await;
    }

    async fn pack(&self, behind: Vec<&mut Led>) {
        let ranges: Vec<_> =
            behind.iter().map(|led| (led.source(), led.chain.end..led.facts.end)).collect();
        let terms = self.terms();
        let written = self.uploader.objects.packs(&ranges, &terms).await;
        behind.into_iter().zip(written).for_each(|(led, written)| led.add(written));
    }

    /// Returns the partitions that have begun to write segments.
    fn start_jobs<'b>(&self, all: &'b mut [&mut Led], planner: &mut Planner) -> Vec<&'b mut Led> {
        let (mut all, now_ms) = (those(all, |led| !led.is_blocked()), now_ms());
        all.iter_mut().for_each(|led| plan::observe(&mut led.chain, &led.facts, now_ms));
        let views: Vec<_> = all.iter().map(|led| (&led.chain, &led.facts)).collect();
        let jobs = planner.plan(&views, now_ms);
        let (mut started, mut merging, mut merges) = (Vec::new(), Vec::new(), Vec::new());
        for (led, job) in all.into_iter().zip(jobs) {
            let Some(job) = job else { continue };
            let source = led.rereading();
            if matches!(job.task, Task::Merge { .. }) {
                merges.push((source, job));
                merging.push(led);
            } else {
                led.set_job(self.uploader.start(source, job, Terms::job(self.birth, false)));
                started.push(led);
            }
        }
        for (led, job) in merging.into_iter().zip(self.uploader.start_merges(merges, self.birth)) {
            led.set_job(Some(job));
        }
        started
    }

    async fn fold(&self, mut long: Vec<&mut Led>) {
        long.sort_by_key(|led| std::cmp::Reverse(led.chain.extents.len()));
        let (index, began) = (&self.uploader.objects.index, Instant::now());
        for some in long.chunks_mut(PARALLEL_MAX) {
            let folds: Vec<_> = some.iter_mut().map(|led| led.fold(index, self.birth)).collect();
            join_all(folds).await;
            if began.elapsed() >= OPTIONAL_WAIT {
                break;
            }
        }
    }
}

fn those<'a>(all: &'a mut [&mut Led], is_wanted: fn(&Led) -> bool) -> Vec<&'a mut Led> {
    all.iter_mut().map(|led| &mut **led).filter(|led| is_wanted(led)).collect()
}

/// Whether local retention may have begun to wait for a seal.
fn may_expire(led: &Led) -> bool {
    let first = chain::packs(&led.chain).first();
    led.facts.tiering.zip(first).is_some_and(|(tiering, first)| tiering.expired <= first.start)
}

/// Each check may read the disk, so many partitions take turns.
async fn check_expiry(mut tiered: Vec<&mut Led>) {
    tiered.sort_by_cached_key(|led| led.tracked.lock().expiry_checked);
    let began = Instant::now();
    for led in tiered {
        led.check_expiry().await;
        if began.elapsed() >= OPTIONAL_WAIT {
            break;
        }
    }
}

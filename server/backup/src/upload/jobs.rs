//! Runs the jobs that upload a range again. They outlive rounds, and touch no chain.

use std::ops::Range;
use std::sync::Arc;

use jangbu_base::platform;
use jangbu_remote::index::Index;
use jangbu_remote::index::trim_extents;
use jangbu_remote::proto::{Chain, PartitionKey};
use jangbu_remote::rebuild;
use jangbu_replication::partition;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::objects::{Objects, Terms, Written};
use super::plan::{Job, Rewritten, Task};
use super::source::Source;
use super::{Failure, Uploader, chain, erasure};

type Ended = Result<Rewritten, Failure>;

/// A job and its result. Dropping the last clone cancels it.
#[derive(Clone)]
pub(super) struct Running {
    pub(super) task: Task,
    pub(super) birth: u64,
    /// The fingerprint of the last returned chain that had the result.
    pub(super) returned: Option<u64>,
    ended: watch::Receiver<Option<Ended>>,
    _worker: Arc<AbortOnDropHandle<Option<()>>>,
}

impl Running {
    /// `None` while it runs.
    pub(super) fn result(&self) -> Option<Ended> {
        let is_over = self.ended.has_changed().is_err();
        let ended = self.ended.borrow().clone();
        ended.or_else(|| is_over.then(|| Err(partition::Error::Stopped.into())))
    }

    pub(super) async fn wait(mut self) {
        // Its worker closes the channel when it ends.
        while self.ended.changed().await.is_ok() {}
    }
}

impl Uploader {
    /// Starts a job that writes segments.
    pub(super) fn start(&self, source: Source, job: Job, terms: Terms) -> Option<Running> {
        let objects = Arc::clone(&self.objects);
        let (task, birth) = (job.task, terms.birth);
        self.spawn(&[task], birth, async move {
            let ended = run(&objects, source, job, &terms).await;
            vec![ended.inspect_err(|failure| objects.note(failure))]
        })
        .pop()
    }

    /// Starts merges, which share their packs.
    pub(super) fn start_merges(&self, merges: Vec<(Source, Job)>, birth: u64) -> Vec<Running> {
        let objects = Arc::clone(&self.objects);
        let (tasks, ranges): (Vec<_>, Vec<_>) =
            merges.into_iter().map(|(source, job)| (job.task, (source, job.range))).unzip();
        self.spawn(&tasks, birth, async move {
            let written = objects.packs(&ranges, &Terms::job(birth, false)).await;
            written.into_iter().map(whole).collect()
        })
    }

    fn spawn(
        &self,
        tasks: &[Task],
        birth: u64,
        work: impl Future<Output = Vec<Ended>> + Send + 'static,
    ) -> Vec<Running> {
        let (senders, receivers): (Vec<_>, Vec<_>) =
            tasks.iter().map(|_| watch::channel(None)).unzip();
        let working = self.broker.draining.clone().run_until_cancelled_owned(async move {
            for (ended, sender) in work.await.into_iter().zip(senders) {
                sender.send_replace(Some(ended));
            }
        });
        let worker = Arc::new(AbortOnDropHandle::new(platform::spawn(working)));
        let running = |(task, ended)| Running {
            task,
            birth,
            returned: None,
            ended,
            _worker: Arc::clone(&worker),
        };
        tasks.iter().copied().zip(receivers).map(running).collect()
    }
}

pub(super) fn whole(Written { extents, failure }: Written) -> Ended {
    failure.map_or_else(|| Ok(Rewritten { extents, ..Rewritten::default() }), Err)
}

async fn run(objects: &Arc<Objects>, mut source: Source, job: Job, terms: &Terms) -> Ended {
    let (Job { task, range }, stored) = (job, source.stored.clone().unwrap_or_default());
    let expected_bytes = chain::stored_bytes(chain::overlapping(&stored.extents, &range));
    match task {
        Task::Base => return base(objects, source, range, terms).await,
        Task::Heal => source.stored = None,
        Task::Erase { end } if !range.is_empty() => {
            return Box::pin(erasure::erase(objects, source, range, end, terms)).await;
        }
        Task::Discard => return Box::pin(erasure::discard(objects, source, range, terms)).await,
        Task::Rebuild => return Box::pin(rebuild_page(objects, &source.key, &stored, range)).await,
        _ => {}
    }
    whole(objects.segments(&source, range, expected_bytes, terms).await)
}

/// Uploads the local log to the end of `range`, and all of its compacted part.
async fn base(objects: &Arc<Objects>, source: Source, range: Range<i64>, terms: &Terms) -> Ended {
    let partition = Arc::clone(&source.partition);
    let hold = partition.hold_cleaner().await;
    let compacted = partition.compacted();
    let source = Source { stored: None, compacted_end: compacted.end.0, ..source };
    let range = partition.local_start().0..range.end.max(compacted.end.0);
    let mut extents =
        whole(objects.segments(&source, range, compacted.bytes, terms).await)?.extents;
    if !hold.is_intact().await {
        return Err(Failure::Overtaken);
    }
    // Reads of the compacted part skip what has been deleted meanwhile.
    trim_extents(&mut extents, partition.local_start().0);
    Ok(Rewritten { extents, compacted })
}

async fn rebuild_page(
    objects: &Objects,
    key: &PartitionKey,
    chain: &Chain,
    range: Range<i64>,
) -> Ended {
    let listed = chain::overlapping(&chain.extents, &range);
    let found = objects.damage.find(&objects.index, listed, range.start).await?;
    let page = found.into_iter().find(|one| one.start == range.start).ok_or(Failure::Overtaken)?;
    // Its own index, since a cached page would hide the loss.
    let index = Index::new(objects.store().patient(jangbu_remote::PATIENCE));
    let extents = match index.children(&page).await {
        Err(error) if error.is_damage() => {
            rebuild::extents(&index, key, &[page], chain.compacted_end).await?
        }
        children => children?,
    };
    if extents == [page] {
        objects.damage.note_hopeless(&page);
        let (first, last) = (page.start, page.end - 1);
        return Err(Failure::Local(format!(
            "cannot rebuild the index page of offsets {first} to {last}: not all of its segments were found"
        )));
    }
    Ok(Rewritten { extents, ..Rewritten::default() })
}

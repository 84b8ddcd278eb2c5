//! One led partition during a round: its chain is checked against its log, takes in uploads, and is returned.

use std::sync::Arc;
use std::time::Duration;

use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use jangbu_engine::{Offset, PartitionLog};
use jangbu_panics::sync::Mutex;
use jangbu_remote::index::{self, Index};
use jangbu_remote::proto::extent::Kind;
use jangbu_remote::proto::{Chain, Extent, PartitionKey};
use jangbu_replication::partition::{Error, Partition};
use jangbu_replication::retention;
use tokio::time::Instant;

use super::jobs::Running;
use super::objects::{Objects, Terms, Written};
use super::plan::{self, Facts, Fit, Job, Task, Tiering};
use super::source::Source;
use super::tracked::Tracked;
use super::{Failure, Outcome, Target, Uploader, chain, ends};

/// How long withdrawn extents stay retired: an eighth of the erase deadline, within these bounds.
const GRACE_MIN_MS: u64 = 2_000;
const GRACE_MAX_MS: u64 = 60_000;

pub(super) struct Led {
    pub(super) partition: Arc<Partition>,
    pub(super) tracked: Arc<Mutex<Tracked>>,
    pub(super) chain: Chain,
    pub(super) facts: Facts,
    topic: Arc<Topic>,
    number: i32,
    committed: Option<Chain>,
    pinned: Option<Offset>,
    /// Whether this leader has returned the committed chain.
    is_own: bool,
    /// Whether the chain has the result of the tracked job.
    has_adopted: bool,
    /// Whether the chain refers to damage that a job is to replace.
    is_damaged: bool,
    failure: Option<Failure>,
}

impl Led {
    /// Checks the committed chain, and starts the job without which it cannot reach the cut.
    pub(super) async fn open(
        uploader: &Uploader,
        target: Target,
        birth: u64,
    ) -> Result<Self, Failure> {
        let mut led = Self::new(uploader, target).ok_or(Error::NotLeader)?;
        led.reconcile(&uploader.objects).await?;
        led.adopt(&uploader.objects.index).await;
        let healing = led.find_damage(&uploader.objects).await?;
        if healing.as_ref().is_some_and(|job| job.task == Task::Discard) {
            let failing = uploader.broker.controller.fail_incomplete_mirror(led.partition.id());
            failing.await.map_err(|error| Failure::Local(error.to_string()))?;
        }
        let log_start = led.partition.bounds().log_start.0;
        if led.chain.end < log_start.min(led.facts.end) {
            led.chain = chain::empty(log_start);
        }
        let job = if led.needs_base() { Some(plan::base(&led.chain, &led.facts)) } else { healing };
        let pending = led.facts.last_task.filter(|_| led.facts.is_busy && !led.has_adopted);
        if let Some(job) = job.filter(|job| pending != Some(job.task)) {
            led.set_job(uploader.start(led.rereading(), job, Terms::job(birth, true)));
        }
        Ok(led)
    }

    fn new(uploader: &Uploader, target: Target) -> Option<Self> {
        let Target { id, chain: committed, end, stable } = target;
        let partition = uploader.broker.replicas.get(id).filter(|partition| partition.leads())?;
        let (topic, number) = (uploader.broker.controller.image().partition(id))
            .map(|(topic, number)| (Arc::clone(topic), number))?;
        let untracked = || Arc::new(Mutex::new(Tracked::new(partition.epoch(), topic.id)));
        let tracked = Arc::clone(uploader.tracked.lock().entry(id).or_insert_with(untracked));
        if tracked.lock().topic_id != topic.id {
            // It was set aside. Its job is for the former id, and so may be this round.
            uploader.tracked.lock().remove(&id);
            return None;
        }
        let mut known = tracked.lock();
        let fingerprint = committed.as_ref().map(chain::fingerprint);
        let is_own = known.returned.take() == fingerprint;
        known.job.take_if(|job| job.returned.is_some() && job.returned == fingerprint);
        let facts = Facts {
            seed: id.0.into(),
            end: end.0,
            stable: stable.min(end).0,
            compacted: partition.compacted(),
            compacts: topic.settings.compact,
            is_partly_remote: partition.has_remote_records(),
            tiering: topic.extra.tiering.copies().then(|| Tiering {
                segment_bytes: topic.extra.segment_bytes.unsigned_abs(),
                segment_ms: topic.extra.segment_ms,
                expired: known.expired,
            }),
            last_task: known.last_task,
            is_busy: known.job.is_some(),
        };
        drop(known);
        Some(Self {
            partition,
            tracked,
            chain: committed.clone().unwrap_or_default(),
            facts,
            topic,
            number: i32::try_from(number).ok()?,
            committed,
            pinned: uploader.pins.lock().get(&id).copied(),
            is_own,
            has_adopted: false,
            is_damaged: false,
            failure: None,
        })
    }

    /// Whether the chain is part of this log. Two logs of one history with the same epoch at an offset are equal up to there.
    fn matches(&self) -> bool {
        let (chain, bounds) = (&self.chain, self.partition.bounds());
        let epochs =
            chain::state(chain).end_epoch.zip(self.partition.epoch_before(Offset(chain.end)));
        chain.start <= bounds.log_start.0
            && chain.end <= bounds.high_watermark.0
            && epochs.is_none_or(|(uploaded, local)| uploaded == local)
    }

    /// Makes the chain a part of this log that begins at the pinned start and includes the remote tier.
    async fn reconcile(&mut self, objects: &Objects) -> Result<(), Failure> {
        if !self.matches() {
            // A deposed leader must not undo the uploads of its successor.
            self.partition.linearize().await?;
            if !self.matches() {
                self.cut_back();
            }
        }
        if !self.is_own && Box::pin(ends::differ(objects, &self.partition, &self.chain)).await? {
            self.chain = Chain::default();
            self.warn_of_difference();
        }
        // In this order, or a deletion in between would look like a remote tier.
        let local_start = self.partition.local_start().0;
        let log_start = self.partition.bounds().log_start.0;
        let start = self.pinned.map_or(log_start, |pinned| pinned.0);
        chain::trim(&mut self.chain, start);
        if self.partition.tier_gap().is_some() {
            // A new leader may not have applied the latest tier yet.
            self.partition.linearize().await?;
        }
        // Uploads fill a gap, and its segments then join the tier like any others.
        let local_start = self.partition.tier_gap().map_or(local_start, |gap| gap.start);
        if log_start < local_start && chain::final_end(&self.chain) < local_start {
            let mut extents = self.partition.remote_extents();
            extents.retain(|extent| extent.start < local_start);
            let end = extents.last().map_or(log_start, |last| last.end);
            let compacted_end = self.partition.remote_compacted_end().min(end);
            self.chain = Chain { extents, end, compacted_end, ..Chain::default() };
            chain::trim(&mut self.chain, log_start);
            if end < local_start || !index::is_contiguous(&self.chain) {
                let last = local_start - 1;
                return Err(Failure::Local(format!(
                    "no object is known for the tiered offsets {log_start} to {last}"
                )));
            }
        }
        Ok(())
    }

    fn cut_back(&mut self) {
        let (chain, partition) = (&mut self.chain, &self.partition);
        let bounds = partition.bounds();
        let is_shared = |extent: &&Extent| {
            extent.end <= bounds.high_watermark.0
                && partition.epoch_before(Offset(extent.end)) == Some(extent.last_epoch)
        };
        // A base and a list of aborted transactions depend on later records, which may be lost.
        let is_plain = chain.start <= bounds.log_start.0
            && chain.compacted_end <= chain.start
            && !partition.has_transactions_from(Offset(chain.start));
        match chain.extents.iter().rfind(is_shared).map(|extent| extent.end) {
            Some(end) if is_plain => chain::cut_back(chain, end),
            _ => *chain = Chain::default(),
        }
        self.warn_of_difference();
    }

    fn warn_of_difference(&self) {
        jangbu_log::warn!(
            topic = self.topic.name,
            partition = self.number,
            offset = self.chain.end.max(self.partition.local_start().0),
            "the backup differs from the log; uploading again from this offset"
        );
    }

    /// Drops damaged pack sections, which the round then uploads again, and returns the job for other damage.
    async fn find_damage(&mut self, objects: &Objects) -> Result<Option<Job>, Failure> {
        let (version, local_start) = (objects.damage.version(), self.partition.local_start().0);
        if self.tracked.lock().healed == version {
            return Ok(None);
        }
        let finding = objects.damage.find(&objects.index, &self.chain.extents, self.chain.start);
        let mut remote = Box::pin(finding).await?;
        let found = remote.split_off(chain::below(&remote, local_start).len());
        // A page is given up only after it could not be rebuilt.
        let is_discarded = |one: &Extent| {
            objects.damage.is_given_up(one)
                && (one.kind() != Kind::Page || objects.damage.is_hopeless(one))
        };
        let given_up = remote.split(|one| !is_discarded(one)).find(|run| !run.is_empty());
        let given_up = given_up.and_then(|run| Some(run.first()?.start..run.last()?.end));
        let is_rebuilt =
            |one: &&Extent| one.kind() == Kind::Page && !objects.damage.is_hopeless(one);
        let page = remote.iter().find(is_rebuilt).map(|page| page.start..page.end);
        if found.is_empty() && given_up.is_none() && page.is_none() && !self.has_adopted {
            self.tracked.lock().healed = version;
        }
        let sealed = index::sealed(&found);
        if let Some(pack) = found.get(sealed.len()) {
            chain::cut_back(&mut self.chain, pack.start);
        }
        self.is_damaged =
            !sealed.is_empty() || remote.iter().any(|one| objects.damage.is_given_up(one));
        let Some((first, last)) = sealed.first().zip(sealed.last()) else {
            // A page may take long to rebuild, so a point waits for it only after `accept-loss`.
            let rebuilding = page.map(|range| Job { task: Task::Rebuild, range });
            return Ok(given_up.map(|range| Job { task: Task::Discard, range }).or(rebuilding));
        };
        let range = first.start.max(local_start)..last.end;
        Ok(Some(match range.start < self.chain.compacted_end.max(self.facts.compacted.end.0) {
            true => plan::base(&self.chain, &self.facts),
            false => Job { task: Task::Heal, range },
        }))
    }

    /// Whether the records that follow the chain are compacted.
    fn needs_base(&self) -> bool {
        self.chain.end < self.facts.compacted.end.0.min(self.facts.end)
    }

    /// Whether a point has to wait for the job.
    pub(super) fn is_blocked(&self) -> bool {
        self.is_damaged || self.needs_base()
    }

    /// Whether this round should upload more.
    pub(super) fn is_behind(&self) -> bool {
        self.chain.end < self.facts.end && !self.needs_base()
    }

    pub(super) fn job(&self) -> Option<Running> {
        self.tracked.lock().job.clone()
    }

    pub(super) fn set_job(&mut self, job: Option<Running>) {
        let mut tracked = self.tracked.lock();
        tracked.last_task = job.as_ref().map(|job| job.task).or(tracked.last_task);
        (self.facts.last_task, self.facts.is_busy) = (tracked.last_task, job.is_some());
        (tracked.job, self.has_adopted) = (job, false);
    }

    /// Puts the result of the job into the chain, if it is ready and fits.
    pub(super) async fn adopt(&mut self, index: &Index) {
        let Some(job) = self.job().filter(|_| !self.has_adopted) else { return };
        let rewritten = match job.result() {
            None => return,
            Some(Ok(rewritten)) => rewritten,
            Some(Err(failure)) => return self.job_failed(job.task, failure),
        };
        match rewritten.fit(job.task, &self.chain, &self.facts) {
            Fit::Now => {}
            Fit::Later => return,
            Fit::Never => return self.set_job(None),
        }
        let range = rewritten.range().unwrap_or_default();
        for offset in [range.start, range.end] {
            let unfolded = Box::pin(unfold(index, &mut self.chain.extents, offset)).await;
            if unfolded.is_err_and(|error| !error.is_damage()) {
                return;
            }
        }
        rewritten.apply(job.task, &mut self.chain);
        if job.task == Task::Base {
            self.facts.compacted = self.partition.compacted();
        }
        self.tracked.lock().is_failing = false;
        (self.has_adopted, self.is_damaged) = (true, false);
    }

    fn job_failed(&mut self, task: Task, failure: Failure) {
        self.set_job(None);
        // An outage is reported once for the node.
        let is_passing = matches!(&failure, Failure::Overtaken)
            || matches!(&failure, Failure::Store(error) if !error.is_damage());
        if !is_passing && !std::mem::replace(&mut self.tracked.lock().is_failing, true) {
            let (topic, partition) = (&self.topic.name, self.number);
            jangbu_log::warn!(topic, partition, ?task, error = %failure, "upload failed; will retry");
        }
        self.failure = Some(failure);
    }

    /// For records that follow the chain.
    pub(super) fn source(&self) -> Source {
        Source {
            partition: Arc::clone(&self.partition),
            key: PartitionKey {
                topic_id: self.topic.id.as_bytes().to_vec(),
                partition: self.number,
            },
            cursor: Arc::clone(&self.tracked.lock().cursor),
            stored: None,
            compacted_end: 0,
            trimmed: None,
        }
    }

    /// For records that the chain may hold already.
    pub(super) fn rereading(&self) -> Source {
        Source { stored: Some(Arc::new(self.chain.clone())), ..self.source() }
    }

    /// About the stored size of the stable records that follow the chain, judging by earlier ones.
    pub(super) async fn fresh_bytes(&self, objects: &Objects) -> u64 {
        let placed = self.topic.partition(self.number);
        let gaps = self.partition.gaps(&placed.map(|it| it.gaps.clone()).unwrap_or_default());
        // A first extent may be trimmed, and then overstates the size of a record.
        let (bytes, offsets) = match self.chain.extents.as_slice() {
            [_, .., last] => (last.stored_bytes, gaps.records(last.start..last.end)),
            _ => {
                let size = |log: &PartitionLog| Ok(log.compressed_size()?.live_bytes);
                let bytes = objects.work(&self.partition, size).await.unwrap_or(0);
                (bytes, gaps.records(self.partition.local_start().0..self.partition.end().0))
            }
        };
        let fresh = gaps.records(self.chain.end..self.facts.stable);
        bytes.div_ceil(offsets.max(1)).saturating_mul(fresh)
    }

    /// Extends the chain.
    pub(super) fn add(&mut self, written: Written) {
        chain::splice(&mut self.chain, &written.extents);
        if !written.extents.is_empty() {
            self.tracked.lock().served = Some(Instant::now());
        }
        self.failure = written.failure.or(self.failure.take());
    }

    /// Asks how far local retention wants to delete.
    pub(super) async fn check_expiry(&mut self) {
        self.tracked.lock().expiry_checked = Some(Instant::now());
        let limits = retention::local_limits(&self.topic.settings, &self.topic.extra, now_ms());
        let expired = match limits {
            Some(limits) => self.partition.locally_expired(limits, 0).await.ok().flatten(),
            None => None,
        };
        if let Some(tiering) = self.facts.tiering.as_mut() {
            tiering.expired = expired.unwrap_or_else(|| self.partition.local_start()).0;
            self.tracked.lock().expired = tiering.expired;
        }
    }

    /// Folds segments into pages, of which none mixes final and provisional ones.
    pub(super) async fn fold(&mut self, index: &Index, birth: u64) {
        let at = chain::below(&self.chain.extents, chain::final_end(&self.chain)).len();
        let mut rest = self.chain.extents.split_off(at);
        for part in [&mut self.chain.extents, &mut rest] {
            if let Err(error) = index.fold(part, birth).await {
                jangbu_log::debug!(%error, "failed to write a page; retrying in the next round");
            }
        }
        self.chain.extents.append(&mut rest);
    }

    pub(super) fn finish(mut self, uploader: &Uploader, birth: u64) -> Result<Outcome, Failure> {
        let (chain, partition, mut tracked) =
            (&mut self.chain, &self.partition, self.tracked.lock());
        plan::observe(chain, &self.facts, now_ms());
        if let Some(epoch) = partition.epoch_before(Offset(chain.end)) {
            chain::state_mut(chain).end_epoch.get_or_insert(epoch);
        }
        if let Some((.., crc)) = tracked.cursor.lock().filter(|(end, ..)| end.0 == chain.end) {
            chain::state_mut(chain).end_crc = crc;
        }
        tracked.is_damaged = self.is_damaged;
        let grace_ms =
            (uploader.broker.config.erase_deadline_ms / 8).clamp(GRACE_MIN_MS, GRACE_MAX_MS);
        let readable = tracked.readable(partition, Duration::from_millis(grace_ms));
        // Later births are from a store that has been emptied since.
        chain::retire(chain, readable.filter(|one| one.object.is_some_and(|id| id.birth <= birth)));
        partition.check_leader(tracked.epoch).map_err(|_| Error::NotLeader)?;
        let returned = Some(chain::fingerprint(chain));
        tracked.returned = returned;
        if let Some(job) = tracked.job.as_mut().filter(|_| self.has_adopted) {
            job.returned = returned;
        }
        // Without a pin, only a start that has not moved since the last round is known to precede the cut.
        let unmoved = self.committed.as_ref().map_or(0, |committed| committed.start);
        let is_exact = self.pinned.map_or(unmoved, |pinned| pinned.0) == chain.start
            && chain.end == self.facts.end
            && !self.is_damaged;
        let failure = self.failure.filter(|one| !is_exact && !matches!(one, Failure::Overtaken));
        Ok(Outcome {
            id: partition.id(),
            chain: (self.committed.as_ref() != Some(&self.chain)).then_some(self.chain),
            is_checked: true,
            is_exact,
            error: failure.map(|failure| failure.to_string()),
        })
    }
}

/// Replaces the pages across `offset` by their children, so that a splice there counts no segment twice.
async fn unfold(
    index: &Index,
    extents: &mut Vec<Extent>,
    offset: i64,
) -> jangbu_remote::Result<()> {
    loop {
        let at = chain::below(extents, offset).len();
        let page = extents.get(at).filter(|one| one.kind() == Kind::Page && one.start < offset);
        let Some(page) = page else { return Ok(()) };
        let children = index.children(page).await?;
        extents.splice(at..=at, children);
    }
}

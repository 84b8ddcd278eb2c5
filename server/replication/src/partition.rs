//! One replica of one partition: admit and append batches, tell what may be read, read it.
//!
//! Invariants:
//! - Nothing above the high watermark is ever handed out, and the high watermark only covers what is
//!   durable on a majority.
//! - An idempotent producer's batch is proposed at most once, however often it is sent.
//! - Batches are opaque: only their fixed header is read.
//!
//! Not here: Kafka requests and responses (the handlers), which partitions exist (`replicas.rs`), appends (`append.rs`), the disk (`reading.rs`),
//! markers and `read_committed` (`transactions.rs`).

mod append;
mod cleaning;
mod damage;
mod export;
mod guards;
mod keys;
mod loads;
mod machine;
mod members;
mod mirror;
mod prefetch;
mod quick;
mod readers;
mod reading;
mod seed;
mod tables;
mod terms;
mod tier;
mod transactions;
mod waiters;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::at_rest::Compressor;
use jangbu_engine::{
    CleanRules, CleanStep, EntryKind, Epoch, Error as EngineError, Gaps, Index, Offset,
    PartitionId, PartitionLog, Term,
};
use jangbu_panics::sync::Mutex;
use tokio::sync::{Notify, Semaphore};

use crate::consensus::{self, Group, Leadership, Log, Network, ReplicaId};
pub(crate) use crate::producers::OpenTransaction;
use crate::producers::{MemoryBudget, Refused};
pub use append::{Append, Appended, Appending, Round};
pub use export::{CleanerHold, Compacted, Holds};
pub use guards::Guard;
use jangbu_base::resources::metrics::Metrics;
pub use keys::Wanted;
pub(crate) use loads::Loads;
use machine::{PartitionMachine, Progress};
pub use mirror::{MirrorCommit, MirrorTail};
pub use quick::Quick;
pub use readers::Readers;
pub use seed::{Seed, SeedPlan};
pub use terms::Terms;
pub use tier::{RemoteReads, Unavailable};
pub use waiters::Waiting;

/// Why a partition did not do what was asked.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// What is stored of the partition is damaged where its group needs it.
    #[error("the partition's stored data is corrupt")]
    Broken,
    /// Another replica leads, or none does.
    #[error("this broker is not the partition leader")]
    NotLeader,
    /// This replica leads as far as it knows, but no majority has confirmed that in time. Nothing was proposed.
    #[error("the leader cannot reach a majority of the replicas")]
    NoQuorum,
    /// The batch that this one must follow may not be in the log. Nothing was proposed.
    #[error("an earlier batch on this connection was not stored; retry in order")]
    Interrupted,
    /// The caller knows an older leader epoch than this replica.
    #[error("leader epoch {given} is older than the current epoch {current}")]
    FencedEpoch { given: i32, current: i32 },
    /// The caller knows a newer leader epoch than this replica.
    #[error("leader epoch {given} is newer than the current epoch {current}")]
    UnknownEpoch { given: i32, current: i32 },
    /// Only a cluster link may write here.
    #[error("the partition is a mirror, which is read-only until it is promoted")]
    Mirror,
    /// The producer's batch is not the next one.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The log could not do it.
    #[error(transparent)]
    Log(#[from] EngineError),
    /// The records are in the remote tier and not at hand; the caller retries.
    #[error(transparent)]
    Remote(#[from] Unavailable),
    /// The partition is being stopped or deleted.
    #[error("the partition is stopping")]
    Stopped,
    /// Too few of the other replicas responded in time; whether it happens yet is unknown.
    #[error("timed out waiting for a majority of replicas")]
    Timeout,
    /// Members cannot change that way, or another change is under way.
    #[error("cannot change Raft membership: {0}")]
    Members(String),
}

impl From<consensus::Error> for Error {
    fn from(error: consensus::Error) -> Self {
        match error {
            consensus::Error::NotLeader => Self::NotLeader,
            consensus::Error::Stopped => Self::Stopped,
            consensus::Error::Timeout => Self::Timeout,
            consensus::Error::Members(why) => Self::Members(why),
        }
    }
}

/// Both ends of what clients may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The first offset of either tier.
    pub log_start: Offset,
    /// The offset after the last record that may be read.
    pub high_watermark: Offset,
}

/// Where a leader epoch ends (KIP-101).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    pub end_offset: Offset,
}

/// What bounds reads of the disk, over all partitions.
#[derive(Debug, Clone)]
pub struct DiskReads {
    /// Look-ups and other small reads at a time.
    pub reads: Arc<Semaphore>,
    /// What reads batches.
    pub readers: Arc<Readers>,
    /// The reads that are filling the read cache.
    pub loads: Arc<Loads>,
    /// The bytes that are prefetched and not yet served.
    pub prefetch_bytes_max: usize,
    /// Which are done on the spot.
    pub quick: Arc<Quick>,
    pub remote: Arc<RemoteReads>,
}

/// What the partitions of a node share.
#[derive(Debug, Clone)]
pub struct Shared {
    pub disk: DiskReads,
    pub metrics: Arc<Metrics>,
    pub network: Network,
    /// The memory for producer state.
    pub producers: Arc<MemoryBudget>,
    /// Notified when the first entry of a new leader is applied.
    pub terms: Arc<Terms>,
}

/// One replica of one partition.
#[derive(Debug)]
pub struct Partition<L: Log = PartitionLog> {
    id: PartitionId,
    replica: ReplicaId,
    log: L,
    group: Group<L>,
    progress: Arc<Progress>,
    /// Held from judging a batch to proposing it, so that sequence order is log order. It holds when batches last came to nothing
    /// while this replica led.
    order: tokio::sync::Mutex<Option<tokio::time::Instant>>,
    /// The number of the current [`Round`]; changes only while `order` is held.
    round: AtomicU64,
    /// How often an append has failed with [`Error::NoQuorum`] after asking the other replicas.
    quorum_failures: AtomicU64,
    pub holds: Holds,
    disk: DiskReads,
    metrics: Arc<Metrics>,
    /// The newest term in which a batch was out of order, and since when.
    begun: Mutex<(Term, tokio::time::Instant)>,
    pub compressor: Compressor,
}

/// Checks the leader epoch that a client has given; -1 is any.
fn check_epoch(given: i32, leadership: Leadership) -> Result<(), Error> {
    let current = epoch_of(leadership.term);
    match given {
        -1 => Ok(()),
        given if given < current => Err(Error::FencedEpoch { given, current }),
        given if given > current => Err(Error::UnknownEpoch { given, current }),
        _ => Ok(()),
    }
}

impl Partition {
    /// Starts the replica on its log. Not generic, so that this crate compiles openraft and the others share it.
    ///
    /// # Errors
    /// When the stored state does not decode; the text says which.
    #[boxed]
    pub async fn start(
        replica: ReplicaId,
        log: PartitionLog,
        shared: &Shared,
    ) -> Result<Self, String> {
        Self::start_on(replica, log, shared).await
    }
}

impl<L: Log> Partition<L> {
    /// [`Partition::start`] on any log.
    pub(crate) async fn start_on(
        replica: ReplicaId,
        log: L,
        shared: &Shared,
    ) -> Result<Self, String> {
        let progress = Arc::new(Progress::new(Arc::clone(&shared.producers)));
        let machine =
            PartitionMachine::new(Arc::clone(&progress), log.clone(), Arc::clone(&shared.terms));
        let group = Group::start(replica, log.clone(), Box::new(machine), &shared.network).await?;
        let order = tokio::sync::Mutex::default();
        let begun = Mutex::new((Term(0), tokio::time::Instant::now()));
        let (disk, metrics) = (shared.disk.clone(), Arc::clone(&shared.metrics));
        Ok(Self {
            id: log.id(),
            replica,
            log,
            group,
            progress,
            order,
            round: AtomicU64::new(0),
            quorum_failures: AtomicU64::new(0),
            holds: Holds::default(),
            disk,
            metrics,
            begun,
            compressor: Compressor::default(),
        })
    }

    /// Forgets producers that are silent; to be called now and then, at least as seldom as a producer may pause between two tries.
    pub fn forget_silent_producers(&self, since_ms: i64) {
        self.progress.forget_silent_producers(since_ms);
    }

    /// Stops the Raft instance now if the group is stable, instead of a moment later.
    #[boxed]
    pub async fn quiesce(&self) {
        self.group.sleep().await;
    }

    /// Waits until everything proposed so far is either applied or will never be.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Timeout`].
    pub async fn settle(&self) -> Result<(), Error> {
        Ok(self.group.settle().await?)
    }

    /// Stores what a restart would otherwise have to apply again.
    pub fn save_checkpoint(&self) {
        self.group.save_checkpoint();
    }

    /// The same, unless the checkpoint is large and covers less than its own size.
    pub fn save_cheap_checkpoint(&self) {
        self.group.save_cheap_checkpoint();
    }

    /// Whether the group sleeps.
    pub fn is_asleep(&self) -> bool {
        self.group.is_asleep()
    }

    /// Waits until somebody leads. False after `timeout`.
    #[boxed]
    pub async fn wait_for_leader(&self, timeout: Duration) -> bool {
        self.group.wait_for_leader(timeout).await
    }

    /// The partition's log and group.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// Whether this replica leads and may serve requests.
    pub fn leads(&self) -> bool {
        self.group.leadership().local
    }

    /// The current leader epoch.
    pub fn epoch(&self) -> i32 {
        epoch_of(self.group.leadership().term)
    }

    /// Checks that this replica leads in the epoch the client believes in (KIP-320); -1 is any.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::FencedEpoch`], [`Error::UnknownEpoch`].
    pub fn check_leader(&self, given: i32) -> Result<(), Error> {
        let leadership = self.group.leadership();
        check_epoch(given, leadership)?;
        if leadership.local { Ok(()) } else { Err(self.not_leading()) }
    }

    /// Checks that this replica leads or follows the leader that the client believes in (KIP-320); -1 is any.
    ///
    /// # Errors
    /// [`Error::NotLeader`] when nobody is known to lead; [`Error::FencedEpoch`], [`Error::UnknownEpoch`].
    pub fn check_follower(&self, given: i32) -> Result<(), Error> {
        let leadership = self.group.leadership();
        check_epoch(given, leadership)?;
        if leadership.leader.is_some() { Ok(()) } else { Err(self.not_leading()) }
    }

    /// The end of the log here, committed or not.
    pub fn end(&self) -> Offset {
        self.log.state().end_offset
    }

    /// Whether the group has ended because what is stored of it is damaged.
    pub fn is_broken(&self) -> bool {
        self.group.broken()
    }

    fn not_leading(&self) -> Error {
        if self.is_broken() { Error::Broken } else { Error::NotLeader }
    }

    /// How often another replica has sent the log up to some offset, or it was read from a checkpoint: what was read before does not
    /// say what is there now.
    pub fn restored(&self) -> u64 {
        self.progress.restored()
    }

    /// What clients may read.
    pub fn bounds(&self) -> Bounds {
        let local_start = self.local_start();
        let log_start = self.progress.tier.remote_start().unwrap_or(local_start).min(local_start);
        let high_watermark = self.progress.high_watermark().max(local_start);
        Bounds { log_start, high_watermark }
    }

    /// The gaps below the high watermark: the `reported` ones, which may be older than this replica's state, and its own.
    pub fn gaps(&self, reported: &Gaps) -> Gaps {
        let (end, mut gaps) = (self.bounds().high_watermark, reported.clone());
        gaps.extend(self.progress.gaps.lock().iter());
        gaps.truncate(end.0);
        gaps
    }

    /// Whether clients may read something at `offset` or behind it.
    pub fn has_after(&self, offset: Offset) -> bool {
        self.progress.high_watermark() > offset
    }

    /// Deletes what is before `offset`, or everything that was acknowledged before the call, and returns where the log
    /// begins then.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`]; [`Error::Log`] for an offset outside the log.
    #[boxed]
    pub async fn delete_before(&self, offset: Option<Offset>) -> Result<Offset, Error> {
        self.check_leader(-1)?;
        // Another replica may lead since, and have taken records up to the offset: it is not outside the log then.
        self.linearize().await?;
        let high_watermark = self.bounds().high_watermark;
        let offset = offset.unwrap_or(high_watermark);
        if offset <= high_watermark {
            self.holds.wait_for_pin(offset).await;
        }
        self.set_log_start(offset).await
    }

    /// Moves the log start to `offset`, through the group so that every replica does the same, and
    /// returns where it is then. An offset below the log start moves nothing.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`]; [`Error::Log`] for an offset outside the log.
    #[boxed]
    pub async fn set_log_start(&self, offset: Offset) -> Result<Offset, Error> {
        self.check_leader(-1)?;
        let Bounds { log_start, high_watermark } = self.bounds();
        if offset < Offset(0) || offset > high_watermark {
            let (start, end) = (log_start, high_watermark);
            let error =
                EngineError::OffsetOutOfRange { partition: self.id, requested: offset, start, end };
            return Err(Error::Log(error));
        }
        if offset > log_start {
            let command = machine::set_log_start(offset);
            let proposal = {
                let _order = self.order.lock().await;
                self.group.propose(EntryKind::Command, command).await?
            };
            proposal.await?;
        }
        Ok(self.bounds().log_start)
    }

    /// Forgets entries up to `upto`, which lie below the log start or are compacted, so that their bucket can go; while
    /// space is not short (`pressed`) some may be kept for other replicas.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    #[boxed]
    pub async fn forget(&self, upto: Index, pressed: bool) -> Result<(), Error> {
        Ok(self.group.purge(upto, pressed).await?)
    }

    /// Cleans a little, below the last stable offset; `None` while another replica is sent what is compacted. May read the disk.
    ///
    /// # Errors
    /// As [`PartitionLog::clean`].
    pub fn clean(&self, rules: &CleanRules) -> jangbu_engine::Result<Option<CleanStep>> {
        let rules = CleanRules { until: rules.until.min(self.last_stable()), ..rules.clone() };
        self.group.with_compacted(|| self.log.clean(&rules)).transpose()
    }

    /// The last offsets of the batches that stay when the log is cleaned up to `until`, ascending: of each producer's last
    /// one, so that its sequences can be told from the log, and of the last one of all, so that readers reach the end.
    /// For `read_committed` readers the end is the last stable offset. May read the disk.
    pub fn kept(&self, until: Offset) -> Arc<[Offset]> {
        let mut kept = self.progress.last_offsets();
        for end in [until, until.min(self.last_stable())] {
            let last = Offset(end.0 - 1);
            if let Err(at) = kept.binary_search(&last) {
                kept.insert(at, last);
            }
        }
        kept.into()
    }

    /// Notifies `notify` whenever the high watermark or the last stable offset moves, until the result is dropped.
    pub fn watch(self: &Arc<Self>, notify: &Arc<Notify>) -> Waiting {
        Waiting::new(Arc::clone(&self.progress), notify)
    }

    /// Where the largest epoch that is not above `epoch` ends, if there is one.
    pub fn epoch_end(&self, epoch: i32) -> Option<EpochEnd> {
        epoch_end(&self.epochs(), epoch, self.bounds().high_watermark)
    }

    /// The leader epoch that the record at `offset` has or would have.
    pub fn epoch_at(&self, offset: Offset) -> i32 {
        let epochs = self.epochs();
        let after = epochs.partition_point(|e| e.start_offset <= offset);
        after.checked_sub(1).map_or(-1, |i| epoch_of(epochs[i].term))
    }

    /// Confirms with a majority that the high watermark covers everything acknowledged so far.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`].
    #[boxed]
    pub async fn linearize(&self) -> Result<(), Error> {
        Ok(self.group.linearize().await?)
    }

    /// The producers whose batches are applied here, by their ids. May read the disk.
    pub fn described_producers(&self) -> Vec<crate::producers::Described> {
        self.progress.described()
    }

    /// What is known of producers by what is applied here.
    #[cfg(test)]
    pub fn producers(&self) -> crate::producers::Producers {
        self.progress.producers()
    }

    /// Stops the replica.
    #[boxed]
    pub async fn shutdown(&self) {
        self.group.shutdown().await;
        // Whoever waits for more learns that there will be none here.
        self.progress.waiters.notify_all();
        jangbu_log::debug!(partition = %self.id, "partition stopped");
    }
}

/// A partition's state machine by itself.
#[cfg(test)]
pub(crate) fn test_machine<L: Log>(log: L) -> PartitionMachine<L> {
    PartitionMachine::new(Arc::default(), log, Arc::default())
}

/// Kafka carries 31 bits of the term. More elections than that cannot happen: at one a second they
/// would take 68 years.
pub fn epoch_of(term: Term) -> i32 {
    i32::try_from(term.0).unwrap_or(i32::MAX)
}

fn epoch_end(epochs: &[Epoch], epoch: i32, end_offset: Offset) -> Option<EpochEnd> {
    let asked = Term(u64::try_from(epoch).ok()?);
    if epochs.last().is_none_or(|last| asked > last.term) {
        return None;
    }
    let after = epochs.partition_point(|e| e.term <= asked);
    let next_start = epochs.get(after).map_or(end_offset, |next| next.start_offset.min(end_offset));
    let floor = after.checked_sub(1).map_or(asked, |i| epochs[i].term);
    Some(EpochEnd { epoch: epoch_of(floor), end_offset: next_start })
}

#[cfg(test)]
mod tests {
    use jangbu_engine::Index;

    use super::*;

    fn epochs(starts: &[(u64, i64)]) -> Vec<Epoch> {
        let epoch = |&(term, start): &(u64, i64)| Epoch {
            term: Term(term),
            first_index: Index(0),
            start_offset: Offset(start),
        };
        starts.iter().map(epoch).collect()
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let epochs = epochs(&[(2, 0), (5, 10)]);
        let end = |epoch| epoch_end(&epochs, epoch, Offset(30)).map(|e| (e.epoch, e.end_offset.0));
        assert_eq!(end(2), Some((2, 10)));
        assert_eq!(end(4), Some((2, 10)), "the largest epoch below the one asked for");
        assert_eq!(end(5), Some((5, 30)), "the current epoch ends at the end of the log");
        assert_eq!(end(6), None, "an epoch that does not exist yet");
        assert_eq!(end(1), Some((1, 0)), "an epoch older than the log ends at its start");
        assert_eq!(end(-1), None);
    }
}

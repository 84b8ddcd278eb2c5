//! Builds an append of records to any logs of a store, under any conditions. Every append is one.
//!
//! Not here: queueing it and checking the conditions (`append.rs`).

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use smallvec::SmallVec;

use super::append::Write;
use super::completion::Outcome;
use super::condition::Condition;
use super::error::{Error, Result};
use super::log::Log;
use super::park::block_on;
use super::record::{BATCH_BYTES_MAX, Encoded, NewRecord, too_large};
use super::store::Running;
use crate::ids::PartitionId;

/// All its logs are locked at once.
const LOGS_MAX: usize = 1024;
/// Other appends wait while they are checked.
const CONDITIONS_MAX: usize = 4096;

/// One atomic append to any logs of a store, from [`Store::batch`](super::Store::batch).
///
/// Either all its records are stored or none, also across a crash or a power cut. A reader who has seen one of them can read all.
///
/// ```
/// use jangbu_engine::embedded::{Condition, Error, NewRecord, Store};
///
/// # let dir = tempfile::tempdir()?;
/// let store = Store::open(&dir)?;
/// let (users, outbox) = (store.log("users")?, store.log("outbox")?);
/// let register = |name: &str| {
///     store
///         .batch()
///         .require(&users, Condition::absent(name))
///         .append(&users, [NewRecord::keyed(name, "active")])
///         .append(&outbox, [format!("welcome, {name}")])
///         .commit()
/// };
/// assert_eq!(register("ada")?, [0..1, 0..1]);
/// assert!(matches!(register("ada"), Err(Error::Conflict(_))));
/// assert_eq!(outbox.end(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[must_use = "nothing is written unless it is committed"]
pub struct Batch {
    running: Arc<Running>,
    /// Or the first mistake.
    contents: Result<Contents>,
}

#[derive(Debug, Default)]
struct Contents {
    write: Write,
    /// For each call of [`Batch::append`], the log, and the numbers of its records among all for that log.
    calls: SmallVec<[(PartitionId, Range<u64>); 1]>,
    /// Of the records, and of the keys of the conditions.
    bytes: usize,
}

impl Contents {
    fn position(&self, id: PartitionId) -> Result<usize, usize> {
        self.write.parts.binary_search_by_key(&id, |(log, _)| log.partition.id())
    }

    fn append(&mut self, log: &Log, records: Encoded) -> Result<()> {
        if records.keyed_count < records.count() && log.options().is_compacted {
            let name = log.name();
            let problem = format!("the log {name:?} is compacted, so every record needs a key");
            return Err(Error::Invalid(problem));
        }
        let (id, count) = (log.open.partition.id(), u64::from(records.count()));
        let (preceding, bytes) = match self.position(id) {
            Ok(at) => {
                let (_, batch) = &mut self.write.parts[at];
                let (preceding, before) = (batch.count(), batch.size());
                batch.extend(records);
                (u64::from(preceding), batch.size() - before)
            }
            Err(_) if self.write.parts.len() == LOGS_MAX => return Err(too_many(LOGS_MAX, "logs")),
            Err(at) => {
                let bytes = records.size();
                self.write.parts.insert(at, (Arc::clone(&log.open), records));
                (0, bytes)
            }
        };
        self.calls.push((id, preceding..preceding + count));
        self.grow(bytes)
    }

    fn require(&mut self, log: &Log, condition: Condition) -> Result<()> {
        if self.write.conditions.len() == CONDITIONS_MAX {
            return Err(too_many(CONDITIONS_MAX, "conditions"));
        }
        self.grow(condition.size())?;
        self.write.conditions.push((Arc::clone(&log.open), condition));
        Ok(())
    }

    fn grow(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        if self.bytes > BATCH_BYTES_MAX { Err(too_large()) } else { Ok(()) }
    }
}

fn too_many(count_max: usize, what: &str) -> Error {
    Error::Invalid(format!("one append can have at most {count_max} {what}; split it"))
}

impl Batch {
    pub(super) fn new(running: &Arc<Running>) -> Self {
        Self { running: Arc::clone(running), contents: Ok(Contents::default()) }
    }

    /// Adds a copy of `records` for `log`, after those of earlier calls for the same log.
    pub fn append<'a>(
        self,
        log: &Log,
        records: impl IntoIterator<Item = impl Into<NewRecord<'a>>>,
    ) -> Self {
        let records = records.into_iter().map(Into::into);
        self.change(log, |contents| contents.append(log, Encoded::encode(records)?))
    }

    /// Adds a condition on `log`, which need not be one that it appends to. All conditions are checked before any record is appended.
    pub fn require(self, log: &Log, condition: Condition) -> Self {
        self.change(log, |contents| contents.require(log, condition))
    }

    fn change(mut self, log: &Log, change: impl FnOnce(&mut Contents) -> Result<()>) -> Self {
        let Ok(contents) = &mut self.contents else { return self };
        let changed = match Arc::ptr_eq(&self.running, &log.running) {
            true => change(contents),
            false => Err(Error::Invalid(format!("the log {:?} is of another store", log.name()))),
        };
        if let Err(error) = changed {
            self.contents = Err(error);
        }
        self
    }

    /// Appends everything or nothing. Once that is synced, returns the offsets for each call of [`Batch::append`], in order.
    ///
    /// # Errors
    /// [`Error::Conflict`] if a condition does not hold; [`Error::Invalid`] for a log of another store, more than 1,024 logs or more
    /// than 4,096 conditions; otherwise as [`Log::append`].
    pub fn commit(self) -> Result<Vec<Range<u64>>> {
        self.commit_async().wait()
    }

    /// As [`Batch::commit`], without blocking. See [`Log::append_async`].
    pub fn commit_async(self) -> Commit {
        let appends = &self.running.shared.appends;
        match self.contents {
            Ok(contents) => {
                let place = |(id, records): &(PartitionId, Range<u64>)| {
                    (contents.position(*id).expect("each call has added its log"), records.clone())
                };
                let calls = contents.calls.iter().map(place).collect();
                Commit { outcome: appends.push(contents.write), calls }
            }
            Err(error) => Commit { outcome: appends.ready(Err(error)), calls: SmallVec::new() },
        }
    }
}

/// The future of [`Batch::commit_async`]: the offsets for each call of [`Batch::append`], once they are synced.
///
/// As with an [`Append`], dropping it does not cancel the append.
#[derive(Debug)]
#[must_use = "only its result tells whether the records were stored"]
pub struct Commit {
    outcome: Outcome,
    /// For each call, the position of its log in the outcome, and the numbers of its records.
    calls: SmallVec<[(usize, Range<u64>); 1]>,
}

impl Commit {
    /// Blocks until it is complete.
    ///
    /// # Errors
    /// As [`Batch::commit`].
    pub fn wait(self) -> Result<Vec<Range<u64>>> {
        block_on(self, None).unwrap_or(Err(Error::Closed))
    }

    fn poll_offsets(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<impl Iterator<Item = Range<u64>>>> {
        let calls = self.calls.iter();
        Pin::new(&mut self.outcome).poll(context).map_ok(|starts| {
            calls.map(move |(at, records)| starts[*at] + records.start..starts[*at] + records.end)
        })
    }
}

impl Future for Commit {
    type Output = Result<Vec<Range<u64>>>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.get_mut().poll_offsets(context).map_ok(Iterator::collect)
    }
}

/// The future of [`Log::append_async`] and [`Log::append_if_async`]: the offsets of the records, once they are synced.
///
/// The append proceeds whether or not this is polled, and dropping it does not cancel it. If it then fails, the next
/// [`Store::flush`](super::Store::flush) or [`Store::close`](super::Store::close) reports that.
#[derive(Debug)]
#[must_use = "only its result tells whether the records were stored"]
pub struct Append(pub(super) Commit);

impl Append {
    /// Blocks until it is complete.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn wait(self) -> Result<Range<u64>> {
        block_on(self, None).unwrap_or(Err(Error::Closed))
    }
}

impl Future for Append {
    type Output = Result<Range<u64>>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let offsets = self.get_mut().0.poll_offsets(context);
        offsets.map_ok(|mut offsets| offsets.next().expect("it has one call of `append`"))
    }
}

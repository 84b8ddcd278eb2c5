//! Iterates over a range of a log's records, from either end.
//!
//! Invariant: a pass over the records ends at the synced end that the log had when the pass began, unless its
//! thread has waited for a later record.

mod backward;
pub(super) mod forward;

use std::ops::{Bound, Range};

use self::backward::Backward;
use self::forward::{Fetched, Forward};
use super::error::{Error, Result};
use super::log::Log;
use super::record::Record;

/// The iterator of [`Log::read`] and [`Log::range`]. Use [`Iterator::rev`] to read the newest records first.
///
/// It returns `None` at the end that the log had at the first call, so a loop may append to the log that it reads. That of
/// [`Log::read`] then goes on if it is called again, up to the end at that time, unless it was read backwards. It also
/// goes on to a record for which the thread has just waited with [`Log::wait`].
///
/// After an error it only returns `None`, so a loop that follows the log must end or start a new one. It holds about 1 MiB for each
/// direction, or one append if that is larger.
///
/// ```
/// # use std::time::Duration;
/// # let dir = tempfile::tempdir()?;
/// # let log = jangbu_engine::embedded::Store::open(&dir)?.log("events")?;
/// # log.append("first")?;
/// // Follows the log until it has been quiet for 10 ms.
/// let mut records = log.read(log.start());
/// while log.wait(records.position(), Duration::from_millis(10))? {
///     for record in &mut records {
///         println!("{:?}", record?.value());
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[must_use = "it reads nothing unless it is iterated"]
pub struct Records {
    log: Log,
    front: Forward,
    back: Backward,
    /// Where the current pass ends, once it has begun.
    end: Option<u64>,
    /// What bounds every pass. Without one, a pass that has ended is followed by another.
    bound: Option<u64>,
    /// Whether it still begins wherever the log starts.
    is_from_start: bool,
    has_failed: bool,
}

impl Records {
    pub(super) fn new(log: Log, position: u64) -> Self {
        let (front, back) = (Forward::new(position), Backward::default());
        Self { log, front, back, end: None, bound: None, is_from_start: false, has_failed: false }
    }

    pub(super) fn within(log: Log, start: Bound<u64>, end: Bound<u64>) -> Self {
        let position = match start {
            Bound::Included(offset) => offset,
            Bound::Excluded(offset) => offset.saturating_add(1),
            Bound::Unbounded => log.start(),
        };
        let bound = match end {
            Bound::Included(offset) => offset.saturating_add(1),
            Bound::Excluded(offset) => offset,
            Bound::Unbounded => u64::MAX,
        };
        let is_from_start = start == Bound::Unbounded;
        Self { bound: Some(bound), is_from_start, ..Self::new(log, position) }
    }

    /// The offset from which it continues forwards. Keep it, with the [id](Log::id) of the log, to resume later.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.front.position
    }

    /// The offsets that the current pass has yet to cover, unless there are none.
    fn remaining(&mut self) -> Result<Option<Range<u64>>> {
        let (log, position) = (&self.log.open, self.front.position);
        let end =
            *self.end.get_or_insert_with(|| log.tail.end().min(self.bound.unwrap_or(u64::MAX)));
        if position < end {
            return Ok(Some(position..end));
        }
        if self.bound.is_none() && position < log.tail.awaited() {
            return Ok(Some(position..*self.end.insert(log.tail.end())));
        }
        log.check_live()?;
        if position > log.tail.end() { Err(log.out_of_range(position)) } else { Ok(None) }
    }

    fn first(&mut self) -> Result<Option<Record>> {
        while let Some(Range { start, end }) = self.remaining()? {
            if let Some(record) = self.front.next(end)? {
                self.is_from_start = false;
                return Ok(Some(record));
            }
            if self.front.position > start {
                continue;
            }
            match Fetched::read(&self.log.open, start, self.front.read_bytes) {
                Err(Error::OutOfRange { start, .. }) if self.is_from_start => {
                    self.front.position = start;
                }
                fetched => self.front.fill(fetched?, end),
            }
        }
        self.end = self.bound.and(self.end);
        Ok(None)
    }

    fn last_remaining(&mut self) -> Result<Option<Record>> {
        self.bound.get_or_insert(u64::MAX);
        let Some(offsets) = self.remaining()? else { return Ok(None) };
        let record = match self.back.next(&self.log.open, offsets.clone()) {
            Err(Error::OutOfRange { .. }) if self.is_from_start => None,
            record => record?,
        };
        self.end = Some(record.as_ref().map_or(offsets.start, Record::offset));
        Ok(record)
    }

    fn take_with(
        &mut self,
        take: fn(&mut Self) -> Result<Option<Record>>,
    ) -> Option<Result<Record>> {
        if self.has_failed {
            return None;
        }
        take(self).inspect_err(|_| self.has_failed = true).transpose()
    }
}

impl Iterator for Records {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Result<Record>> {
        self.take_with(Self::first)
    }
}

impl DoubleEndedIterator for Records {
    fn next_back(&mut self) -> Option<Result<Record>> {
        self.take_with(Self::last_remaining)
    }
}

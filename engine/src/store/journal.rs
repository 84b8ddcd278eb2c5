//! The journal: every write batch is synced here before RocksDB gets it, and RocksDB writes no WAL of its own.
//!
//! It is a chain of *segments* in RocksDB's WAL format, numbered above RocksDB's own WAL. So any opening of the store replays it,
//! also a read-only one, a repair, or that of an earlier release. Replay starts at the last checkpoint in every column family, and
//! batches hold only puts and deletes, so all families reach the same point however far each had been flushed.
//!
//! Invariants:
//! - A batch has the sequence numbers that RocksDB gives it.
//! - A segment is released only after a durable [marker] states that it is not needed, and oldest first.
//! - A spare holds filler or records of a lower segment number, which readers take for the end of the segment.
//!
//! Not here: handing batches to RocksDB (`db/commit.rs`), flushing for a checkpoint (`write/checkpoint.rs`).

pub(crate) mod marker;
mod segment;

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use jangbu_panics::sync::Mutex;

use self::segment::{Segment, Tail};
use crate::options::Options;
use crate::store::db::log_file::wal_path;
use crate::store::write_batch::{HEADER_BYTES, header};

/// The extension of a segment file that waits for its reuse.
pub(crate) const SPARE: &str = "spare";
/// A store gets spares once it has been synced this often without any.
const BUSY_SYNCS: u64 = 256;
/// After a write that a caller has waited for, this many syncs write through the page cache, so that the next one waits for no disk.
const BUFFERED_SYNCS: u32 = 1000;
/// Closed segments that wait for their sync. Each holds a descriptor, so the active one grows meanwhile.
const UNSYNCED_MAX: usize = 2;

#[derive(Debug)]
pub(crate) struct Journal {
    store: PathBuf,
    directory: File,
    is_direct: bool,
    segment_bytes: u64,
    /// A checkpoint is due at this size.
    checkpoint_bytes: u64,
    /// Held for a whole sync.
    syncing: Mutex<()>,
    /// [`State::next`] as of the last sync.
    durable_next: AtomicU64,
    /// [`State::needed`] as of the last sync.
    durable_needed: AtomicU64,
    state: Mutex<State>,
    /// The size of the files, for readers that must not wait for a write.
    known_bytes: AtomicU64,
    /// See [`Journal::has_prefilled_space`].
    has_prefilled_space: AtomicBool,
}

#[derive(Debug)]
struct State {
    tail: Tail,
    /// The sequence number of the next batch.
    next: u64,
    /// The first sequence number that replay needs.
    needed: u64,
    /// The numbers and file sizes of the segments before the active one.
    closed: VecDeque<(u64, u64)>,
    unsynced: Vec<Arc<Segment>>,
    /// Paths and sizes.
    spares: Vec<(PathBuf, u64)>,
    syncs: u64,
    buffered_syncs_left: u32,
}

/// The start of a segment. What precedes it can be released once it is flushed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Boundary {
    number: u64,
    sequence: u64,
}

impl Boundary {
    pub(crate) fn number(self) -> u64 {
        self.number
    }

    /// The last sequence number before it.
    pub(crate) fn last(self) -> u64 {
        self.sequence - 1
    }
}

impl Journal {
    /// Starts with the segment `number` and the sequence number `next`; durable on return. RocksDB must have flushed all before.
    pub(crate) fn start(
        store: &Path,
        (number, next): (u64, u64),
        is_direct: bool,
        options: &Options,
    ) -> io::Result<Self> {
        // After a power failure, one may hold records with a number that is used again.
        for file in fs::read_dir(store)? {
            let path = file?.path();
            if path.extension().is_some_and(|extension| extension == SPARE) {
                fs::remove_file(path)?;
            }
        }
        let mut tail = Tail::new(Segment::create(store, number, is_direct)?)?;
        tail.append([&marker::encode(next, next)])?;
        let state = State {
            tail,
            next,
            needed: next,
            closed: VecDeque::new(),
            unsynced: Vec::new(),
            spares: Vec::new(),
            syncs: 0,
            buffered_syncs_left: 0,
        };
        let journal = Self {
            store: store.to_owned(),
            directory: File::open(store)?,
            is_direct,
            segment_bytes: options.memtable_bytes as u64 / 4,
            checkpoint_bytes: options.memtables_bytes_max as u64,
            syncing: Mutex::new(()),
            durable_next: AtomicU64::new(0),
            durable_needed: AtomicU64::new(0),
            state: Mutex::new(state),
            known_bytes: AtomicU64::new(0),
            has_prefilled_space: AtomicBool::new(false),
        };
        journal.sync()?;
        journal.sync_directory()?;
        Ok(journal)
    }

    /// Adds a write batch of `count` encoded operations, perhaps only to the buffer. Returns its last sequence number.
    pub(crate) fn append(&self, [first, second]: [&[u8]; 2], count: usize) -> io::Result<u64> {
        assert!(count > 0, "a batch takes at least one sequence number");
        let mut state = self.state.lock();
        let (end, prefilled) = (state.tail.end(), state.tail.segment.prefilled_bytes);
        let is_full = end + (HEADER_BYTES + first.len() + second.len()) as u64 > prefilled
            && (end >= self.segment_bytes || !state.spares.is_empty());
        if is_full && state.unsynced.len() < UNSYNCED_MAX {
            match self.next_segment(&mut state) {
                Ok(segment) => state.roll(segment)?,
                Err(error) => tracing::debug!(%error, "failed to start a journal segment"),
            }
        }
        let header = header(state.next, count);
        state.tail.append([&header, first, second])?;
        state.next += count as u64;
        Ok(state.next - 1)
    }

    /// The last sequence number that was appended.
    pub(crate) fn last(&self) -> u64 {
        self.state.lock().next - 1
    }

    /// Writes the buffer to the page cache, where it survives the process. `is_awaited` says that a caller waits for just that.
    pub(crate) fn write(&self, is_awaited: bool) -> io::Result<()> {
        let mut state = self.state.lock();
        if is_awaited {
            state.buffered_syncs_left = BUFFERED_SYNCS;
        }
        state.tail.is_buffered = true;
        let written = state.tail.write();
        state.tail.is_buffered = state.buffered_syncs_left > 0;
        written
    }

    /// Makes everything that was appended durable, and returns its last sequence number.
    pub(crate) fn sync(&self) -> io::Result<u64> {
        let _syncing = self.syncing.lock();
        let mut state = self.state.lock();
        state.tail.write()?;
        self.known_bytes.store(state.bytes(), Ordering::Relaxed);
        let has_space = state.tail.end() < state.tail.segment.prefilled_bytes / 2;
        self.has_prefilled_space.store(has_space || !state.spares.is_empty(), Ordering::Relaxed);
        state.syncs += 1;
        state.buffered_syncs_left = state.buffered_syncs_left.saturating_sub(1);
        state.tail.is_buffered = state.buffered_syncs_left > 0;
        let (closed, active) = (state.unsynced.clone(), Arc::clone(&state.tail.segment));
        let last = state.next - 1;
        let needed = state.needed;
        drop(state);
        closed.iter().chain([&active]).try_for_each(|segment| segment.sync())?;
        if !closed.is_empty() {
            self.sync_directory()?;
            self.state.lock().unsynced.drain(..closed.len());
        }
        self.durable_next.store(last + 1, Ordering::Release);
        self.durable_needed.store(needed, Ordering::Release);
        Ok(last)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.directory.sync_all()?;
        fail::fail_point!("engine-journal-synced-directory");
        Ok(())
    }

    fn next_segment(&self, state: &mut State) -> io::Result<Segment> {
        let number = state.tail.segment.number + 1;
        let segment = match state.spares.last() {
            Some((spare, bytes)) => Segment::reuse((spare, *bytes), number, self.is_direct)?,
            None => Segment::create(&self.store, number, self.is_direct)?,
        };
        state.spares.pop();
        Ok(segment)
    }

    /// Starts a new segment. The inner error means that none could be opened, and nothing has changed.
    pub(crate) fn roll(&self) -> io::Result<io::Result<Boundary>> {
        let mut state = self.state.lock();
        let segment = match self.next_segment(&mut state) {
            Ok(segment) => segment,
            Err(error) => return Ok(Err(error)),
        };
        let boundary = Boundary { number: segment.number, sequence: state.next };
        state.roll(segment).map(|()| Ok(boundary))
    }

    /// Appends the statement that all before `boundary` is flushed. [`Journal::release`] may follow the next sync.
    pub(crate) fn mark_flushed(&self, boundary: Boundary) -> io::Result<()> {
        let mut state = self.state.lock();
        assert!(boundary.sequence >= state.needed, "the checkpoint never moves back");
        assert!(
            boundary.sequence <= self.durable_next.load(Ordering::Acquire),
            "a checkpoint covers only durable batches"
        );
        state.needed = boundary.sequence;
        state.append_marker()
    }

    /// Gives up the segments before `boundary`. With `keeps_spares`, they are reused within the journal's bound.
    pub(crate) fn release(&self, boundary: Boundary, keeps_spares: bool) -> io::Result<()> {
        assert!(
            boundary.sequence <= self.durable_needed.load(Ordering::Acquire),
            "a segment is released only behind a durable checkpoint"
        );
        assert!(
            self.state.lock().unsynced.first().is_none_or(|it| it.number >= boundary.number),
            "a segment is released only after its sync"
        );
        loop {
            let oldest = self.state.lock().closed.front().copied();
            let Some((number, bytes)) = oldest.filter(|it| it.0 < boundary.number) else {
                return Ok(());
            };
            let path = wal_path(&self.store, number);
            let total = self.state.lock().bytes();
            let spare = (keeps_spares
                && (self.segment_bytes / 2..=2 * self.segment_bytes).contains(&bytes)
                && total <= 2 * self.checkpoint_bytes)
                .then(|| path.with_extension(SPARE));
            match &spare {
                Some(spare) => fs::rename(&path, spare)?,
                None => fs::remove_file(&path)?,
            }
            // If only an earlier one came back after a power failure, its replay would bring old rows back.
            self.sync_directory()?;
            let mut state = self.state.lock();
            let released = state.closed.pop_front();
            assert_eq!(released, oldest, "segments are released one at a time, oldest first");
            state.spares.extend(spare.map(|spare| (spare, bytes)));
        }
    }

    /// Whether there is a spare, or the active segment was one.
    pub(crate) fn is_prefilled(&self) -> bool {
        let state = self.state.lock();
        !state.spares.is_empty() || state.tail.segment.prefilled_bytes > 0
    }

    /// Whether there was a spare, or half of the active one, at the last sync.
    pub(crate) fn has_prefilled_space(&self) -> bool {
        self.has_prefilled_space.load(Ordering::Relaxed)
    }

    /// Deletes the spares, which may hold old records. The next one is prefilled once the store is busy again.
    pub(crate) fn remove_spares(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.syncs = 0;
        let spares = std::mem::take(&mut state.spares);
        drop(state);
        spares.into_iter().try_for_each(|(path, _)| fs::remove_file(path))
    }

    /// Whether the active segment will soon need a spare, and there is none.
    pub(crate) fn needs_spare(&self) -> bool {
        let state = self.state.lock();
        state.syncs >= BUSY_SYNCS
            && state.spares.is_empty()
            && state.tail.end() >= state.tail.segment.prefilled_bytes / 2
    }

    /// Prefills a spare, because a sync that extends a file also commits file system metadata.
    pub(crate) fn add_spare(&self) -> io::Result<()> {
        let path = wal_path(&self.store, self.state.lock().tail.segment.number);
        let path = path.with_extension(format!("new.{SPARE}"));
        let filled = segment::prefill(&path, self.segment_bytes, self.is_direct);
        let mut state = self.state.lock();
        match filled {
            Ok(bytes) => state.spares.push((path, bytes)),
            Err(_) => {
                // Not again at once: the disk may be full.
                state.syncs = 0;
                drop(state);
                let _ = fs::remove_file(&path);
            }
        }
        filled.map(drop)
    }

    /// The first sequence number that replay needs.
    pub(crate) fn needed(&self) -> u64 {
        self.state.lock().needed
    }

    /// The bytes that a start would read, about.
    pub(crate) fn live_bytes(&self) -> u64 {
        let state = self.state.lock();
        state.closed.iter().map(|(_, bytes)| bytes).sum::<u64>() + state.tail.end()
    }

    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.live_bytes() >= self.checkpoint_bytes
    }

    /// The size of all its files. During a write, which may hang, it is the last known size.
    pub(crate) fn bytes(&self) -> u64 {
        if let Some(state) = self.state.try_lock() {
            self.known_bytes.store(state.bytes(), Ordering::Relaxed);
        }
        self.known_bytes.load(Ordering::Relaxed)
    }

    /// Frees all space that holds no record. Nothing may be appended afterwards.
    pub(crate) fn trim(&self) -> io::Result<()> {
        self.state.lock().tail.trim()?;
        self.remove_spares()
    }
}

impl State {
    fn bytes(&self) -> u64 {
        let spares = self.spares.iter().map(|(_, bytes)| bytes);
        spares.chain(self.closed.iter().map(|(_, bytes)| bytes)).sum::<u64>()
            + self.tail.file_bytes()
    }

    fn roll(&mut self, segment: Segment) -> io::Result<()> {
        assert_eq!(segment.number, self.tail.segment.number + 1, "segment numbers are consecutive");
        self.tail.write()?;
        let bytes = self.tail.file_bytes();
        let closed = self.tail.switch(segment);
        self.closed.push_back((closed.number, bytes));
        self.unsynced.push(closed);
        self.append_marker()
    }

    fn append_marker(&mut self) -> io::Result<()> {
        self.tail.append([&marker::encode(self.next, self.needed)])
    }
}

#[cfg(test)]
mod tests {
    use super::{Boundary, Journal, Options};

    /// A journal with one unsynced batch before the boundary.
    fn rolled(dir: &tempfile::TempDir) -> (Journal, Boundary) {
        let journal = Journal::start(dir.path(), (1, 1), false, &Options::default()).unwrap();
        journal.append([&[0; 4], &[]], 1).unwrap();
        let boundary = journal.roll().unwrap().unwrap();
        (journal, boundary)
    }

    #[test]
    #[should_panic(expected = "a checkpoint covers only durable batches")]
    fn a_checkpoint_cannot_pass_the_last_sync() {
        let dir = tempfile::tempdir().unwrap();
        let (journal, boundary) = rolled(&dir);
        journal.mark_flushed(boundary).unwrap();
    }

    #[test]
    #[should_panic(expected = "a segment is released only behind a durable checkpoint")]
    fn a_segment_cannot_be_released_before_its_checkpoint_is_synced() {
        let dir = tempfile::tempdir().unwrap();
        let (journal, boundary) = rolled(&dir);
        journal.sync().unwrap();
        journal.mark_flushed(boundary).unwrap();
        journal.release(boundary, true).unwrap();
    }
}

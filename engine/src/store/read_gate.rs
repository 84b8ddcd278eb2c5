//! Reads of the disk make way for syncs: while something is written, only few bytes are read at once.
//!
//! A disk does first what it was asked for first: behind eight reads of a megabyte, a sync of half a millisecond takes ten and more
//! (`engine/DESIGN.md`, "Reads yield to syncs").
//!
//! Invariants:
//! - Nobody waits while nothing is written, nobody who reads alone, and nobody who looks up one entry.
//! - Reads begin in the order in which they came; a long one lets others go before each of its pieces.
//! - Whoever has a place holds the database, and asks neither for it nor for another place.
//!
//! Not here: how many bytes that is on this disk, and how long reads pause if they still slow syncs down (`read_pace.rs`).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use jangbu_panics::sync::{Mutex, MutexGuard};

use crate::metrics::histogram::nanos;
use crate::store::read_pace::Pace;

/// What one read takes before it lets others go.
const PIECE_BYTES: usize = 4 << 20;
/// A read reports its progress, and may pause, after this many bytes.
const REPORT_BYTES: usize = 32 << 10;
/// For so long after a sync the next one is expected.
const EXPECTED: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Line {
    /// Who waits, the next one first.
    waiting: VecDeque<Thread>,
    /// What the disk is asked for by all who read.
    bytes: usize,
    pace: Pace,
    /// When a read last made progress.
    read_at: Option<Instant>,
    paused_until: Option<Instant>,
}

/// Lets reads of the disk begin.
#[derive(Debug)]
pub(crate) struct ReadGate {
    opened: Instant,
    /// When the last sync ended, in nanoseconds since `opened`; 0 before the first one.
    synced_nanos: AtomicU64,
    waited_nanos: AtomicU64,
    line: Mutex<Line>,
}

/// A read under way.
#[derive(Debug)]
pub(crate) struct Place<'a> {
    gate: &'a ReadGate,
    bytes: usize,
    /// What is left of the piece for which it was let in.
    left: usize,
    unreported: usize,
}

impl Default for ReadGate {
    fn default() -> Self {
        Self {
            opened: Instant::now(),
            synced_nanos: AtomicU64::new(0),
            waited_nanos: AtomicU64::new(0),
            line: Mutex::default(),
        }
    }
}

impl ReadGate {
    /// Notes that the sync of a frame has ended. Its duration depends on its size, so it says nothing about reads.
    pub(crate) fn synced(&self) {
        self.expect_sync(Instant::now());
        self.line.lock().pace.relax();
    }

    /// Notes that a sync of the WAL has ended.
    pub(crate) fn wal_synced(&self, Range { start: begun, end: now }: Range<Instant>) {
        self.expect_sync(now);
        let mut line = self.line.lock();
        // Never true on a single thread, so a simulated node does not sleep.
        let is_reading = line.bytes > 0 && line.paused_until < Some(now);
        let overlaps_read = is_reading || line.read_at > Some(begun);
        let is_window_full = is_reading && !line.waiting.is_empty();
        line.pace.synced(now.duration_since(begun), overlaps_read, is_window_full);
    }

    /// Counts bytes that were read, and sleeps while reads are paused.
    fn report(&self, bytes: usize) {
        if !self.is_written() {
            return;
        }
        let (mut line, now) = (self.line.lock(), Instant::now());
        let until = (now + line.pace.read(bytes)).max(line.paused_until.unwrap_or(now));
        (line.read_at, line.paused_until) = (Some(now), Some(until));
        drop(line);
        if until > now {
            thread::sleep(until - now);
            self.waited_nanos.fetch_add(nanos(until - now), Ordering::Relaxed);
        }
    }

    fn expect_sync(&self, now: Instant) {
        self.synced_nanos.store(nanos(now - self.opened).max(1), Ordering::Relaxed);
    }

    /// Waits until a read may begin that has the disk read `bytes` at a time; 0 is a look-up of one entry.
    pub(crate) fn enter(&self, bytes: usize) -> Place<'_> {
        self.wait(bytes);
        Place { gate: self, bytes, left: PIECE_BYTES, unreported: 0 }
    }

    /// How long reads have waited here, all together.
    pub(crate) fn waited_nanos(&self) -> u64 {
        self.waited_nanos.load(Ordering::Relaxed)
    }

    fn wait(&self, bytes: usize) {
        if bytes == 0 {
            return;
        }
        let mut line = self.line.lock();
        if !line.waiting.is_empty() || !self.has_capacity(&line) {
            let (since, this) = (Instant::now(), thread::current());
            line.waiting.push_back(this.clone());
            let is_next = |line: &Line| line.waiting.front().is_some_and(|t| t.id() == this.id());
            while !is_next(&line) || !self.has_capacity(&line) {
                MutexGuard::unlocked(&mut line, thread::park);
            }
            line.waiting.pop_front();
            self.waited_nanos.fetch_add(nanos(since.elapsed()), Ordering::Relaxed);
        }
        line.bytes += bytes;
        self.wake_next(&line);
    }

    fn leave(&self, bytes: usize) {
        let mut line = self.line.lock();
        line.bytes -= bytes;
        self.wake_next(&line);
    }

    fn has_capacity(&self, line: &Line) -> bool {
        line.bytes < line.pace.window_bytes() || !self.is_written()
    }

    fn wake_next(&self, line: &Line) {
        if let Some(next) = line.waiting.front()
            && self.has_capacity(line)
        {
            next.unpark();
        }
    }

    /// Whether a sync is expected.
    pub(crate) fn is_written(&self) -> bool {
        is_written(self.synced_nanos.load(Ordering::Relaxed), nanos(self.opened.elapsed()))
    }
}

impl Place<'_> {
    /// Counts what was read; at the end of a piece, those who wait go first.
    pub(crate) fn read(&mut self, bytes: usize) {
        self.unreported += bytes;
        if self.bytes > 0 && self.unreported >= REPORT_BYTES {
            self.gate.report(std::mem::take(&mut self.unreported));
        }
        if bytes < self.left {
            self.left -= bytes;
            return;
        }
        self.gate.leave(self.bytes);
        self.gate.wait(self.bytes);
        self.left = PIECE_BYTES;
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.gate.leave(self.bytes);
    }
}

/// Whether the next sync is expected `now`, after one at `synced`.
fn is_written(synced: u64, now: u64) -> bool {
    synced > 0 && now.saturating_sub(synced) < nanos(EXPECTED)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const LARGE: usize = crate::store::read_pace::WINDOW_BYTES_MIN;

    /// A gate of a log that is always written to.
    fn written() -> ReadGate {
        let gate = ReadGate::default();
        gate.synced_nanos.store(u64::MAX, Ordering::Relaxed);
        gate
    }

    fn until_somebody_waits(gate: &ReadGate) {
        while gate.line.lock().waiting.is_empty() {
            thread::yield_now();
        }
    }

    #[test]
    fn nobody_waits_while_nothing_is_written() {
        let gate = ReadGate::default();
        let mut places: Vec<_> = (0..9).map(|_| gate.enter(LARGE)).collect();
        places[0].read(PIECE_BYTES);
        assert_eq!(gate.line.lock().bytes, 9 * LARGE);
        drop(places);
        assert_eq!((gate.line.lock().bytes, gate.waited_nanos()), (0, 0));
    }

    #[test]
    fn beside_writes_a_large_read_waits_for_the_others_and_small_ones_go_together() {
        let gate = written();
        let small: Vec<_> = (0..8).map(|_| gate.enter(LARGE / 8)).collect();
        let (begun, begins) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(|| {
                let _place = gate.enter(LARGE);
                begun.send(gate.line.lock().bytes).unwrap();
            });
            until_somebody_waits(&gate);
            assert!(begins.try_recv().is_err(), "it has not waited");
            drop(small);
            assert_eq!(begins.recv().unwrap(), LARGE);
        });
        assert_eq!(gate.line.lock().bytes, 0);
        assert!(gate.waited_nanos() > 0);
    }

    #[test]
    fn a_look_up_waits_for_nobody() {
        let gate = written();
        let _large = gate.enter(LARGE);
        let mut look_up = gate.enter(0);
        look_up.read(PIECE_BYTES);
        assert_eq!((gate.line.lock().bytes, gate.waited_nanos()), (LARGE, 0));
    }

    #[test]
    fn a_long_read_lets_others_go_between_its_pieces() {
        let gate = written();
        let (said, heard) = mpsc::channel();
        thread::scope(|scope| {
            let mut long = gate.enter(LARGE);
            scope.spawn(|| {
                let _place = gate.enter(LARGE);
                said.send("another").unwrap();
            });
            until_somebody_waits(&gate);
            long.read(PIECE_BYTES - 1);
            assert!(heard.try_recv().is_err(), "its piece has not ended");
            long.read(1);
            assert_eq!(heard.try_recv(), Ok("another"));
        });
    }

    #[test]
    fn the_next_sync_is_expected_for_a_while() {
        assert!(!is_written(0, 7), "there was none");
        assert!(is_written(7, 7 + nanos(EXPECTED) - 1));
        assert!(!is_written(7, 7 + nanos(EXPECTED)));
    }
}

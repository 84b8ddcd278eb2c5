//! How many bulk reads are in flight, and how long they pause, so that syncs stay fast: a feedback controller without clock or I/O.
//!
//! A disk that serves reads and syncs in parallel never causes a pause, and gets the widest window.
//!
//! Not here: waiting (`read_gate.rs`).

use std::time::Duration;

/// The bounds of the bytes in flight, and what a fast sync adds.
pub(super) const WINDOW_BYTES_MIN: usize = 512 << 10;
const WINDOW_BYTES_MAX: usize = 16 << 20;
const WINDOW_STEP_BYTES: usize = 32 << 10;
/// Reads pause after this many bytes.
const BURST_BYTES: usize = 512 << 10;
/// The longest pause for one burst, which leaves reads about 200 MB/s.
const PAUSE_MAX: Duration = Duration::from_millis(2);
/// One large batch counts as at most this many bursts.
const BURSTS_MAX: u32 = 8;
/// A fast sync shortens the pause by one step and a slow one adds several, so it settles where one sync in five is slow.
const STEP: Duration = Duration::from_micros(25);
const SLOW_STEPS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// An estimate of the median duration of syncs that no read has overlapped.
    undisturbed: Option<Duration>,
    pause: Duration,
    burst_bytes: usize,
    /// What the window has beyond its minimum.
    extra_bytes: usize,
}

impl Pace {
    /// The next read may begin when fewer bytes than this are in flight.
    pub(super) fn window_bytes(&self) -> usize {
        WINDOW_BYTES_MIN + self.extra_bytes
    }

    /// Notes a sync of the journal. It is slow if it overlaps a read and takes twice the usual time.
    /// `is_window_full` says that reads are waiting, so only then does a fast sync show that the disk can take more.
    pub(super) fn synced(&mut self, took: Duration, overlaps_read: bool, is_window_full: bool) {
        if !overlaps_read {
            let usual = self.undisturbed.unwrap_or(took);
            let step = usual / 32 + Duration::from_micros(1);
            self.undisturbed = Some(took.clamp(usual.saturating_sub(step), usual + step));
        }
        if overlaps_read && self.undisturbed.is_none_or(|usual| took > 2 * usual) {
            self.pause = PAUSE_MAX.min(self.pause + SLOW_STEPS * STEP);
            self.extra_bytes /= 4;
        } else if is_window_full && self.pause.is_zero() {
            self.extra_bytes =
                (self.extra_bytes + WINDOW_STEP_BYTES).min(WINDOW_BYTES_MAX - WINDOW_BYTES_MIN);
        } else {
            self.relax();
        }
    }

    /// Shortens the pause.
    pub(super) fn relax(&mut self) {
        self.pause = self.pause.saturating_sub(STEP);
    }

    /// Counts bytes that were read, and returns the pause that they have earned. It decays, so rare syncs cost reads little.
    pub(super) fn read(&mut self, bytes: usize) -> Duration {
        self.burst_bytes += bytes;
        let bursts =
            u32::try_from(self.burst_bytes / BURST_BYTES).unwrap_or(u32::MAX).min(BURSTS_MAX);
        self.burst_bytes %= BURST_BYTES;
        self.pause = self.pause.saturating_sub(STEP / 8 * bursts);
        self.pause * bursts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_pause_only_while_they_slow_syncs_down() {
        let mut pace = Pace::default();
        let mut pause_after = |micros, overlaps_read| {
            (0..200).for_each(|_| pace.synced(Duration::from_micros(micros), overlaps_read, false));
            assert_eq!(pace.read(BURST_BYTES - 1), Duration::ZERO);
            pace.read(1)
        };
        assert_eq!(pause_after(300, false), Duration::ZERO);
        assert_eq!(pause_after(500, true), Duration::ZERO);
        assert!((PAUSE_MAX / 2..=PAUSE_MAX).contains(&pause_after(2000, true)));
        assert_eq!(pause_after(2000, false), Duration::ZERO);
        assert_eq!(pause_after(2000, true), Duration::ZERO, "the disk is as slow without reads");
    }

    #[test]
    fn the_window_grows_only_while_it_is_full_and_syncs_stay_fast() {
        let mut pace = Pace::default();
        let mut window_after = |micros: &[u64], overlaps_read, is_full| {
            for micros in micros.iter().cycle().take(1000) {
                pace.synced(Duration::from_micros(*micros), overlaps_read, is_full);
            }
            pace.window_bytes()
        };
        assert_eq!(window_after(&[300], false, false), WINDOW_BYTES_MIN);
        assert_eq!(window_after(&[400], true, false), WINDOW_BYTES_MIN);
        assert_eq!(window_after(&[400], true, true), WINDOW_BYTES_MAX);
        assert_eq!(window_after(&[400, 400, 400, 400, 2000], true, true), WINDOW_BYTES_MIN);
    }
}

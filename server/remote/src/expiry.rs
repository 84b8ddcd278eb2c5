//! Which points are kept, and when a change of that takes effect. No clock and no I/O.
//!
//! Invariant: points expire by a clock that runs with monotonic time, and by the window in force. A step of the wall clock and
//! a shorter window are announced first, and take effect after a delay. A longer window takes effect at once.

use crate::findings;
use crate::points::PointId;
use crate::proto::expiry::Announced;
use crate::proto::findings::Span;
use crate::proto::{Expiry, Window};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Younger points are never thinned.
const DENSE_MS: u64 = 7 * DAY_MS;
const PASSES_PER_WINDOW: u64 = 8;
/// Clocks that differ by less count as the same.
const SLACK_MS_MIN: u64 = 1000;
/// The newest points, which no clock and no window deletes.
pub const ALWAYS_KEPT: usize = 3;

/// The time between two passes of the collector and of verification.
pub fn period_ms(window: Window) -> u64 {
    (window.retention_ms / PASSES_PER_WINDOW).min(HOUR_MS)
}

/// The window that keeps the points of both.
pub fn union(one: Window, other: Window) -> Window {
    let is_thinned = one.hourly_ms > 0 && other.hourly_ms > 0;
    Window {
        retention_ms: one.retention_ms.max(other.retention_ms),
        hourly_ms: if is_thinned { one.hourly_ms.max(other.hourly_ms) } else { 0 },
    }
}

/// The state of a backup that has none yet. If its oldest point is overdue, an earlier window was longer.
pub fn initial(wanted: Window, now_ms: i64, oldest_ms: Option<i64>, interval_ms: u64) -> Expiry {
    let age_ms = oldest_ms.and_then(|ms| u64::try_from(now_ms.saturating_sub(ms)).ok());
    let due_ms = wanted.retention_ms + 2 * (period_ms(wanted) + interval_ms);
    let retention_ms = age_ms.filter(|ms| *ms > due_ms).unwrap_or(wanted.retention_ms);
    let hourly_ms = if age_ms > Some(DENSE_MS) { 0 } else { wanted.hourly_ms };
    Expiry { clock_ms: now_ms, window: Some(Window { retention_ms, hourly_ms }), announced: None }
}

/// How long an announced change waits, in the running time of controllers.
pub fn delay_ms(expiry: &Expiry) -> u64 {
    expiry.window.unwrap_or_default().retention_ms.min(DAY_MS)
}

/// Lets `elapsed_ms` pass. Up to `unknown_ms` more may have passed.
pub fn advance(expiry: &mut Expiry, wanted: Window, now_ms: i64, elapsed_ms: u64, unknown_ms: u64) {
    let window = union(expiry.window.unwrap_or(wanted), wanted);
    expiry.window = Some(window);
    expiry.clock_ms = expiry.clock_ms.saturating_add_unsigned(elapsed_ms);
    let mut step_ms = now_ms.saturating_sub(expiry.clock_ms);
    let unknown_ms = if step_ms > 0 && expiry.announced.is_none() { unknown_ms } else { 0 };
    if step_ms.unsigned_abs() <= period_ms(window).max(SLACK_MS_MIN) + unknown_ms {
        (expiry.clock_ms, step_ms) = (now_ms, 0);
    }
    let is_change = |change: &Announced| change.step_ms != 0 || change.window != Some(window);
    // A window that is shorter still waits anew. A further step waits for the next announcement, so drift delays nothing.
    let covers = |earlier: &Announced| union(earlier.window.unwrap_or(window), wanted) == wanted;
    let earlier = expiry.announced.filter(covers).map(|earlier| Announced {
        window: Some(wanted),
        step_ms: earlier.step_ms.clamp(step_ms.min(0), step_ms.max(0)),
        waited_ms: earlier.waited_ms.saturating_add(elapsed_ms),
    });
    let new = Announced { window: Some(wanted), step_ms, waited_ms: 0 };
    expiry.announced = earlier.filter(is_change).or(Some(new).filter(is_change));
    if expiry.announced.is_some_and(|change| change.waited_ms >= delay_ms(expiry)) {
        *expiry = after_delay(expiry);
    }
}

/// The state once the announced change has taken effect.
pub fn after_delay(expiry: &Expiry) -> Expiry {
    let Some(Announced { window, step_ms, .. }) = expiry.announced else { return *expiry };
    Expiry { clock_ms: expiry.clock_ms.saturating_add(step_ms), window, announced: None }
}

/// What the collector must keep.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    pub now_ms: i64,
    pub window: Window,
    /// The oldest manifest that a topic restore reads.
    pub pinned: Option<u64>,
    /// So many of the newest points.
    pub kept: usize,
    /// These points do not stand for their hour or day, and the newest other one is kept.
    pub unrestorable: Vec<Span>,
}

/// What goes of the listed points.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The position of the oldest point to keep; `None` while no point is older than the window.
    pub horizon: Option<usize>,
    /// The positions of runs of later points that are thinned out. A kept point is on either side of each.
    pub thinned: Vec<std::ops::Range<usize>>,
}

impl Selection {
    pub fn count(&self) -> usize {
        self.horizon.unwrap_or(0) + self.thinned.iter().map(ExactSizeIterator::len).sum::<usize>()
    }
}

impl Policy {
    /// `current` is the collector's version of the catalog.
    pub fn select(&self, points: &[PointId], current: u64) -> Selection {
        let last = self.pinned.unwrap_or(current).min(current);
        let is_whole = |id: &u64| *id <= last && !findings::is_marked(&self.unrestorable, *id);
        let last = points.iter().map(|point| point.manifest).rfind(is_whole).unwrap_or(last);
        let known = points.partition_point(|point| point.manifest <= last);
        let known = known.min(points.len().saturating_sub(self.kept.saturating_sub(1)));
        let mut selection = Selection::default();
        let (mut latest_ms, mut previous_ms) = (i64::MIN, None);
        for (at, point) in points[..known].iter().enumerate() {
            // A point from a wrong clock decides nothing, and stays until a later one is the horizon.
            let Ok(age_ms) = u64::try_from(self.now_ms.saturating_sub(point.time_ms)) else {
                continue;
            };
            if point.time_ms < latest_ms {
                continue;
            }
            latest_ms = point.time_ms;
            if age_ms >= self.window.retention_ms {
                selection.horizon = Some(at);
                previous_ms = None;
            } else if self.window.hourly_ms == 0 || age_ms < DENSE_MS {
                break;
            }
            if findings::is_marked(&self.unrestorable, point.manifest) {
                continue;
            }
            let span_ms = if age_ms >= self.window.hourly_ms { DAY_MS } else { HOUR_MS };
            let slot = |ms: i64| ms.div_euclid(span_ms.cast_signed());
            let is_first =
                previous_ms.replace(point.time_ms).map(slot) != Some(slot(point.time_ms));
            match selection.thinned.last_mut() {
                _ if is_first || at + 1 == known => {}
                Some(run) if run.end == at => run.end += 1,
                _ => selection.thinned.push(at..at + 1),
            }
        }
        selection
    }
}

#[cfg(test)]
mod tests;

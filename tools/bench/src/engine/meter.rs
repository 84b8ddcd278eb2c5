//! Measures one pass: its rates, its latencies, what it costs, and its course over time.
//!
//! Bound: a pass keeps at most [`INTERVALS_MAX`] intervals, which grow with its length.

use std::time::{Duration, Instant};

use super::results::Figure;
use crate::chart::Line;
use crate::latency::Latencies;
use crate::summary::number;
use crate::to_f64;
use crate::usage::Usage;

const INTERVAL_MIN: Duration = Duration::from_millis(10);
const INTERVALS_MAX: usize = 200;
/// Longer than any run.
const WINDOW: Duration = Duration::from_secs(1 << 30);

/// Which figure of the baseline a pass is a share of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bound {
    Writes,
    Reads,
    /// None: it is served from memory, and says nothing about the disk.
    Memory,
    /// None: it seeks, or looks up keys.
    Other,
}

/// What one pass of one round came to.
pub(super) struct Pass {
    /// Its name in `--json` output. Scripts depend on it.
    pub what: &'static str,
    pub bound: Bound,
    pub figures: Vec<(Figure, f64)>,
    pub course: Course,
}

/// Figures by the second at which their interval ends.
#[derive(Default)]
pub(super) struct Course {
    /// MB/s, or operations a second if the pass has no rate in bytes.
    pub rate: Line,
    pub mean_ms: Line,
    pub max_ms: Line,
}

impl Pass {
    pub(super) fn get(&self, figure: Figure) -> Option<f64> {
        self.figures.iter().find(|(known, _)| *known == figure).map(|(_, value)| *value)
    }

    pub(super) fn with(mut self, figure: Figure, value: f64) -> Self {
        self.figures.push((figure, value));
        self
    }

    pub(super) fn headline(&self) -> String {
        let units =
            [(Figure::START_MS, " ms"), (Figure::MB_PER_S, " MB/s"), (Figure::OPS_PER_S, "/s")];
        let first =
            units.into_iter().find_map(|(figure, unit)| Some(number(self.get(figure)?) + unit));
        format!("{} {}", super::passes::label(self.what), first.unwrap_or_default())
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Interval {
    operations: u64,
    bytes: u64,
    total: Duration,
    longest: Duration,
}

impl Interval {
    fn merge(self, other: Self) -> Self {
        Self {
            operations: self.operations + other.operations,
            bytes: self.bytes + other.bytes,
            total: self.total + other.total,
            longest: self.longest.max(other.longest),
        }
    }
}

/// A pass in progress.
pub(super) struct Meter {
    pub began: Instant,
    pub bytes: u64,
    pub operations: u64,
    usage: Usage,
    latencies: Latencies,
    interval: Duration,
    intervals: Vec<Interval>,
}

impl Meter {
    pub(super) fn start() -> anyhow::Result<Self> {
        let (usage, began) = (Usage::of("self")?, Instant::now());
        let latencies = Latencies::within(began, began + WINDOW);
        Ok(Self {
            began,
            bytes: 0,
            operations: 0,
            usage,
            latencies,
            interval: INTERVAL_MIN,
            intervals: Vec::new(),
        })
    }

    /// An operation on so many bytes, which should have started at `due`, is complete.
    pub(super) fn done(&mut self, due: Instant, bytes: usize) {
        self.latencies.done(due);
        let (now, bytes) = (Instant::now(), bytes as u64);
        (self.operations, self.bytes) = (self.operations + 1, self.bytes + bytes);
        let (at, took) = (self.place(now), now.duration_since(due));
        self.intervals[at] =
            self.intervals[at].merge(Interval { operations: 1, bytes, total: took, longest: took });
    }

    /// The interval that holds `now`.
    fn place(&mut self, now: Instant) -> usize {
        loop {
            let at = now.duration_since(self.began).as_nanos() / self.interval.as_nanos();
            if let Some(at) = usize::try_from(at).ok().filter(|at| *at < INTERVALS_MAX) {
                self.intervals.resize(self.intervals.len().max(at + 1), Interval::default());
                return at;
            }
            let pairs = self.intervals.chunks(2);
            self.intervals =
                pairs.filter_map(|pair| pair.iter().copied().reduce(Interval::merge)).collect();
            self.interval *= 2;
        }
    }

    /// Ends a pass that is measured in bytes. With `has_costs`, what the whole process has used is charged to it.
    pub(super) fn throughput(
        self,
        what: &'static str,
        bound: Bound,
        has_costs: bool,
    ) -> anyhow::Result<Pass> {
        let rate =
            (Figure::MB_PER_S, to_f64(self.bytes) / self.began.elapsed().as_secs_f64() / 1e6);
        let figures =
            [vec![rate], self.latencies(), if has_costs { self.costs()? } else { Vec::new() }]
                .concat();
        Ok(Pass {
            what,
            bound,
            figures,
            course: self.course(|interval| to_f64(interval.bytes) / 1e6),
        })
    }

    /// The operations a second, and their latencies.
    fn latencies(&self) -> Vec<(Figure, f64)> {
        let points = [(Figure::P50_MS, 50.0), (Figure::P99_MS, 99.0), (Figure::P99_9_MS, 99.9)];
        let points = points
            .into_iter()
            .filter_map(|(figure, percent)| Some((figure, self.latencies.at(percent)?)));
        let rate =
            (Figure::OPS_PER_S, to_f64(self.operations) / self.began.elapsed().as_secs_f64());
        std::iter::once(rate)
            .chain(points)
            .chain([(Figure::MAX_MS, self.latencies.longest())])
            .collect()
    }

    /// What the whole process has used for each byte of the pass.
    fn costs(&self) -> anyhow::Result<Vec<(Figure, f64)>> {
        let (used, bytes) = (Usage::of("self")?.since(&self.usage), to_f64(self.bytes.max(1)));
        let written = used.written.map(|written| (Figure::WRITTEN_PER_BYTE, written / bytes));
        Ok(std::iter::once((Figure::CPU_S_PER_GB, used.cpu_s / bytes * 1e9))
            .chain(written)
            .collect())
    }

    /// Ends a pass that is measured in operations.
    pub(super) fn operations(self, what: &'static str, bound: Bound) -> Pass {
        let course = self.course(|interval| to_f64(interval.operations));
        Pass { what, bound, figures: self.latencies(), course }
    }

    fn course(&self, amount: fn(&Interval) -> f64) -> Course {
        let (seconds, mut course) = (self.interval.as_secs_f64(), Course::default());
        for (interval, number) in self.intervals.iter().zip(1..) {
            let at = to_f64(number) * seconds;
            // A chart leaves zeros out, and a stall must show.
            course.rate.push((at, (amount(interval) / seconds).max(f64::MIN_POSITIVE)));
            if interval.operations > 0 {
                course
                    .mean_ms
                    .push((at, interval.total.as_secs_f64() * 1e3 / to_f64(interval.operations)));
                course.max_ms.push((at, interval.longest.as_secs_f64() * 1e3));
            }
        }
        course
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_pass_keeps_few_intervals_and_all_its_bytes() {
        let mut meter = Meter::start().unwrap();
        for seconds in [0, 1, 3, 3600] {
            let at = meter.place(meter.began + Duration::from_secs(seconds));
            meter.intervals[at].bytes += 10;
        }
        assert!((INTERVALS_MAX / 2..=INTERVALS_MAX).contains(&meter.intervals.len()));
        assert_eq!((meter.intervals[0].bytes, meter.intervals.last().unwrap().bytes), (30, 10));
    }
}

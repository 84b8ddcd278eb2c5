//! The figures of all rounds of one workload on one disk.

use serde_json::{Map, Value};

use super::baseline::Baseline;
use super::meter::{Bound, Course, Pass};
use crate::summary::number;

/// Something that a pass measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Figure {
    /// Its field in `--json` output. Scripts depend on it.
    pub key: &'static str,
    pub label: &'static str,
    is_count: bool,
}

impl Figure {
    pub(super) const MB_PER_S: Self = Self::new("mb_per_s", "MB/s");
    pub(super) const PERCENT_OF_DISK: Self = Self::new("percent_of_disk", "% of the disk");
    pub(super) const PERCENT_OF_ALONE: Self = Self::new("percent_of_alone", "% of the rate alone");
    pub(super) const OPS_PER_S: Self = Self::new("ops_per_s", "operations/s");
    pub(super) const SYNCS_PER_S: Self = Self::new("syncs_per_s", "syncs/s");
    pub(super) const P50_MS: Self = Self::new("p50_ms", "p50 ms");
    pub(super) const P99_MS: Self = Self::new("p99_ms", "p99 ms");
    pub(super) const P99_9_MS: Self = Self::new("p99_9_ms", "p99.9 ms");
    pub(super) const MAX_MS: Self = Self::new("max_ms", "max ms");
    pub(super) const P50_IN_SYNCS: Self =
        Self::new("p50_in_disk_syncs", "p50 in syncs of the disk");
    pub(super) const CPU_S_PER_GB: Self = Self::new("cpu_s_per_gb", "CPU-s/GB");
    pub(super) const WRITTEN_PER_BYTE: Self = Self::new("written_per_byte", "written/byte");
    pub(super) const STALLED_MS: Self = Self::new("stalled_ms", "stalled for flushes, ms");
    pub(super) const SPACE: Self = Self::new("space_amplification", "disk use/limit, mean");
    pub(super) const SPACE_MAX: Self = Self::new("space_amplification_max", "disk use/limit, max");
    pub(super) const START_MS: Self = Self::new("start_ms", "start ms");
    pub(super) const ACKNOWLEDGED: Self = Self::count("acknowledged", "records acknowledged");
    pub(super) const VERIFIED: Self = Self::count("verified", "records verified");
    pub(super) const LOST: Self = Self::count("lost", "records lost");

    /// Those of the baseline.
    pub(super) const OF_DISK: [Self; 4] = [
        Self::new("write_mb_per_s", "writes, MB/s"),
        Self::new("read_mb_per_s", "reads, MB/s"),
        Self::new("sync_p50_ms", "sync p50 ms"),
        Self::new("sync_p99_ms", "sync p99 ms"),
    ];

    const fn new(key: &'static str, label: &'static str) -> Self {
        Self { key, label, is_count: false }
    }

    const fn count(key: &'static str, label: &'static str) -> Self {
        Self { key, label, is_count: true }
    }

    /// Whether it is a duration, so that less is better.
    pub(super) fn is_time(self) -> bool {
        self.key.ends_with("_ms")
    }

    pub(super) fn format(self, value: f64) -> String {
        if self.is_count { format!("{value:.0}") } else { number(value) }
    }
}

/// The same pass of all rounds.
pub(super) struct Passes {
    pub what: &'static str,
    bound: Bound,
    figures: Vec<(Figure, Vec<f64>)>,
    pub courses: Vec<Course>,
}

impl Passes {
    pub(super) fn values(&self, figure: Figure) -> &[f64] {
        self.figures.iter().find(|(known, _)| *known == figure).map_or(&[], |(_, values)| values)
    }

    pub(super) fn has(&self, figure: Figure) -> bool {
        !self.values(figure).is_empty()
    }

    pub(super) fn figures(&self) -> impl Iterator<Item = Figure> {
        self.figures.iter().map(|(figure, _)| *figure)
    }

    /// The figure by which disks are compared. If appends are paced, every disk that keeps up has the same rate.
    pub(super) fn deciding(&self, is_paced: bool) -> Option<Figure> {
        match self.bound {
            Bound::Memory => None,
            Bound::Writes if is_paced => Some(Figure::P50_MS),
            _ => [Figure::START_MS, Figure::MB_PER_S, Figure::OPS_PER_S]
                .into_iter()
                .find(|figure| self.has(*figure)),
        }
    }
}

pub(super) struct Results {
    baseline: Baseline,
    pub all: Vec<Passes>,
}

impl Results {
    pub(super) fn new(baseline: Baseline) -> Self {
        Self { baseline, all: Vec::new() }
    }

    pub(super) fn add(&mut self, mut pass: Pass) {
        let Baseline { write_mb_per_s, read_mb_per_s, sync_p50_ms, .. } = self.baseline;
        let disk = match pass.bound {
            Bound::Writes => Some(write_mb_per_s),
            Bound::Reads => Some(read_mb_per_s),
            Bound::Memory | Bound::Other => None,
        };
        if let Some((rate, disk)) = pass.get(Figure::MB_PER_S).zip(disk) {
            pass.figures.insert(1, (Figure::PERCENT_OF_DISK, 100.0 * rate / disk));
        }
        if let Some(p50) =
            pass.get(Figure::P50_MS).filter(|_| pass.bound == Bound::Writes && sync_p50_ms > 0.0)
        {
            pass = pass.with(Figure::P50_IN_SYNCS, p50 / sync_p50_ms);
        }
        let at = self.all.iter().position(|known| known.what == pass.what).unwrap_or_else(|| {
            let Pass { what, bound, .. } = pass;
            self.all.push(Passes { what, bound, figures: Vec::new(), courses: Vec::new() });
            self.all.len() - 1
        });
        let passes = &mut self.all[at];
        passes.courses.push(pass.course);
        for (figure, value) in pass.figures {
            match passes.figures.iter_mut().find(|(known, _)| *known == figure) {
                Some((_, values)) => values.push(value),
                None => passes.figures.push((figure, vec![value])),
            }
        }
    }

    pub(super) fn pass(&self, what: &str) -> Option<&Passes> {
        self.all.iter().find(|passes| passes.what == what)
    }

    /// The figure of this run that has this JSON field.
    pub(super) fn figure(&self, key: &str) -> Option<Figure> {
        let measured = self.all.iter().flat_map(Passes::figures);
        measured.chain(Figure::OF_DISK).find(|figure| figure.key == key)
    }

    /// Each figure is a list with one value for each round.
    pub(super) fn to_json(&self) -> Value {
        let object = |passes: &Passes| {
            let mut fields = Map::from_iter([("what".to_owned(), passes.what.into())]);
            if passes.has(Figure::CPU_S_PER_GB) {
                // It stays empty if the kernel does not count writes.
                fields.insert(Figure::WRITTEN_PER_BYTE.key.to_owned(), Value::Array(Vec::new()));
            }
            fields.extend(
                passes
                    .figures
                    .iter()
                    .map(|(figure, values)| (figure.key.to_owned(), values.clone().into())),
            );
            Value::Object(fields)
        };
        self.all.iter().map(object).collect()
    }
}

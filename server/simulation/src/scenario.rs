//! Which seeds have an object store or an incident, and which damage stored data, and how. The world and the workload both derive this from the seed.

use std::collections::BTreeSet;

use crate::client::records::{LARGE_WRITERS, Value};

/// Lower seeds and odd ones damage nothing, so those in `seeds.txt` keep their scenarios.
const DAMAGE_FROM: u64 = 2000;
/// Lower seeds have no [`Incident`].
const INCIDENTS_FROM: u64 = 4000;
/// The ways to damage four entries on three replicas.
const PATTERNS: u64 = 1 << 12;
const SLICES: u64 = 16;
/// The replicas that are damaged, one bit each, if no copy is left.
pub(crate) const ALL_REPLICAS: u64 = 0b111;

/// The backup window of the seeds that have an object store.
pub(crate) const BACKUP_RETENTION_MS: u64 = 12_000;

/// Lower seeds have no [`Incident::Careless`].
const CARELESS_FROM: u64 = 5000;
/// The backup window of the seeds that have it.
pub(crate) const CARELESS_RETENTION_MS: u64 = 120_000;

/// Whether the cluster has the workloads of a backup. A third of these seeds also have a failing disk.
pub(crate) fn has_backup(seed: u64) -> bool {
    seed >= DAMAGE_FROM && matches!(seed % 16, 4 | 7 | 15)
}

/// The first seed with a streams group, and with renewals, resets and backups of share groups.
pub(crate) const STREAMS_FROM: u64 = 7000;

/// Lower seeds have neither automatic balancing nor copies of the cluster.
pub(crate) const COPIES_FROM: u64 = 8000;

/// What an operator does to the cluster, beside the random faults. Each has a module in `workload/incidents`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incident {
    OldCopy,
    LostDisks,
    ThinLink,
    PowerCuts,
    Clone,
    Fork,
    Snapshots,
    Membership,
    PausedLeader,
    JointLoss,
    /// Mistakes with a backup. It replaces all other workloads and faults.
    Careless,
    /// As do these.
    Balancing,
    Staging,
    Rehearsal,
}

impl Incident {
    pub(crate) fn of(seed: u64) -> Option<Self> {
        Some(match seed % 32 {
            _ if seed < INCIDENTS_FROM => return None,
            1 | 22 => Self::OldCopy,
            3 | 21 => Self::LostDisks,
            5 => Self::ThinLink,
            6 | 25 => Self::PowerCuts,
            9 => Self::Clone,
            11 => Self::Fork,
            13 => Self::Snapshots,
            14 => Self::Membership,
            17 => Self::PausedLeader,
            19 => Self::JointLoss,
            27 | 30 if seed >= CARELESS_FROM => Self::Careless,
            29 if seed >= COPIES_FROM => match seed % 128 {
                29 => Self::Balancing,
                61 => Self::Staging,
                93 => Self::Rehearsal,
                _ => return None,
            },
            _ => return None,
        })
    }

    /// Whether it brings its own workload and faults.
    pub(crate) fn is_alone(self) -> bool {
        matches!(self, Self::Careless | Self::Balancing | Self::Staging | Self::Rehearsal)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    Intact,
    /// The files of this node are damaged again and again, and its disk is lost.
    FailingDisk(i32),
    /// Groups of four entries are damaged on three replicas at once, each group in another pattern.
    Subsets {
        slice: u64,
        has_loss: bool,
    },
}

/// A partition that starts with large records of one writer, one to an entry.
pub(crate) struct Layout {
    pub topic: &'static str,
    /// Each record, whose number is its offset, and the replicas on which it is damaged.
    pub records: Vec<(Value, u64)>,
}

impl Scenario {
    pub(crate) fn of(seed: u64) -> Self {
        match seed % 16 {
            _ if seed < DAMAGE_FROM => Self::Intact,
            0 | 4 => Self::FailingDisk(1),
            8 => Self::FailingDisk(2),
            12 => Self::FailingDisk(3),
            rest @ (2 | 10) => Self::Subsets { slice: seed / 16 % SLICES, has_loss: rest == 2 },
            _ => Self::Intact,
        }
    }

    /// The groups in which every entry keeps a copy and, if the scenario has them, the others.
    pub(crate) fn layouts(self) -> Vec<Layout> {
        let Self::Subsets { slice, has_loss } = self else { return Vec::new() };
        let count = PATTERNS / SLICES;
        // An odd factor permutes the patterns, so that each slice has some of every kind.
        let (lossy, whole): (Vec<_>, Vec<_>) = (slice * count..(slice + 1) * count)
            .map(|number| [0, 3, 6, 9].map(|shift| ((number * 2531) >> shift) & ALL_REPLICAS))
            .partition(|group| group.contains(&ALL_REPLICAS));
        let layout = |topic, writer, groups: Vec<[u64; 4]>| {
            let values = (0..).map(|number| Value { writer, number });
            Layout { topic, records: values.zip(groups.into_flattened()).collect() }
        };
        let mut layouts = vec![layout("repairable", 2 * LARGE_WRITERS, whole)];
        layouts.extend(has_loss.then(|| layout("irreparable", 2 * LARGE_WRITERS + 1, lossy)));
        layouts
    }

    pub(crate) fn damaged_on(self, node: i32) -> BTreeSet<Value> {
        let records = self.layouts().into_iter().flat_map(|layout| layout.records);
        records.filter(|(_, on)| (on >> (node - 1)) & 1 == 1).map(|(value, _)| value).collect()
    }
}

impl Layout {
    pub(crate) fn has_loss(&self) -> bool {
        self.records.iter().any(|(_, on)| *on == ALL_REPLICAS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sixteen_seeds_cover_every_pattern() {
        let layouts = (2002..).step_by(16).take(16).flat_map(|seed| Scenario::of(seed).layouts());
        let damaged: Vec<_> = layouts.flat_map(|layout| layout.records).map(|(_, on)| on).collect();
        assert_eq!(damaged.chunks(4).collect::<BTreeSet<_>>().len(), 4096);
    }
}

//! Damaged records: which offsets are being repaired, which have no intact copy, and which disks are failing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::HealthStatus::{Critical, Notice, Warning};
use super::text::{PARTITIONS_MAX, about_brokers, brokers, list};
use super::view::View;
use super::wire::Damage;
use super::{HealthFinding, HealthStatus};
use crate::BrokerId;

/// Bounds the memory that one broker's report can claim.
const RANGES_MAX: usize = 1000;

/// Offsets of one partition that some brokers cannot read.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamagedRange {
    /// The topic, or `__cluster_metadata` for the metadata log.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// Empty if only Raft entries without records are damaged.
    pub offsets: Range<i64>,
    /// The brokers that report it.
    pub brokers: Vec<BrokerId>,
    /// Whether every replica has responded that it has no intact copy. Otherwise the range is being repaired.
    pub is_lost: bool,
}

impl std::fmt::Display for DamagedRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Range { start, end } = self.offsets;
        write!(f, "{}-{} ", self.topic, self.partition)?;
        match end.saturating_sub(start) {
            ..=0 => write!(f, "control entries before offset {start}"),
            1 => write!(f, "offset {start}"),
            _ => write!(f, "offsets {start}-{}", end - 1),
        }
    }
}

fn reports(view: &View) -> impl Iterator<Item = (i32, &Damage)> {
    view.vitals().filter_map(|(id, vitals)| Some((id, vitals.damage.as_ref()?)))
}

pub(super) fn ranges(view: &View) -> Vec<DamagedRange> {
    let mut found: BTreeMap<_, Vec<BrokerId>> = BTreeMap::new();
    for (id, damage) in reports(view) {
        let names = damage.topics.split_terminator(',').zip(&damage.partitions);
        let listed = names.zip(damage.starts.iter().zip(&damage.ends)).take(RANGES_MAX);
        for (at, range) in (0..).zip(listed) {
            found.entry((range, at < damage.lost)).or_default().push(BrokerId(id));
        }
    }
    let ranges = found.into_iter().map(|(((name, (start, end)), is_lost), mut brokers)| {
        brokers.dedup();
        let (topic, partition) = (name.0.to_owned(), *name.1);
        DamagedRange { topic, partition, offsets: *start..*end, brokers, is_lost }
    });
    ranges.collect()
}

pub(super) fn records(view: &View) -> impl Iterator<Item = HealthFinding> {
    let (lost, repairing): (Vec<_>, Vec<_>) = ranges(view).into_iter().partition(|it| it.is_lost);
    let remedy = "consumers stop there; restore the files, or give the records up with `jangbu cluster discard-lost`; `jangbu topic restore --as` can bring them back from a backup";
    let lost = about_ranges(Critical, "no intact copy", remedy, &lost);
    let remedy = "wait, and start the brokers that are down: they may have the only intact copy";
    let repairing = about_ranges(Warning, "being repaired", remedy, &repairing);
    let what = "rejoining after a lost or damaged store";
    let rejoining = about(view, (Warning, what, "wait until it has caught up"), |damage| {
        damage.is_rejoining.then(String::new)
    });
    let what = "partitions with one replica may have lost records";
    let sole = about(view, (Notice, what, "the broker's log has the details"), |damage| {
        Some(shortened(&damage.sole_losses)).filter(|it| !it.is_empty())
    });
    let stranded =
        reports(view).find(|(_, damage)| !damage.recovery_advice.is_empty()).map(|(_, damage)| {
            HealthFinding::new(
                Critical,
                shortened(&damage.recovery_advice),
                "see `jangbu cluster recover --help`",
                &[],
            )
        });
    [stranded, lost, repairing, rejoining, sole].into_iter().flatten()
}

pub(super) fn disks(view: &View) -> impl Iterator<Item = HealthFinding> {
    let incidents = |damage: &Damage| format!("incidents in the last 7 days: {}", damage.incidents);
    let remedy = "replace the disk, and start the broker with its usual arguments";
    let failing = about(view, (Warning, "failing disk", remedy), |damage| {
        damage.is_disk_failing.then(|| incidents(damage))
    });
    let past = about(view, (Notice, "damage was found", "check the disk"), |damage| {
        (damage.incidents > 0 && !damage.is_disk_failing).then(|| {
            format!(
                "{}; entries repaired since it started: {}",
                incidents(damage),
                damage.repaired_entries
            )
        })
    });
    failing.into_iter().chain(past)
}

fn shortened(text: &str) -> String {
    text.chars().take(400).collect()
}

fn about(
    view: &View,
    (status, what, remedy): (HealthStatus, &str, &str),
    detail: impl Fn(&Damage) -> Option<String>,
) -> Option<HealthFinding> {
    let affected = reports(view).filter_map(|(id, damage)| Some((id, detail(damage)?)));
    about_brokers(status, what, remedy, affected)
}

fn about_ranges(
    status: HealthStatus,
    what: &str,
    remedy: &str,
    ranges: &[DamagedRange],
) -> Option<HealthFinding> {
    ranges.first()?;
    let ids: BTreeSet<_> = ranges.iter().flat_map(|range| &range.brokers).map(|id| id.0).collect();
    let ids = Vec::from_iter(ids);
    let mut names: Vec<_> =
        ranges.iter().map(|it| format!("{}-{}", it.topic, it.partition)).collect();
    names.dedup();
    let reason = format!("{what}: {}; corrupt on {}", list(ranges), brokers(&ids));
    Some(HealthFinding {
        partition_count: names.len(),
        partitions: names.into_iter().take(PARTITIONS_MAX).collect(),
        ..HealthFinding::new(status, reason, remedy, &ids)
    })
}

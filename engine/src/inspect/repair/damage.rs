//! What a repair knows about the damage so far.
//!
//! Invariant: what cannot be found out again is in `jangbu-repairing` before the evidence leaves the store. An interrupted repair
//! assumes the worst about everything else.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::encoding::keys::BucketId;
use crate::error::Result;
use crate::ids::PartitionId;
use crate::store::db::preflight::{REPAIRING, Row};
use crate::store::format::{self, unusable};

#[derive(Debug, Default)]
pub(super) struct Damage {
    pub(super) reasons: Vec<String>,
    /// Whether any column family may lack rows, because the list of its files or part of the WAL is gone.
    pub(super) is_unknown: bool,
    /// Whether the list of files is gone.
    pub(super) lacks_manifest: bool,
    pub(super) lacks_meta: bool,
    pub(super) lacks_node_values: bool,
    /// Whether an SST file was set aside that the store could not run with.
    pub(super) lacks_file: bool,
    /// Quarantined SST files that may hold entries, by name, with their bucket if it is known.
    pub(super) sst_files: BTreeMap<String, Option<BucketId>>,
    /// The buckets whose payload file lacks batches.
    pub(super) payloads: BTreeSet<BucketId>,
    /// The lowest index that each log wrote after a gap in the WAL. The gap may hide a truncation.
    pub(super) seams: BTreeMap<PartitionId, u64>,
    /// If writes are lost, the logs that were appended to afterwards. Any other may have lost its end.
    pub(super) appended_since: Option<BTreeSet<PartitionId>>,
    /// If the WAL was rewritten, the store's id and the first sequence number that neither it nor an SST file has.
    pub(super) journal_end: Option<([u8; 36], u64)>,
    /// Rows of `meta` and `default` that could be read before their file was set aside.
    pub(super) salvaged: Vec<Row>,
}

impl Damage {
    /// What an interrupted repair has left, if there was one.
    pub(super) fn load(dir: &Path) -> Self {
        let (path, mut damage) = (dir.join(REPAIRING), Self::default());
        if path.exists() {
            damage.reasons.push("an earlier repair was interrupted".to_owned());
            (damage.is_unknown, damage.lacks_manifest) = (true, true);
        }
        for line in std::fs::read_to_string(path).unwrap_or_default().lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["table", name, family] => {
                    damage.sst_files.insert(name.to_owned(), BucketId::from_family(family));
                }
                ["seam", id, index] => {
                    damage.seams.extend(id.parse().ok().map(PartitionId).zip(index.parse().ok()));
                }
                ["gap"] => damage.appended_since = Some(BTreeSet::new()),
                _ => {}
            }
        }
        damage
    }

    /// Marks the store as under repair, which prevents a start; durable on return.
    pub(super) fn save(&self, dir: &Path) -> Result<()> {
        let sst_files = self.sst_files.iter().map(|(name, bucket)| {
            format!("table {name} {}\n", bucket.map(BucketId::family).unwrap_or_default())
        });
        let seams = self.seams.iter().map(|(id, index)| format!("seam {id} {index}\n"));
        let gap = self.appended_since.iter().map(|_| "gap\n".to_owned());
        let (path, text) =
            (dir.join(REPAIRING), sst_files.chain(seams).chain(gap).collect::<String>());
        format::replace(&path, text.as_bytes()).map_err(unusable(dir, &path))
    }

    /// Whether `meta` is as it was written. It then tells which entries every log has.
    pub(super) fn has_exact_meta(&self) -> bool {
        !self.is_unknown && !self.lacks_meta
    }

    /// Whether files or journal records are known or likely to be missing. Damage to `meta` alone can also cause a rewrite of the WAL.
    pub(super) fn has_lost_writes(&self) -> bool {
        self.lacks_manifest || self.appended_since.is_some()
    }

    /// Whether a bucket has lost an SST file.
    pub(super) fn lacks_sst(&self, bucket: BucketId) -> bool {
        self.sst_files.values().any(|of| *of == Some(bucket))
    }
}

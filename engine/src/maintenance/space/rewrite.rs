//! Rewrites the `keys` and `compacted` column families, a few SST files at a time.
//!
//! RocksDB compacts only where new data arrives, so the rows of deleted logs and removed records could stay for ever. The dead part of
//! a log's key range is estimated from the bytes that the log has removed since the last rewrite.

use std::collections::{BTreeMap, VecDeque};

use super::plan::{PRESSED_PART, TOLERATED_PART};
use super::step::{Outcome, Step};
use crate::encoding::keys::{self, Area};
use crate::encoding::rows::Truncated;
use crate::encoding::usage::share;
use crate::error::Result;
use crate::ids::{Index, PartitionId};
use crate::log::logs::live;
use crate::log::{self, PartitionLog};
use crate::state::Change;
use crate::state::command::{Home, Op, RowChange};
use crate::state::reclamation::{PruneCursor, Rewrite, RewriteStep};
use crate::store::db::property::Property;
use crate::store::db::{COMPACTED, Db, KEYS, failed};
use crate::store::starts::{Bounds, Filter};

/// The node value with [`Rewrite::removed`] of the last complete rewrite.
const REMOVED: &str = "rewrite.removed";
/// SST files of the last level that one step compacts.
const STEP_FILES: usize = 4;
/// Key index rows that one step reads, ...
const PRUNE_ROWS_MAX: usize = 256 << 10;
/// ... and bytes of keys that it deletes.
const PRUNE_BYTES_MAX: usize = 128 << 10;

/// The size of both column families.
#[derive(Debug, Default)]
pub(super) struct Leveled {
    pub(super) bytes: u64,
    pub(super) dead_bytes: u64,
    /// Those of them that belong to no log.
    unowned_bytes: u64,
    removed: BTreeMap<PartitionId, u64>,
}

fn file_bytes(db: &Db) -> u64 {
    [db.keys(), db.compacted()]
        .iter()
        .map(|family| db.property(family, Property::LiveSstBytes))
        .sum()
}

/// The steps that compact all of a column family.
fn compactions(db: &Db, family: &'static str) -> Result<VecDeque<RewriteStep>> {
    let mut files = db.raw().live_files().map_err(failed("listing SST files"))?;
    files.retain(|file| file.column_family_name == family);
    let last_level = files.iter().map(|file| file.level).max();
    files.retain(|file| Some(file.level) == last_level);
    let mut ends: Vec<_> = files.into_iter().filter_map(|file| file.end_key).collect();
    ends.sort();
    let mut next = None;
    let step = |end: Option<Vec<u8>>| {
        let after = end.as_ref().map(|end| [end.as_slice(), &[0]].concat());
        RewriteStep::Compact { family, start: std::mem::replace(&mut next, after), end }
    };
    Ok(ends
        .into_iter()
        .skip(STEP_FILES - 1)
        .step_by(STEP_FILES)
        .map(Some)
        .chain([None])
        .map(step)
        .collect())
}

impl Step<'_> {
    pub(super) fn measure_leveled(&self) -> Result<Leveled> {
        let stored = self.engine.node_value(REMOVED)?.unwrap_or_default();
        let decode = |&[a, b, c, d, bytes @ ..]: &[u8; 12]| {
            (PartitionId(u32::from_be_bytes([a, b, c, d])), u64::from_be_bytes(bytes))
        };
        let before: BTreeMap<_, _> = stored.as_chunks().0.iter().map(decode).collect();
        let db = self.engine.handle.core.read()?;
        let mut found = Leveled { bytes: file_bytes(&db), ..Leveled::default() };
        let families = [db.keys(), db.compacted()];
        let sizes = |start: &[u8], end: &[u8]| {
            families.each_ref().map(|family| match start < end {
                true => {
                    db.raw().get_approximate_sizes_cf(family, &[rocksdb::Range::new(start, end)])[0]
                }
                false => 0,
            })
        };
        let (mut at, mut unowned) = (Vec::new(), 0);
        for log in
            self.census.logs.iter().filter(|log| log.partition.state.lock().has_compaction_state())
        {
            let Some((extent, size)) = live(log.extent())?.zip(live(log.size())?) else { continue };
            let compaction = log.partition.state.lock().compaction;
            let (start, end) = match compaction.staging {
                true => keys::all_areas(log.id()),
                false => Area { id: log.id(), number: compaction.area }.bounds(),
            };
            let before = before.get(&log.id()).copied().unwrap_or(0);
            // The rows of removed records become obsolete only when the cleaner's pass ends.
            let is_cleaning = compaction.keyed && log.aborted_floor() < compaction.pass_until;
            let removed =
                if is_cleaning { before } else { extent.end.saturating_sub(size.live_bytes) };
            let since = removed.abs_diff(before);
            let dead = |bytes| share(bytes, since, (since + size.live_bytes).max(1));
            let [index, batches] = sizes(&start, &end);
            found.dead_bytes += dead(batches) + if compaction.keyed { dead(index) } else { index };
            found.removed.insert(log.id(), removed);
            unowned += sizes(&at, &start).iter().sum::<u64>();
            at = end;
        }
        // The range of a log that cannot be opened only seems to have no owner.
        if self.census.pinned.is_empty() && self.engine.damaged().is_empty() {
            found.unowned_bytes =
                unowned + sizes(&at, &[u8::MAX; keys::AREA_BYTES + 1]).iter().sum::<u64>();
        }
        found.dead_bytes = (found.dead_bytes + found.unowned_bytes).min(found.bytes);
        Ok(found)
    }

    /// Rewrites both column families if too much of them is dead. Returns whether more can be done at once.
    pub(super) fn reclaim_leveled(&mut self, found: Leveled) -> Result<bool> {
        let tolerated = match self.plan.pressed {
            true => (found.bytes + self.plan.slack_bytes) / PRESSED_PART,
            false => (found.bytes - found.dead_bytes) / TOLERATED_PART + self.plan.slack_bytes / 2,
        };
        if self.state.rewrite.is_none() && found.dead_bytes > tolerated {
            self.begin_rewrite(found, false)?;
        }
        Ok(self.continue_rewrite()? == Outcome::Unfinished)
    }

    /// With `prunes`, the rewrite also removes the obsolete rows that the compaction filter cannot recognize: those whose newer row is
    /// in another file, or in a range that was once truncated.
    pub(super) fn begin_rewrite(&mut self, found: Leveled, prunes: bool) -> Result<()> {
        let db = self.engine.handle.core.read()?;
        let mut steps = compactions(&db, COMPACTED)?;
        steps.extend(compactions(&db, KEYS)?);
        if prunes {
            steps.extend(found.removed.keys().map(|id| RewriteStep::Prune(*id, None)));
        }
        self.state.rewrite = Some(Rewrite { steps, removed: found.removed, has_pruned: false });
        Ok(())
    }

    pub(super) fn continue_rewrite(&mut self) -> Result<Outcome> {
        if self.state.rewrite.is_none() {
            return Ok(Outcome::Done);
        }
        // The rows of deleted logs are not written again, so they can be freed on a full disk.
        let found = self.measure_leveled()?;
        let owned_bytes = found.bytes.saturating_sub(found.unowned_bytes);
        let (engine, core) = (self.engine, &self.engine.handle.core);
        while let Some(rewrite) = &mut self.state.rewrite {
            let db = core.read()?;
            // A compaction that reads a damaged block stops all writes.
            let is_damaged =
                [KEYS, COMPACTED].iter().any(|name| db.uncompacted.lock().contains(*name));
            if is_damaged
                || (self.free_space)()
                    <= owned_bytes.min(db.compaction_bytes_max(core.sizes.memtable_bytes()))
            {
                return Ok(Outcome::Blocked);
            }
            // The writer may have to reopen it.
            drop(db);
            match rewrite.steps.pop_front() {
                Some(RewriteStep::Compact { family, start, end }) => {
                    let db = core.read()?;
                    let before = file_bytes(&db);
                    db.compact(family, start.as_deref(), end.as_deref());
                    core.disk_usage.lock().reclaimed_bytes +=
                        before.saturating_sub(file_bytes(&db));
                }
                Some(RewriteStep::Prune(id, cursor)) => {
                    // If this fails, the log is pruned again from its start.
                    rewrite.steps.push_front(RewriteStep::Prune(id, None));
                    let pruned = engine
                        .open_log(id)
                        .and_then(|log| log.prune(cursor, &mut rewrite.has_pruned));
                    match live(pruned)?.flatten() {
                        Some(next) => rewrite.steps[0] = RewriteStep::Prune(id, Some(next)),
                        None => drop(rewrite.steps.pop_front()),
                    }
                }
                None if rewrite.has_pruned => {
                    (rewrite.steps, rewrite.has_pruned) =
                        (compactions(&*core.read()?, KEYS)?, false);
                }
                None => {
                    let encode = |(id, bytes): (&PartitionId, &u64)| {
                        id.0.to_be_bytes().into_iter().chain(bytes.to_be_bytes())
                    };
                    let value: Vec<_> = rewrite.removed.iter().flat_map(encode).collect();
                    engine.set_node_value(REMOVED, &value)?;
                    self.state.rewrite = None;
                }
            }
            self.pace()?;
            if self.is_over() {
                return Ok(Outcome::Unfinished);
            }
        }
        Ok(Outcome::Done)
    }
}

impl PartitionLog {
    fn begin_prune(&self) -> Result<PruneCursor> {
        let state = self.partition.live()?;
        // Unlike a compaction, an iterator does not see the rows that a truncation has deleted.
        let filter =
            Filter::of(self.id(), Bounds { truncated: Truncated::default(), ..state.bounds() });
        let (compaction_epoch, keys) = (state.compaction_epoch, state.area(self.id()).bounds());
        Ok(PruneCursor { compaction_epoch, filter, keys })
    }

    /// Deletes some obsolete rows of the key index, and returns where to continue.
    fn prune(
        &self,
        cursor: Option<PruneCursor>,
        has_pruned: &mut bool,
    ) -> Result<Option<PruneCursor>> {
        let mut cursor = cursor.map_or_else(|| self.begin_prune(), Ok)?;
        let db = self.handle.core.read()?;
        let mut rows = db.key_rows_once(cursor.keys.1.clone());
        rows.seek(&cursor.keys.0);
        let (mut deletes, mut bytes) = (Vec::new(), 0);
        for _ in 0..PRUNE_ROWS_MAX {
            let Some(key) = rows.key().filter(|_| bytes < PRUNE_BYTES_MAX) else { break };
            if cursor.filter.goes(key) {
                bytes += key.len();
                deletes.push(RowChange::Delete { home: Home::Keys, key: key.to_vec() });
            }
            rows.next();
        }
        rows.status().map_err(db.unreadable(self.id(), Index(0)))?;
        let next = rows.key().map(<[u8]>::to_vec);
        drop(rows);
        drop(db);
        if !deletes.is_empty() {
            *has_pruned = true;
            log::wait(|done| {
                self.handle.core.submit(&self.partition, bytes, Some(done), |state| {
                    let is_current = state.compaction_epoch == cursor.compaction_epoch;
                    Ok(is_current.then(|| Change {
                        op: Op::Rows(deletes),
                        seq: state.next_seq(),
                        cached: 0,
                        freed: 0,
                    }))
                })
            })?;
        }
        Ok(next.map(|next| PruneCursor { keys: (next, cursor.keys.1), ..cursor }))
    }
}

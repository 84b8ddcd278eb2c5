//! What a repair found out about the store as a whole, kept in node values.
//!
//! Invariant: both values are durable before the repaired store can be opened.

use std::collections::BTreeSet;

use rocksdb::WriteBatch;

use super::{Damage, holes, notes};
use crate::clock;
use crate::encoding::{keys, rows};
use crate::error::Result;
use crate::ids::{Offset, PartitionId};
use crate::inspect::Store;
use crate::log::logs::Engine;
use crate::log::recovery;
use crate::platform::handles::shown;
use crate::state::State;
use crate::store::db::Db;
use crate::store::shared::lost_rows;

const FORGOTTEN: &str = "salvage.forgotten";
const REPORT: &str = "salvage.report";

/// The logs whose votes or acknowledged entries may be missing. Their replicas must not vote as before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Forgotten {
    /// Any log, including those that left no trace. Replica numbers and node values may be outdated too.
    All,
    /// These logs may have lost their last entries.
    Logs(BTreeSet<PartitionId>),
}

impl Forgotten {
    /// Whether it applies to the log `id`.
    #[must_use]
    pub fn includes(&self, id: PartitionId) -> bool {
        match self {
            Self::All => true,
            Self::Logs(ids) => ids.contains(&id),
        }
    }

    fn decode(value: &[u8]) -> Option<Self> {
        match value.as_chunks() {
            ([], []) => None,
            (ids, []) => Some(Self::Logs(
                ids.iter().map(|id| PartitionId(u32::from_be_bytes(*id))).collect(),
            )),
            _ => Some(Self::All),
        }
    }
}

/// Offsets that a repaired store lacks. Other replicas may have them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loss {
    /// The log.
    pub partition: PartitionId,
    /// The first offset.
    pub start: Offset,
    /// The offset after the last. `None` if the log now ends at `start`, and may have been longer.
    pub end: Option<Offset>,
}

/// The report of the last repair that had to change rows, automatic or not, or of a later start that accepted a loss.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Salvage {
    /// When it ran, in ms since the epoch.
    pub at_ms: u64,
    /// How many repairs the store has had.
    pub count: u64,
    /// The damage that was found.
    pub reason: String,
    /// By log and offset.
    pub losses: Vec<Loss>,
}

impl Salvage {
    fn encode(&self) -> Vec<u8> {
        let mut words = vec![self.at_ms, self.count, self.losses.len() as u64];
        for Loss { partition, start, end } in &self.losses {
            words.extend(
                [partition.0.into(), start.0, end.map_or(-1, |end| end.0)].map(i64::cast_unsigned),
            );
        }
        words.into_iter().flat_map(u64::to_be_bytes).chain(self.reason.bytes()).collect()
    }

    fn decode(mut rest: &[u8]) -> Option<Self> {
        let mut word = || Some(u64::from_be_bytes(rest.split_off(..8)?.try_into().ok()?));
        let (at_ms, count, mut losses) = (word()?, word()?, Vec::new());
        for _ in 0..word()? {
            let partition = PartitionId(word()?.try_into().ok()?);
            let start = Offset(word()?.cast_signed());
            losses.push(Loss { partition, start, end: word()?.try_into().ok().map(Offset) });
        }
        Some(Self { at_ms, count, reason: String::from_utf8_lossy(rest).into(), losses })
    }
}

/// Stores the report, and adds `forgotten` to what earlier repairs have left; durable on return.
pub(super) fn record(db: &Db, damage: &Damage, forgotten: Option<Forgotten>) -> Result<()> {
    let may_lack_end = |id| match &forgotten {
        Some(Forgotten::Logs(ids)) => ids.contains(&id),
        _ if damage.has_exact_meta() => false,
        _ => {
            !damage.sst_files.is_empty()
                || damage.appended_since.as_ref().is_some_and(|ids| !ids.contains(&id))
        }
    };
    let earlier = notes::value(db, REPORT)?.as_deref().and_then(Salvage::decode);
    let report = Salvage {
        at_ms: clock::unsigned_ms(),
        count: earlier.map_or(1, |earlier| earlier.count + 1),
        reason: shown(damage.reasons.join("; ")),
        losses: losses(db, may_lack_end)?,
    };
    let (mut ids, mut is_all) = (BTreeSet::new(), false);
    for part in notes::value(db, FORGOTTEN)?
        .as_deref()
        .and_then(Forgotten::decode)
        .into_iter()
        .chain(forgotten)
    {
        match part {
            Forgotten::All => is_all = true,
            Forgotten::Logs(more) => ids.extend(more),
        }
    }
    let ids = if is_all { vec![1] } else { ids.iter().flat_map(|id| id.0.to_be_bytes()).collect() };
    let mut batch = WriteBatch::default();
    batch.put_cf(&db.node(), keys::node(FORGOTTEN), rows::opaque(&ids));
    batch.put_cf(&db.node(), keys::node(REPORT), rows::opaque(&report.encode()));
    notes::put_repaired(db, &mut batch);
    db.write(batch)?;
    db.sync()
}

fn losses(db: &Db, may_lack_end: impl Fn(PartitionId) -> bool) -> Result<Vec<Loss>> {
    let (mut losses, lost_rows) = (Vec::new(), lost_rows::read(db.payloads.data_dir())?);
    for (partition, ..) in recovery::partitions(db)? {
        let state = recovery::find(db, partition).map(State::recovered).unwrap_or_default();
        let mut faults = holes::faults(db, partition)?;
        for offsets in lost_rows
            .iter()
            .filter(|lost| lost.is_compacted)
            .filter_map(|lost| lost.within(state.area(partition)))
        {
            let end = offsets.end.min(state.compaction.compacted_end);
            if offsets.start < end {
                let start = earliest_base(db, state.area(partition), offsets.start);
                faults.add_compacted(start..end);
            }
        }
        // The metadata log has no offsets, and cannot be used past a hole.
        let may_lack_end =
            may_lack_end(partition) || (partition.0 == 0 && !faults.entries.is_empty());
        let entries = faults.entries.into_iter().map(|fault| (fault.offsets, state.floor()));
        let compacted = faults.compacted.into_iter().map(|offsets| (offsets, state.log_start));
        for (offsets, floor) in compacted.chain(entries) {
            let start = offsets.start.max(floor);
            losses.extend((start < offsets.end).then_some(Loss {
                partition,
                start,
                end: Some(offsets.end),
            }));
        }
        losses.extend(may_lack_end.then_some(Loss { partition, start: state.end, end: None }));
    }
    Ok(losses)
}

/// The lowest offset at which a lost batch can begin whose key, its last offset, is at least `key`: the end of the batch before it.
fn earliest_base(db: &Db, area: keys::Area, key: Offset) -> Offset {
    let mut batches = db.raw().raw_iterator_cf(&db.compacted());
    batches.seek_for_prev(area.compacted_key(key));
    let before = batches.key().filter(|found| found.starts_with(&area.prefix()));
    before.and_then(keys::compacted_offset).map_or(Offset(0), |last| key.min(Offset(last.0 + 1)))
}

impl Store {
    /// As [`Engine::forgotten`].
    ///
    /// # Errors
    /// [`crate::Error::Storage`].
    pub fn forgotten(&self) -> Result<Option<Forgotten>> {
        Ok(self.node_value(FORGOTTEN)?.as_deref().and_then(Forgotten::decode))
    }

    /// The offsets that reads or repairs have found unreadable, and that are not given up.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Corrupt`].
    pub fn unreadable(&self) -> Result<Vec<Loss>> {
        Ok(losses(&self.db, |_| false)?.into_iter().filter(|loss| loss.end.is_some()).collect())
    }

    /// As [`Engine::salvage_report`].
    #[must_use]
    pub fn salvage_report(&self) -> Option<Salvage> {
        Salvage::decode(&self.node_value(REPORT).ok()??)
    }
}

impl Engine {
    /// Stores a report in which any log may lack its end, if the store has just been opened without its last changes.
    pub(crate) fn report_accepted_loss(&self) -> Result<()> {
        let db = self.handle.core.read()?;
        if !db.was_cut_short {
            return Ok(());
        }
        let losses = losses(&db, |_| true)?;
        drop(db);
        let report = Salvage {
            at_ms: clock::unsigned_ms(),
            count: self.salvage_report().map_or(0, |earlier| earlier.count),
            reason: "the loss of the last changes was accepted".to_owned(),
            losses,
        };
        self.set_node_value(REPORT, &report.encode())
    }

    /// What all repairs since [`Engine::clear_forgotten`] may have lost.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Closed`].
    pub fn forgotten(&self) -> Result<Option<Forgotten>> {
        Ok(self.node_value(FORGOTTEN)?.as_deref().and_then(Forgotten::decode))
    }

    /// Resets [`Engine::forgotten`]; durable on return.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Closed`].
    pub fn clear_forgotten(&self) -> Result<()> {
        self.set_node_value(FORGOTTEN, &[])
    }

    /// The report of the last repair, if there was one and it can be read.
    #[must_use]
    pub fn salvage_report(&self) -> Option<Salvage> {
        Salvage::decode(&self.node_value(REPORT).ok()??)
    }
}

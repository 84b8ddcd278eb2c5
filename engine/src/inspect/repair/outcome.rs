//! What a repair found out about the store as a whole, kept in node values.
//!
//! Invariant: both values are durable before the repaired store can be opened.

use std::collections::BTreeSet;

use crate::error::Result;
use crate::ids::{Offset, PartitionId};
use crate::log::logs::Engine;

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

/// The report of the last repair, automatic or not.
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

impl Engine {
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

//! The error for a write that the space budget refuses.

use std::fmt;
use std::time::Instant;

use super::ledger::{Ledger, Sample};
use super::limits::Priority;

/// The start of every [`Shortage`] message, by which a leader recognises a follower's.
pub const NEARLY_FULL: &str = "the broker's disk is nearly full";

/// A write does not fit.
#[derive(Debug, Clone, Copy)]
pub struct Shortage {
    lack: Lack,
    /// Since when the disk is full; `None` if there is only too little available space at the moment.
    pub since: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
enum Lack {
    Bytes { free: u64, pending: u64, reserve: u64, needed: u64 },
    Inodes { free: u64, needed: u64 },
}

impl Shortage {
    pub(super) fn of(ledger: &Ledger, priority: Priority, needed: u64) -> Self {
        let (Sample { volume, pending, .. }, reserve) = (ledger.sample, ledger.limits.reserve);
        let lack = match ledger.lacking_inodes(priority) {
            Some((free, floor)) => Lack::Inodes { free, needed: floor + 1 },
            None => Lack::Bytes { free: volume.free, pending, reserve, needed },
        };
        Self { lack, since: ledger.short_since }
    }

    /// What is free, and what is needed.
    pub(crate) fn figures(&self) -> String {
        match self.lack {
            Lack::Bytes { free, pending, reserve, needed } => format!(
                "{} MiB free, {} MiB not yet flushed, reserve {} MiB; the write needs up to {} KiB",
                free >> 20,
                pending >> 20,
                reserve >> 20,
                needed.div_ceil(1024)
            ),
            Lack::Inodes { free, needed } => {
                format!("{free} inodes free; the write needs {needed}")
            }
        }
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{NEARLY_FULL}: {}", self.figures())?;
        match self.lack {
            Lack::Bytes { .. } => f.write_str("; free up space or lower --disk-reserve"),
            Lack::Inodes { .. } => Ok(()),
        }
    }
}

impl std::error::Error for Shortage {}

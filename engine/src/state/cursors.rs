//! Where the background scans of one log resume. They are kept in memory only.

use crate::ids::Offset;

/// How far a sweep through the marks has come.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sweep {
    /// It goes on at this offset.
    pub(crate) to: Offset,
    /// Marks that were left behind.
    pub(crate) left: u64,
    /// When the first of the tombstones among them may go, ms.
    pub(crate) horizon: i64,
}

impl Default for Sweep {
    fn default() -> Self {
        Self { to: Offset(0), left: 0, horizon: i64::MAX }
    }
}

/// The batch at which the last scan stopped. While it is first and has not expired, nothing needs to be read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Oldest {
    pub(crate) generation: u64,
    pub(crate) offset: Offset,
    pub(crate) max_timestamp: i64,
}

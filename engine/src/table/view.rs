//! What one step of cleaning works on.

use std::ops::Range;

use crate::keys::Area;
use crate::rows::TableRow;
use crate::{Index, Offset};

/// A table as a step finds it.
pub(super) struct View {
    pub(super) area: Area,
    pub(super) epoch: u64,
    pub(super) table: TableRow,
    pub(super) log_start: Offset,
    pub(super) first: Index,
    /// Bytes of all batches that were purged.
    pub(super) purged: u64,
    /// What has a newer record of its key below it goes. Nothing behind it is settled.
    pub(super) until: Offset,
    /// The offset of a record that stays whatever it is.
    pub(super) last_record: Option<Offset>,
}

impl View {
    /// From where the pass began to its bound.
    pub(super) fn pass(&self) -> Range<Offset> {
        self.table.passed()..self.until
    }

    /// The first record that is yet to be settled.
    pub(super) fn floor(&self) -> Offset {
        self.table.settled.max(self.log_start)
    }
}

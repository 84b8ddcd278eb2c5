//! The rows that position deletes have removed from a table's files: one bit for each row of a file that has any.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow_array::BooleanArray;
use jangbu_columns::{Field, Type};

use crate::format::data::{DELETED_PATH, DELETED_ROW};

/// By the path of the data file.
pub(crate) type Deletes = BTreeMap<Arc<str>, Deleted>;

/// The deleted rows of one file.
#[derive(Debug, Clone, Default)]
pub(crate) struct Deleted {
    bits: Vec<u64>,
    pub(crate) count: i64,
    /// When the first was deleted.
    pub(crate) since_ms: i64,
}

impl Deleted {
    pub(crate) fn since(since_ms: i64) -> Self {
        Self { since_ms, ..Self::default() }
    }

    pub(crate) fn insert(&mut self, row: usize) {
        if !self.contains(row) {
            self.bits.resize(self.bits.len().max(row / 64 + 1), 0);
            self.bits[row / 64] |= 1 << (row % 64);
            self.count += 1;
        }
    }

    pub(crate) fn contains(&self, row: usize) -> bool {
        self.bits.get(row / 64).is_some_and(|word| word & (1 << (row % 64)) != 0)
    }

    /// In ascending order.
    pub(crate) fn rows(&self) -> impl Iterator<Item = usize> + '_ {
        let words = self.bits.iter().enumerate().filter(|(_, word)| **word != 0);
        words.flat_map(|(at, _)| at * 64..(at + 1) * 64).filter(|row| self.contains(*row))
    }

    /// Which of `count` rows from `first` on are left.
    pub(crate) fn survivors(&self, first: usize, count: usize) -> BooleanArray {
        (first..first + count).map(|row| !self.contains(row)).collect::<Vec<_>>().into()
    }
}

/// The columns of a file of position deletes.
pub(crate) fn fields() -> [Field; 2] {
    [
        Field::new(DELETED_PATH, "file_path", Type::String),
        Field::new(DELETED_ROW, "pos", Type::Long),
    ]
}

//! Column names that every reader accepts.

use std::collections::HashSet;

use crate::columns::ADDITIONAL;

/// The metadata columns of Iceberg and Spark, which a table may not have.
const RESERVED: [&str; 12] = [
    ADDITIONAL,
    "_change_ordinal",
    "_change_type",
    "_commit_snapshot_id",
    "_deleted",
    "_file",
    "_last_updated_sequence_number",
    "_metadata",
    "_partition",
    "_pos",
    "_row_id",
    "_spec_id",
];
/// The columns that describe a record.
const RECORD_PREFIX: &str = "_kafka_";
const NAME_CHARS_MAX: usize = 240;

/// The names in one struct. DuckDB and Spark ignore case.
pub(crate) struct Names {
    is_top: bool,
    taken: HashSet<String>,
    /// The names of the schema's fields, which a suffix must leave to them.
    wanted: HashSet<String>,
}

impl Names {
    pub(crate) fn new<'a, 'b>(
        is_top: bool,
        taken: impl Iterator<Item = &'a str>,
        wanted: impl Iterator<Item = &'b str>,
    ) -> Self {
        let taken = taken.map(str::to_lowercase).collect();
        Self { is_top, taken, wanted: wanted.map(str::to_lowercase).collect() }
    }

    pub(crate) fn release(&mut self, name: &str) {
        self.taken.remove(&name.to_lowercase());
    }

    /// An unused name for a field that the schema calls `name`.
    pub(crate) fn take(&mut self, name: &str) -> String {
        // Iceberg indexes nested fields by their dotted paths, which must be unique.
        let plain = |letter: char| if letter == '.' || letter.is_control() { '_' } else { letter };
        let mut base: String = name.chars().take(NAME_CHARS_MAX).map(plain).collect();
        let lower = base.to_lowercase();
        if base.is_empty() {
            base.push('_');
        } else if self.is_top && (RESERVED.contains(&&*lower) || lower.starts_with(RECORD_PREFIX)) {
            base.insert_str(0, "value");
        }
        let (mut chosen, mut suffix) = (base.clone(), 1);
        loop {
            let lower = chosen.to_lowercase();
            if (chosen == name || !self.wanted.contains(&lower)) && self.taken.insert(lower) {
                return chosen;
            }
            suffix += 1;
            chosen = format!("{base}_{suffix}");
            if self.is_top && chosen.to_lowercase().starts_with(RECORD_PREFIX) {
                chosen.insert_str(0, "value");
            }
        }
    }
}

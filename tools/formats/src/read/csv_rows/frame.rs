//! Tables that were written from a data frame: the row index of pandas and R, and R's spelling of values. Also
//! the empty cells of a decoded export.
//!
//! Invariant: without a schema, no cell is changed or left out.
//!
//! Not here: recognizing the index (`layout.rs`).

use std::borrow::Cow;
use std::collections::HashSet;

use super::layout::Index;
use super::tokenizer::{Cells, Dialect};
use crate::read::dumps;
use crate::read::input::Options;

/// How a table's cells become the members of its objects.
#[derive(Debug, Default)]
pub(super) struct Frame {
    /// The index columns that no schema has a field for, ascending.
    omitted: Vec<usize>,
    /// Whether `NA` without quotes is null.
    has_nulls: bool,
    /// The columns whose numbers have a decimal comma, ascending.
    decimal_commas: Vec<usize>,
    empty: Empty,
}

/// What an empty cell is.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Empty {
    /// Text, which the schema interprets.
    #[default]
    Text,
    /// In a decoded export, where `""` is the empty string.
    NullUnlessQuoted,
    /// In one that was saved again as a worksheet, or with quotes around everything.
    Null,
}

impl Empty {
    fn of(columns: &[String], header: &Cells, dialect: Dialect, options: &Options) -> Self {
        let is_restored = options.encoder.is_some() && options.key().is_none();
        if !is_restored || !dumps::are_decoded(columns) {
            Self::Text
        } else if dialect.is_sheet || header.is_quoted(0) {
            Self::Null
        } else {
            Self::NullUnlessQuoted
        }
    }
}

impl Frame {
    /// Adds the names of the index to `columns`, which are those in `header`.
    pub(super) fn new(
        columns: &mut Vec<String>,
        header: &Cells,
        index: Index,
        dialect: Dialect,
        options: &Options,
    ) -> Self {
        let labels = name_index(columns, index, options);
        let empty = Empty::of(columns, header, dialect, options);
        let Some(encoder) = options.encoder.as_deref().filter(|_| !labels.is_empty()) else {
            return Self { empty, ..Self::default() };
        };
        let is_unused = |at: &usize| {
            let name = &*columns[*at];
            !encoder.takes_column(name) && options.key() != Some(name)
        };
        let omitted: Vec<_> = labels.into_iter().filter(is_unused).collect();
        for at in &omitted {
            options.warn(&format!(
                "the row index in column {} is left out if it only numbers the rows, because the schema has no field {:?}",
                at + 1,
                columns[*at]
            ));
        }
        // R quotes names and strings, but neither numbers nor NA.
        let is_from_r = encoder.has_value_schema()
            && !dialect.is_sheet
            && (0..header.len()).all(|at| header.is_quoted(at));
        let has_comma =
            |at: &usize| is_from_r && dialect.delimiter == b';' && !encoder.is_text(&columns[*at]);
        let decimal_commas = (0..columns.len()).filter(has_comma).collect();
        Self { omitted, has_nulls: is_from_r, decimal_commas, empty }
    }

    pub(super) fn omits(&self, column: usize) -> bool {
        self.omitted.binary_search(&column).is_ok()
    }

    /// What `cell`, which is in this column of `row`, stands for.
    #[inline]
    pub(super) fn value<'a>(
        &self,
        row: &Cells,
        column: usize,
        cell: &'a str,
    ) -> Option<Cow<'a, str>> {
        if cell.is_empty() && self.empty != Empty::Text {
            let is_string = self.empty == Empty::NullUnlessQuoted && row.is_quoted(column);
            return is_string.then_some(cell.into());
        }
        if !self.has_nulls || row.is_quoted(column) {
            return Some(cell.into());
        }
        if cell.contains(',') && self.decimal_commas.binary_search(&column).is_ok() {
            let number = cell.replace(',', ".");
            return Some(if number.parse::<f64>().is_ok() { number.into() } else { cell.into() });
        }
        (cell != "NA").then_some(cell.into())
    }
}

/// Names the index as pandas' `reset_index` does, and returns its columns.
fn name_index(columns: &mut Vec<String>, index: Index, options: &Options) -> Vec<usize> {
    let width = match index {
        Index::None => return Vec::new(),
        Index::Unnamed(width) => width.min(columns.len()),
        Index::Omitted => {
            columns.insert(0, String::new());
            1
        }
    };
    let labels: Vec<_> = (0..width).filter(|at| columns[*at].is_empty()).collect();
    let own = columns.iter().map(String::as_str);
    let taken: HashSet<_> =
        own.chain(options.columns.iter().map(|(name, _)| name)).map(str::to_owned).collect();
    for at in &labels {
        let is_index = width == 1 && !taken.contains("index");
        let mut name = if is_index { "index".to_owned() } else { format!("level_{at}") };
        while taken.contains(&name) {
            name.push('_');
        }
        columns[*at] = name;
    }
    labels
}

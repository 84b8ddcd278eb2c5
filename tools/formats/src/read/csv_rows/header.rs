//! Tells a first row of values from a header, by comparing each of its cells with the cells below. Does no I/O.
//!
//! Invariants:
//! - One cell that is certainly a value, such as a number above numbers, makes the row data.
//! - Weaker signs of either kind are added up. A row without any, such as one of plain words, is a header.
//!
//! Not here: what a single cell looks like (`header/cell.rs`).

mod cell;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

use super::layout::Index;
use super::tokenizer::Cells;

/// The largest step between the years of a header.
const YEAR_STEP_MAX: u16 = 10;

/// Weights of signs, which are positive for a name and negative for a value.
const HINT: i64 = 1;
const LIKELY: i64 = 2;
const STRONG: i64 = 4;
/// No number of other signs outweighs it.
const CERTAIN: i64 = 1 << 40;

/// What a first row is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict<'a> {
    /// The cell is the one that looks most like a value.
    Data(&'a [u8]),
    /// It is taken for a header, although little or nothing says so.
    Unclear,
    Header,
}

/// A cell of the first row, and the cells below it that are not null.
struct Column<'a> {
    name: &'a [u8],
    cells: Vec<&'a [u8]>,
}

/// What the first row as a whole says about one of its cells.
#[derive(Debug, Clone, Copy)]
struct Context {
    is_first: bool,
    /// Whether filled cells precede and follow it.
    is_inner: bool,
    /// Whether the typed cells of the row label a series of columns.
    is_series: bool,
    /// Whether it is one of `col1`, `col2` and so on.
    is_numbered: bool,
}

pub(super) fn judge<'a>(first: &'a Cells, below: &'a [Cells], index: Index) -> Verdict<'a> {
    let columns = columns(first, below, usize::from(index == Index::Omitted));
    let names: HashSet<&[u8]> = columns.iter().map(|column| column.name).collect();
    let start = columns.iter().position(|column| !column.name.is_empty()).unwrap_or(0);
    let end = columns.iter().rposition(|column| !column.name.is_empty()).unwrap_or(0);
    let is_series = is_series(&columns, index);
    let (mut sum, mut least, mut value) = (0_i64, 0, &b""[..]);
    for (at, column) in columns.iter().enumerate() {
        let weight = column.weigh(Context {
            is_first: at == 0,
            is_inner: start < at && at < end,
            is_series,
            is_numbered: is_numbered(column.name, &names),
        });
        sum = sum.saturating_add(weight);
        if weight < least {
            (least, value) = (weight, column.name);
        }
    }
    match sum {
        ..0 => Verdict::Data(value),
        0..LIKELY => Verdict::Unclear,
        _ => Verdict::Header,
    }
}

/// `unnamed` cells begin each row. Rows that repeat all names, as in concatenated files, do not count.
fn columns<'a>(first: &'a Cells, below: &'a [Cells], unnamed: usize) -> Vec<Column<'a>> {
    let mut columns: Vec<_> =
        first.iter().map(|name| Column { name: name.trim_ascii(), cells: Vec::new() }).collect();
    for row in below {
        let cells: Vec<&[u8]> = row.iter().skip(unnamed).map(<[u8]>::trim_ascii).collect();
        if cells.iter().copied().eq(columns.iter().map(|column| column.name)) {
            continue;
        }
        for (column, text) in columns.iter_mut().zip(cells) {
            if !cell::is_null(text) {
                column.cells.push(text);
            }
        }
    }
    columns
}

impl Column<'_> {
    fn weigh(&self, context: Context) -> i64 {
        let name = self.name;
        let has_digit = cell::has_digit(name);
        let is_counted = has_digit && self.has_mostly(|it| cell::differ_in_numbers(name, it));
        if cell::is_typed(name) {
            return match is_counted && cell::is_span(name) {
                true => -CERTAIN,
                false => self.weigh_typed(context),
            };
        }
        let repeats = self.cells.iter().filter(|it| **it == name).count();
        let is_common = repeats == 0 && cell::is_common_name(name);
        if is_counted {
            -CERTAIN
        } else if name.is_empty() {
            // It may also be the place of a row index.
            -LIKELY * i64::from(context.is_inner && !self.cells.is_empty())
        } else if cell::is_null(name) || repeats > 1 {
            -LIKELY
        } else if self.has_only(cell::is_typed) {
            i64::from(!has_digit) * (STRONG + LIKELY * i64::from(is_common))
        } else if context.is_numbered {
            0
        } else if self.has_mostly(|it| cell::are_alike(name, it)) {
            // Names such as `user.id` and `ipv4` begin with a letter.
            match cell::starts_with_letter(name) {
                true => -LIKELY * i64::from(!is_common),
                false => -CERTAIN,
            }
        } else {
            let differs_in_case = name.iter().all(|it| it.is_ascii_lowercase() || *it == b'_')
                && self.has_only(|it| it.first().is_some_and(u8::is_ascii_uppercase));
            match (is_common, differs_in_case) {
                (true, true) => LIKELY,
                (false, false) => 0,
                _ => HINT,
            }
        }
    }

    /// Of typed cells, only a year, date or range can name a column, and only one of something else.
    fn weigh_typed(&self, context: Context) -> i64 {
        if context.is_series {
            0
        } else if !context.is_first
            && cell::is_period(self.name)
            && !self.has_mostly(cell::is_period)
        {
            -HINT
        } else {
            -CERTAIN
        }
    }

    fn has_mostly(&self, test: impl Fn(&[u8]) -> bool) -> bool {
        self.cells.iter().copied().filter(|it| test(it)).count() * 2 > self.cells.len()
    }

    fn has_only(&self, test: impl Fn(&[u8]) -> bool) -> bool {
        !self.cells.is_empty() && self.cells.iter().copied().all(test)
    }
}

/// Whether the typed names are regular years, dates or ranges above amounts, or the default names of pandas.
fn is_series(columns: &[Column<'_>], index: Index) -> bool {
    if columns.first().is_some_and(|column| cell::is_typed(column.name)) {
        return false;
    }
    let typed: Vec<_> = columns.iter().filter(|column| cell::is_typed(column.name)).collect();
    let labels: Vec<&[u8]> = typed.iter().map(|column| column.name).collect();
    let are_years = are_regular_years(&labels);
    let are_spans = labels.len() > 1 && labels.iter().copied().all(cell::is_span);
    (are_years || are_spans) && typed.iter().any(|column| column.has_mostly(cell::is_amount))
        || are_years && labels.len() > 2 && typed.iter().all(|column| column.cells.is_empty())
        || index != Index::None && are_positions(&labels)
}

fn are_regular_years(labels: &[&[u8]]) -> bool {
    let years: Option<Vec<u16>> = labels.iter().copied().map(cell::year).collect();
    let Some(years @ [first, second, ..]) = years.as_deref() else { return false };
    let step = first.abs_diff(*second);
    (1..=YEAR_STEP_MAX).contains(&step)
        && years.windows(2).all(|pair| pair[0].abs_diff(pair[1]) == step)
}

/// Whether these are 0, 1, 2 and so on, as pandas names columns by default.
fn are_positions(labels: &[&[u8]]) -> bool {
    labels.iter().enumerate().all(|(at, label)| *label == at.to_string().as_bytes())
}

/// Whether `name` ends in a number, and `names` has it with both 1 and 2.
fn is_numbered(name: &[u8], names: &HashSet<&[u8]>) -> bool {
    let digits = name.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    let has = |number: &[u8]| {
        let sibling: Vec<u8> = [&name[..name.len() - digits], number].concat();
        names.contains(sibling.as_slice())
    };
    digits > 0 && has(b"1") && has(b"2")
}

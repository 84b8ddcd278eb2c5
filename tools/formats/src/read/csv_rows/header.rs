//! Tells a first row of values from a header, by comparing each of its cells with the cells below. Does no I/O.
//!
//! Invariants:
//! - One cell that is certainly a value, such as a number above numbers, makes the row data.
//! - Weaker signs of either kind are added up.
//! - A row is a header only with evidence. Plain words above plain words are none.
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

/// Capitalised cells that make a lower-case word above them a name.
const CAPITALISED_MIN: usize = 3;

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
    /// Nothing shows what it is.
    Unknown,
    /// A header, by weak evidence.
    Probable,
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

/// `is_known` says whether something outside the table, such as a flag or a schema, has a column of that name.
pub(super) fn judge<'a>(
    first: &'a Cells,
    below: &'a [Cells],
    index: Index,
    is_known: impl Fn(&[u8]) -> bool,
) -> Verdict<'a> {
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
    let is_name = |column: &Column<'_>| {
        is_known(column.name)
            || is_numbered(column.name, &names)
            || is_series && cell::is_typed(column.name)
            || column.shows_name()
    };
    match sum {
        ..0 => Verdict::Data(value),
        0..LIKELY if columns.iter().any(is_name) || are_letters(&columns) => Verdict::Probable,
        0..LIKELY => Verdict::Unknown,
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
        let is_common = self.has_common_name();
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
            match (is_common, self.differs_in_case()) {
                (true, true) => LIKELY,
                (false, false) => 0,
                _ => HINT,
            }
        }
    }

    /// Whether the first cell is a usual name, or lacks the type or shape of the cells below it.
    fn shows_name(&self) -> bool {
        let name = self.name;
        let is_word = cell::starts_with_letter(name) && !cell::is_typed(name);
        self.has_common_name()
            || is_word && self.has_mostly(cell::is_typed)
            || is_word && !cell::is_code(name) && self.has_mostly(cell::is_code)
            || self.cells.len() >= CAPITALISED_MIN && self.differs_in_case()
    }

    /// A usual name is a value in a column of such names, as in a list of settings.
    fn has_common_name(&self) -> bool {
        cell::is_common_name(self.name)
            && !self.cells.contains(&self.name)
            && self.cells.iter().filter(|it| cell::is_common_name(it)).count() * 4
                <= self.cells.len()
    }

    fn differs_in_case(&self) -> bool {
        let is_lower = |it: &u8| it.is_ascii_lowercase() || it.is_ascii_digit() || *it == b'_';
        self.name.first().is_some_and(u8::is_ascii_lowercase)
            && self.name.iter().all(is_lower)
            && self.has_only(|it| it.first().is_some_and(u8::is_ascii_uppercase))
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

/// Whether the names are single letters: a usual sequence such as `a,b` or `k,v`, or any above longer values.
fn are_letters(columns: &[Column<'_>]) -> bool {
    let is_letter = |text: &[u8]| matches!(text, [byte] if byte.is_ascii_alphabetic());
    let named = || columns.iter().filter(|column| !column.name.is_empty());
    let joined: String = named().map(|it| char::from(it.name[0].to_ascii_lowercase())).collect();
    let is_usual = joined.len() > 1 && "abcdefghijklmnopqrstuvwxyz kv".contains(&joined);
    named().all(|column| is_letter(column.name))
        && (is_usual || named().all(|it| !it.cells.is_empty() && !it.has_mostly(is_letter)))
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

//! Tells a first row of values from a header. Does no I/O.
//!
//! Invariant: a row with a number, date or other typed value is a header only if those values label a series of columns.
//! A row of plain words cannot be told from a header, unless its column repeats one of them.

use super::layout::{Index, is_number};
use super::tokenizer::Cells;

/// The largest step between the years of a header.
const YEAR_STEP_MAX: u16 = 10;

/// How the cells below a name compare with it.
#[derive(Debug, Clone, Copy, Default)]
struct Column {
    filled: usize,
    /// Cells that equal the name.
    same: usize,
    /// Cells that differ from the name at most in their numbers.
    alike: usize,
    /// Numbers that are neither years nor dates.
    amounts: usize,
}

/// The first cell of `first` that looks like a value and not like the name of a column.
pub(super) fn value_in<'a>(first: &'a Cells, below: &[Cells], index: Index) -> Option<&'a [u8]> {
    let names: Vec<&[u8]> = first.iter().map(<[u8]>::trim_ascii).collect();
    let columns = compare(&names, below, usize::from(index == Index::Omitted));
    let typed: Vec<_> = (0..names.len()).filter(|at| is_typed(names[*at])).collect();
    let labels: Vec<_> = typed.iter().map(|at| names[*at]).collect();
    let has_amounts = |at: &usize| columns[*at].amounts * 2 > columns[*at].filled;
    let is_series = typed.first().is_some_and(|at| *at > 0)
        && (are_periods(&labels) && typed.iter().any(has_amounts)
            || index != Index::None && are_positions(&labels));
    let is_value = |at: &usize| {
        let (name, column) = (names[*at], columns[*at]);
        let is_id = name.iter().any(u8::is_ascii_digit) && column.alike * 2 > column.filled;
        match is_typed(name) {
            true => !is_series || is_date(name) && is_id,
            false => is_id || column.same > 1,
        }
    };
    (0..names.len()).find(is_value).map(|at| names[at])
}

/// `unnamed` cells begin each row. Rows that repeat all names, as in concatenated files, do not count.
fn compare(names: &[&[u8]], below: &[Cells], unnamed: usize) -> Vec<Column> {
    let mut columns = vec![Column::default(); names.len()];
    for row in below {
        let cells = || row.iter().skip(unnamed).map(<[u8]>::trim_ascii);
        if cells().eq(names.iter().copied()) {
            continue;
        }
        for ((column, name), cell) in columns.iter_mut().zip(names).zip(cells()) {
            if !cell.is_empty() {
                column.filled += 1;
                column.same += usize::from(cell == *name);
                column.alike += usize::from(shape(cell).eq(shape(name)));
                column.amounts +=
                    usize::from(is_number(cell) && !is_date(cell) && year(cell).is_none());
            }
        }
    }
    columns
}

/// The bytes of a cell, with one `0` for each run of digits.
fn shape(cell: &[u8]) -> impl Iterator<Item = u8> {
    let runs = cell.chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit());
    runs.map(|run| if run[0].is_ascii_digit() { b'0' } else { run[0] })
}

/// Whether a cell is a number, time, boolean, null marker, hash, UUID, email address or URL.
fn is_typed(cell: &[u8]) -> bool {
    const WORDS: [&[u8]; 3] = [b"true", b"false", b"\\N"];
    let is_hex = cell.len() >= 16 && cell.iter().all(|it| it.is_ascii_hexdigit() || *it == b'-');
    let domain = cell.iter().position(|byte| *byte == b'@').filter(|at| *at > 0);
    let is_address = domain.is_some_and(|at| cell[at..].contains(&b'.'))
        || cell.windows(3).any(|window| window == b"://");
    is_number(cell)
        || is_date(cell)
        || is_hex
        || is_address && !cell.contains(&b' ')
        || WORDS.iter().any(|word| cell.eq_ignore_ascii_case(word))
}

/// Whether a cell is a date or a time, such as `1/22/20` or `2026-01-31T12:00:00Z`.
fn is_date(cell: &[u8]) -> bool {
    cell.first().is_some_and(u8::is_ascii_digit)
        && cell.iter().any(|byte| b"-/:".contains(byte))
        && cell.iter().all(|byte| byte.is_ascii_digit() || b"+-.:/ TZ".contains(byte))
}

fn year(cell: &[u8]) -> Option<u16> {
    std::str::from_utf8(cell).ok()?.parse().ok().filter(|year| (1900..=2100).contains(year))
}

/// Whether these are several dates, or several years at a regular step.
fn are_periods(labels: &[&[u8]]) -> bool {
    let years: Option<Vec<u16>> = labels.iter().map(|label| year(label)).collect();
    match years.as_deref() {
        Some(years @ [first, second, ..]) => {
            let step = first.abs_diff(*second);
            (1..=YEAR_STEP_MAX).contains(&step)
                && years.windows(2).all(|pair| pair[0].abs_diff(pair[1]) == step)
        }
        _ => labels.len() > 1 && labels.iter().all(|label| is_date(label)),
    }
}

/// Whether these are 0, 1, 2 and so on, as pandas names columns by default.
fn are_positions(labels: &[&[u8]]) -> bool {
    labels.iter().enumerate().all(|(at, label)| *label == at.to_string().as_bytes())
}

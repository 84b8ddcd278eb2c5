//! Finds the header among the first rows of a table. Does no I/O.
//!
//! The first row is the header, unless rows below it do not fit it and a later, fuller row of names fits what follows.
//! The rows above that one are skipped only if they cannot reasonably be data; otherwise the user is asked.

use std::collections::HashSet;

use super::tokenizer::Cells;

/// Rows above the header that are searched past.
const PREAMBLE_ROWS_MAX: usize = 50;

/// Rows below a candidate that must fit it.
const WITNESS_ROWS: usize = 5;

/// How comment lines and Markdown's code fences begin.
const MARKUP: [&[u8]; 4] = [b"#", b"//", b"--", b"```"];

/// What is above the header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Preamble {
    None,
    /// Lines that can be skipped.
    Title,
    /// Lines that may be data, or may be the real header.
    Doubtful,
}

/// Where the header is, and how well the sample fits it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) preamble: Preamble,
    /// The line of the first row that is not blank.
    pub(super) first_line: u64,
    pub(super) header_line: u64,
    /// Cells in the header, with or without a name.
    pub(super) width: usize,
    /// Whether the header is the first row, and the next row, if any, fits it.
    pub(super) is_plain: bool,
    /// Rows below the header that fit it.
    pub(super) fitting: usize,
    /// Whether a space follows each delimiter in the header.
    pub(super) is_padded: bool,
    /// Whether the rows above and below the header look like anything but a column of values.
    pub(super) has_evidence: bool,
}

/// The layout of `rows`, none of which is blank; `None` if there are no rows.
///
/// With `is_ragged`, rows may differ in length. With `is_fixed`, the first row is the header.
pub(super) fn find(rows: &[Cells], is_ragged: bool, is_fixed: bool) -> Option<Layout> {
    let first = rows.first()?;
    let fits = |header: &Cells, row: &Cells| {
        (is_ragged || row.len() == header.len()) && has_names_for(header, row)
    };
    let misfit = rows.iter().position(|row| !fits(first, row)).filter(|_| !is_fixed);
    let is_header = |index: &usize| {
        let (above, row, below) = (&rows[..*index], &rows[*index], &rows[index + 1..]);
        let count = filled(row).count();
        !below.is_empty()
            && above.iter().all(|other| filled(other).count() < count)
            && are_names(row)
            && below.iter().take(WITNESS_ROWS).all(|other| fits(row, other))
    };
    let index = misfit
        .and_then(|_| (1..rows.len().min(PREAMBLE_ROWS_MAX + 1)).find(is_header))
        .unwrap_or(0);
    let (above, header, below) = (&rows[..index], &rows[index], &rows[index + 1..]);
    let has_numbers = |row: &Cells| filled(row).any(is_number);
    let has_contrast = !has_numbers(header) && below.first().is_some_and(has_numbers);
    let mut later_names = header.iter().skip(1).filter(|name| !name.is_empty()).peekable();
    Some(Layout {
        preamble: preamble(above, header, has_contrast),
        first_line: first.line,
        header_line: header.line,
        width: header.len(),
        is_plain: index == 0 && below.first().is_none_or(|row| fits(header, row)),
        fitting: below.iter().filter(|row| fits(header, row)).count(),
        is_padded: later_names.peek().is_some() && later_names.all(|name| name.starts_with(b" ")),
        has_evidence: has_contrast
            || header.follows_gap
            || above.iter().any(|row| is_markup(row) || is_prose(row)),
    })
}

/// `has_contrast` says that the header has no numbers and the row below it has.
fn preamble(above: &[Cells], header: &Cells, has_contrast: bool) -> Preamble {
    if above.is_empty() {
        return Preamble::None;
    }
    let wide_rows = above.iter().filter(|row| filled(row).count() > 1).count();
    // Two rows of several cells may be a table of their own.
    let is_title = match header.follows_gap {
        true => wide_rows <= 1,
        // A single word may be the name of a column whose values contain the delimiter.
        false => {
            let is_phrase = |row: &Cells| is_prose(row) || row.len() > 1;
            matches!(above, [title] if is_phrase(title) && !is_markup(title))
                && wide_rows == 0
                && has_contrast
        }
    };
    if is_title { Preamble::Title } else { Preamble::Doubtful }
}

fn filled(row: &Cells) -> impl Iterator<Item = &[u8]> {
    row.iter().map(<[u8]>::trim_ascii).filter(|cell| !cell.is_empty())
}

/// Whether each value of `row` is below a name.
fn has_names_for(header: &Cells, row: &Cells) -> bool {
    let mut names = header.iter();
    row.iter().all(|cell| {
        let is_named = names.next().is_some_and(|name| !name.trim_ascii().is_empty());
        is_named || cell.trim_ascii().is_empty()
    })
}

/// Later names may be numbers, such as years.
fn are_names(row: &Cells) -> bool {
    let mut seen = HashSet::new();
    !filled(row).next().is_some_and(is_number) && filled(row).all(|name| seen.insert(name))
}

/// Whether a cell is a number, date or time, in any locale.
fn is_number(cell: &[u8]) -> bool {
    cell.iter().any(u8::is_ascii_digit)
        && cell.iter().all(|byte| byte.is_ascii_digit() || b"+-.,:/ ".contains(byte))
}

fn is_prose(row: &Cells) -> bool {
    filled(row).any(|cell| cell.contains(&b' '))
}

fn is_markup(row: &Cells) -> bool {
    filled(row).next().is_some_and(|cell| MARKUP.iter().any(|mark| cell.starts_with(mark)))
}

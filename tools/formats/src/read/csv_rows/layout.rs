//! Finds the header among the first rows of a table. Does no I/O.
//!
//! The first row is the header, unless rows below it do not fit it and a later, fuller row of names fits what follows.
//! The user is then asked whether to skip the rows above that one.
//! A header may lack names for the row index of a data frame, which pandas and R write by default.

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
    /// Lines that read like a title.
    Title,
    /// Lines that may be data, or may be the real header.
    Doubtful,
}

/// The columns that label the rows and have no name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Index {
    #[default]
    None,
    /// Those with an empty name among so many first columns.
    Unnamed(usize),
    /// The first column, for which the header has no cell, as in R's `write.table`.
    Omitted,
}

/// How the rows are to be read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    pub(super) delimiter: u8,
    /// Whether rows may differ in length.
    pub(super) is_ragged: bool,
    /// Whether the first row is the header.
    pub(super) is_fixed: bool,
}

/// Where the header is, and how well the sample fits it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) preamble: Preamble,
    /// The line of the first row that is not blank.
    pub(super) first_line: u64,
    pub(super) header_line: u64,
    /// Columns, with or without a name.
    pub(super) width: usize,
    pub(super) index: Index,
    /// Whether the header continues in the next row.
    pub(super) is_stacked: bool,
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
pub(super) fn find(rows: &[Cells], rules: Rules) -> Option<Layout> {
    let (named, at) = search(rows, rules, |_, _| Index::None)?;
    let (indexed, indexed_at) = search(rows, rules, |header, below| index(header, below, rules))?;
    let has_index = indexed.index != Index::None
        && (at <= indexed_at || !precedes_header(&rows[indexed_at..], at - indexed_at, &named));
    Some(if has_index { indexed } else { named })
}

/// Whether the first row, which looks like a header with an index, is rather text above the header of `named` at `at`.
fn precedes_header(rows: &[Cells], at: usize, named: &Layout) -> bool {
    let has_number_as_label = |row: &Cells| row.iter().next().is_some_and(is_number);
    match named.preamble {
        // A single word above labels and values is the name of a Series.
        Preamble::Title => {
            rows[at].follows_gap
                || is_prose(&rows[0]) && !has_missing(&rows[at])
                || rows.get(at + 1).is_some_and(has_number_as_label)
        }
        _ => at == 1 && has_contrast(&rows[at..]) && !has_missing(&rows[at]),
    }
}

/// The layout, and the position of its header. `index_of` gives the index of a header and the rows below it.
fn search(
    rows: &[Cells],
    rules: Rules,
    index_of: impl Fn(&Cells, &[Cells]) -> Index,
) -> Option<(Layout, usize)> {
    let first = rows.first()?;
    let fitting = |at: usize| {
        let (header, below) = (&rows[at], &rows[at + 1..]);
        let index = index_of(header, below);
        below.iter().map(move |row| fits(header, index, row, rules))
    };
    let has_misfit = !rules.is_fixed && !fitting(0).all(|fits| fits);
    let is_header = |index: &usize| {
        let (above, row, below) = (&rows[..*index], &rows[*index], &rows[index + 1..]);
        let count = filled(row).count();
        !below.is_empty()
            && above.iter().all(|other| filled(other).count() < count)
            && are_names(row)
            && fitting(*index).take(WITNESS_ROWS).all(|fits| fits)
    };
    let candidates = if has_misfit { rows.len().min(PREAMBLE_ROWS_MAX + 1) } else { 0 };
    let at = (1..candidates).find(is_header).unwrap_or(0);
    let (above, header, below) = (&rows[..at], &rows[at], &rows[at + 1..]);
    let (index, has_contrast) = (index_of(header, below), has_contrast(&rows[at..]));
    let mut later_names = header.iter().skip(1).filter(|name| !name.is_empty()).peekable();
    let layout = Layout {
        preamble: preamble(above, header, has_contrast),
        first_line: first.line,
        header_line: header.line,
        width: header.len() + usize::from(index == Index::Omitted),
        index,
        is_stacked: at == 0 && index == Index::None && !rules.is_fixed && is_stacked(rows),
        is_plain: at == 0 && fitting(at).next().unwrap_or(true),
        fitting: fitting(at).filter(|fits| *fits).count(),
        is_padded: later_names.peek().is_some() && later_names.all(|name| name.starts_with(b" ")),
        has_evidence: has_contrast
            || header.follows_gap
            || above.iter().any(|row| is_markup(row) || is_prose(row)),
    };
    Some((layout, at))
}

/// The index of a table. Empty names after the last name are no index, nor are those above an empty margin.
fn index(header: &Cells, below: &[Cells], rules: Rules) -> Index {
    let Some(first) = below.first() else { return Index::None };
    if !rules.is_ragged && first.len() == header.len() + 1 {
        let has_labels = has_row_names(header, below, rules.delimiter);
        return if has_labels { Index::Omitted } else { Index::None };
    }
    let names = header.iter().enumerate().filter(|(_, name)| !is_empty(name));
    let named_end = names.last().map_or(0, |(at, _)| at);
    let width = |row: &Cells| {
        let cells = header.iter().zip(row.iter()).take(named_end).enumerate();
        let labels = cells.filter(|(_, (name, cell))| is_empty(name) && !is_empty(cell));
        labels.last().map(|(at, _)| at + 1)
    };
    let widest = width(first).and_then(|_| below.iter().filter_map(width).max());
    widest.map_or(Index::None, Index::Unnamed)
}

/// Whether each row has one cell too many because it begins with its name, and not because of a stray delimiter.
fn has_row_names(header: &Cells, below: &[Cells], delimiter: u8) -> bool {
    // R quotes all names by default. Otherwise, only a tab is unlikely to be part of a value.
    let is_quoted = (0..header.len()).all(|at| header.is_quoted(at))
        && below.iter().all(|row| row.is_quoted(0));
    let mut seen = HashSet::new();
    let has_label =
        |row| Cells::iter(row).next().is_some_and(|label| !is_empty(label) && seen.insert(label));
    (is_quoted || delimiter == b'\t' && header.len() > 1)
        && !header.iter().any(is_empty)
        && below.iter().all(|row| row.len() == header.len() + 1)
        && below.iter().all(has_label)
        && below.iter().any(|row| row.iter().last().is_some_and(|cell| !is_empty(cell)))
}

/// Whether the first two rows both name all columns but the first, as pandas writes columns with several levels.
fn is_stacked(rows: &[Cells]) -> bool {
    let starts_empty = |row: &Cells| row.iter().next().is_some_and(is_empty);
    let is_level = |row: &Cells| {
        starts_empty(row) && !row.iter().skip_while(|cell| is_empty(cell)).any(is_empty)
    };
    matches!(rows, [upper, lower, rest @ ..] if is_level(upper)
        && is_level(lower)
        && !filled(lower).any(is_number)
        && rest.iter().take(2).any(|row| !starts_empty(row)))
}

/// Whether the first row has no numbers and the second has.
fn has_contrast(rows: &[Cells]) -> bool {
    let has_numbers = |row: &Cells| filled(row).any(is_number);
    matches!(rows, [first, second, ..] if !has_numbers(first) && has_numbers(second))
}

/// Whether a row lacks a value, which explains why it has no numbers.
fn has_missing(row: &Cells) -> bool {
    row.iter().any(|cell| is_empty(cell) || cell == b"NA")
}

fn is_empty(cell: &[u8]) -> bool {
    cell.trim_ascii().is_empty()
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

/// Whether `row` has the header's width, and each of its values is below a name or in the index.
fn fits(header: &Cells, index: Index, row: &Cells, rules: Rules) -> bool {
    let labels = match index {
        Index::None => 0,
        Index::Unnamed(width) => width,
        Index::Omitted => return row.len() == header.len() + 1,
    };
    let mut names = header.iter().skip(labels);
    let has_name = |cell| names.next().is_some_and(|name| !is_empty(name)) || is_empty(cell);
    (rules.is_ragged || row.len() == header.len()) && row.iter().skip(labels).all(has_name)
}

/// Later names may be numbers, such as years.
fn are_names(row: &Cells) -> bool {
    let mut seen = HashSet::new();
    !filled(row).next().is_some_and(is_number) && filled(row).all(|name| seen.insert(name))
}

/// Whether a cell is a number, date or time, in any locale.
pub(super) fn is_number(cell: &[u8]) -> bool {
    cell.iter().any(u8::is_ascii_digit)
        && cell.iter().all(|byte| byte.is_ascii_digit() || b"+-.,:/ ".contains(byte))
}

fn is_prose(row: &Cells) -> bool {
    filled(row).any(|cell| cell.contains(&b' '))
}

fn is_markup(row: &Cells) -> bool {
    filled(row).next().is_some_and(|cell| MARKUP.iter().any(|mark| cell.starts_with(mark)))
}

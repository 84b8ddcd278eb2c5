//! Decides the delimiter and the header line from the start of a table.
//!
//! The delimiter is `--delimiter`, or else that of a `sep=` line, or else the one under which the sample is a table.
//! If two delimiters do equally well and the file's extension names neither, the file is refused.

use std::cmp::Reverse;
use std::io::{self, BufRead};

use jangbu_wire::text::line_ends;

use super::Source;
use super::header::{self, Verdict};
use super::layout::{self, Index, Layout, Preamble, Rules};
use super::tokenizer::{Cells, Dialect, Tokenizer};
use crate::read::input::{Bad, FirstHeader, Options};

/// In order of preference.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// The sample has this size, or more if it would otherwise hold too few lines.
const SAMPLE_BYTES: usize = 64 << 10;
const SAMPLE_ROWS_MAX: usize = 200;

/// The part of a cell that a message quotes.
const QUOTED_CHARS_MAX: usize = 40;

/// The start of a table.
#[derive(Debug)]
pub(super) struct Start {
    /// Text that was consumed and has yet to be read as rows.
    pub(super) sample: Vec<u8>,
    /// The number of the sample's first line.
    pub(super) line: u64,
    pub(super) dialect: Dialect,
    /// Rows that begin above this line are skipped.
    pub(super) header_line: u64,
    pub(super) index: Index,
}

/// Consumes the lines of `--skip-lines` and a sample, and decides how to read the table.
pub(super) fn detect(
    from: &mut impl BufRead,
    source: Source,
    options: &Options,
) -> Result<Start, Bad> {
    let (args, is_sheet) = (&options.args, source == Source::Sheet);
    let skipped = args.skip_lines.unwrap_or(0);
    let line = skipped.saturating_add(1);
    let has_more = skip_lines(from, skipped, is_sheet)?;
    if !has_more && args.columns.is_empty() {
        return Err((0, format!("there is no header below the {skipped} lines of --skip-lines")));
    }
    let (mut sample, is_whole) = read_sample(from, line, source, options)?;
    let mut given = args.delimiter.and_then(|delimiter| u8::try_from(delimiter).ok());
    if is_sheet {
        given = Some(b',');
    } else if let Some(declared) = declared_delimiter(&sample) {
        // The line end stays, as an empty first line.
        sample.drain(..sample.iter().position(is_line_end).unwrap_or(sample.len()));
        given = given.or(Some(declared));
    }
    let has_quotes = is_sheet || !args.no_quotes;
    let dialect = |delimiter| Dialect { delimiter, has_quotes, is_padded: false, is_sheet };
    let whole_lines = match sample.iter().rposition(is_line_end) {
        Some(end) if !is_whole => &sample[..=end],
        _ => &sample[..],
    };
    let rows_with =
        |delimiter| sample_rows(whole_lines, dialect(delimiter), line, options.row_bytes_max);
    if !args.columns.is_empty() {
        let dialect = dialect(fit_columns(rows_with, given, options)?);
        return Ok(Start { sample, line, dialect, header_line: line, index: Index::None });
    }
    let is_fixed = args.skip_lines.is_some() || args.has_header;
    let try_with = |delimiter| {
        layout::find(&rows_with(delimiter), Rules { delimiter, is_ragged: is_sheet, is_fixed })
    };
    let (delimiter, layout) = match given {
        Some(delimiter) => (delimiter, try_with(delimiter)),
        None => choose(try_with, options.delimiter_hint)?,
    };
    let mut dialect = dialect(delimiter);
    let mut header_line = line;
    if let Some(layout) = layout {
        check_preamble(&layout, options)?;
        if !args.has_header {
            check_header(&rows_with(delimiter), layout.index, options)?;
        }
        dialect.is_padded = layout.is_padded && !is_sheet && delimiter != b' ';
        header_line = layout.header_line;
    }
    let index = layout.map_or(Index::None, |layout| layout.index);
    Ok(Start { sample, line, dialect, header_line, index })
}

/// Picks the delimiter. `try_with` gives the layout under one, or `None` if not even one row can be read.
fn choose(
    try_with: impl Fn(u8) -> Option<Layout>,
    hint: Option<u8>,
) -> Result<(u8, Option<Layout>), Bad> {
    // Spaces divide only the default output of R's `write.table`, which its quotes identify.
    if let Some(layout) = try_with(b' ').filter(|it| it.index == Index::Omitted && it.is_plain) {
        return Ok((b' ', Some(layout)));
    }
    let default = hint.unwrap_or(b',');
    let usual = try_with(default);
    if hint.is_some() && usual.is_some_and(|layout| layout.width > 1 && layout.is_plain) {
        return Ok((default, usual));
    }
    let is_one_column = usual.is_some_and(|layout| layout.width == 1 && layout.is_plain);
    let mut tables: Vec<(u8, Layout)> = DELIMITERS
        .into_iter()
        .filter_map(|delimiter| Some((delimiter, try_with(delimiter)?)))
        .filter(|(_, layout)| layout.width > 1)
        // A column of values such as `a|b` is not a table below a title.
        .filter(|(_, layout)| {
            !is_one_column || layout.preamble == Preamble::None || layout.has_evidence
        })
        .collect();
    let rank = |layout: &Layout| (layout.is_plain, layout.fitting);
    tables.sort_by_key(|(delimiter, layout)| (Reverse(rank(layout)), *delimiter != default));
    match tables[..] {
        [] => Ok((default, usual)),
        [(one, best), (other, next), ..]
            if rank(&best) == rank(&next)
                && best.header_line == next.header_line
                && (best.is_plain || best.fitting > 0) =>
        {
            Err((best.header_line, ambiguous(one, other)))
        }
        [(delimiter, best), ..] => Ok((delimiter, Some(best))),
    }
}

/// Picks the delimiter under which most rows have the width of `--columns`, unless it is `given`.
fn fit_columns(
    rows_with: impl Fn(u8) -> Vec<Cells>,
    given: Option<u8>,
    options: &Options,
) -> Result<u8, Bad> {
    let (names, hint) = (&options.args.columns, options.delimiter_hint);
    let fitting =
        |delimiter: u8| rows_with(delimiter).iter().filter(|row| row.len() == names.len()).count();
    let delimiter = match given {
        Some(delimiter) => delimiter,
        None if names.len() == 1 => hint.unwrap_or(b','),
        None => {
            let mut ranked = DELIMITERS.map(|delimiter| (fitting(delimiter), delimiter));
            ranked.sort_by_key(|(count, delimiter)| (Reverse(*count), Some(*delimiter) != hint));
            let [(best, one), (next, other), ..] = ranked;
            if best > 0 && best == next && Some(one) != hint {
                return Err((0, ambiguous(one, other)));
            }
            one
        }
    };
    let is_header = |row: &&Cells| {
        row.iter().map(<[u8]>::trim_ascii).eq(names.iter().map(|name| name.trim().as_bytes()))
    };
    if let Some(row) = rows_with(delimiter).first().filter(is_header) {
        let reason = "this row is a header with the names of --columns; omit the flag";
        return Err((row.line, reason.to_owned()));
    }
    Ok(delimiter)
}

fn ambiguous(one: u8, other: u8) -> String {
    let (one, other) = (char::from(one), char::from(other));
    format!(
        "both {one:?} and {other:?} divide this file into columns; choose with \
         --delimiter {one:?} or --delimiter {other:?}"
    )
}

/// Refuses a first row that may be data, which would be lost as a header.
fn check_header(rows: &[Cells], index: Index, options: &Options) -> Result<(), Bad> {
    let Some((first, below)) = rows.split_first() else { return Ok(()) };
    let is_repeated = options.first_header.get().is_some_and(|earlier| {
        let mut filled = first.iter().map(<[u8]>::trim_ascii).filter(|name| !name.is_empty());
        filled.all(|name| earlier.names.contains(&name.to_ascii_lowercase()))
    });
    let is_known =
        |name: &[u8]| is_repeated || str::from_utf8(name).is_ok_and(|it| options.names_column(it));
    let quoted = |cell: &[u8]| {
        let text: String = String::from_utf8_lossy(cell).chars().take(QUOTED_CHARS_MAX).collect();
        if text.is_empty() { "an empty cell".to_owned() } else { format!("{text:?}") }
    };
    let doubt = match header::judge(first, below, index, is_known) {
        Verdict::Data(value) => format!("looks like data ({}), not like a header", quoted(value)),
        Verdict::Unknown => {
            let start = quoted(first.iter().next().unwrap_or_default());
            format!("could be data or a header (it begins with {start})")
        }
        verdict => return compare_header(first, verdict == Verdict::Header, options),
    };
    let reason = format!(
        "the first row {doubt}; name the columns with --columns NAME,NAME,..., or add --has-header \
         if it is the header"
    );
    Err((first.line, reason))
}

/// Refuses a header that shares no name with that of the run's first table, unless both are clearly headers.
fn compare_header(row: &Cells, is_clear: bool, options: &Options) -> Result<(), Bad> {
    let names = || {
        let filled = row.iter().map(<[u8]>::trim_ascii).filter(|name| !name.is_empty());
        filled.map(<[u8]>::to_ascii_lowercase)
    };
    let first = options.first_header.get_or_init(|| FirstHeader {
        file: options.name.clone(),
        names: names().collect(),
        is_clear,
    });
    if first.file == options.name
        || first.is_clear && is_clear
        || names().any(|name| first.names.contains(&name))
    {
        return Ok(());
    }
    let reason = format!(
        "the first row has no name in common with that of {}, so one of them may be data; load files \
         without a header separately with --columns NAME,NAME,..., or add --has-header if all have one",
        first.file
    );
    Err((row.line, reason))
}

fn check_preamble(layout: &Layout, options: &Options) -> Result<(), Bad> {
    let (first, header) = (layout.first_line, layout.header_line);
    let last = header.saturating_sub(1);
    let lines =
        if first == last { format!("line {first}") } else { format!("lines {first} to {last}") };
    if layout.is_stacked {
        let reason = "the header has several rows, as pandas writes columns with several levels; \
                      join them into one row of unique names";
        return Err((header, reason.to_owned()));
    }
    if layout.preamble != Preamble::None {
        let reason = format!(
            "the header seems to be on line {header}; use --skip-lines {last} to skip {lines} \
             above it, --has-header if line {first} is the header, or --columns if there is none"
        );
        return Err((first, reason));
    }
    if layout.index == Index::Omitted {
        options.warn("the header has no name for the first column, which is read as row names");
    }
    Ok(())
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

/// The delimiter of a first line such as `sep=;`, which Excel understands.
fn declared_delimiter(sample: &[u8]) -> Option<u8> {
    let line = sample.split(is_line_end).next()?;
    let line = line.strip_prefix(b"\"").and_then(|line| line.strip_suffix(b"\"")).unwrap_or(line);
    let (name, rest) = line.split_at_checked(4)?;
    let (delimiter, padding) = rest.split_first()?;
    let is_declaration = name.eq_ignore_ascii_case(b"sep=")
        && (*delimiter == b'\t' || *delimiter == b' ' || delimiter.is_ascii_punctuation())
        && *delimiter != b'"'
        && padding.iter().all(|byte| byte == delimiter);
    is_declaration.then_some(*delimiter)
}

/// Consumes `count` lines, or rows of a worksheet. Returns false if that leaves no input.
fn skip_lines(from: &mut impl BufRead, count: u64, is_sheet: bool) -> Result<bool, Bad> {
    if count == 0 {
        return Ok(true);
    }
    let (mut skipped, mut is_after_cr, mut is_quoted) = (0, false, false);
    loop {
        let chunk = from.fill_buf().map_err(|error| (skipped + 1, error.to_string()))?;
        let Some(&byte) = chunk.first() else { return Ok(false) };
        let ends_crlf = is_after_cr && byte == b'\n';
        if skipped == count && !ends_crlf {
            return Ok(true);
        }
        from.consume(1);
        is_quoted ^= is_sheet && byte == b'"';
        is_after_cr = byte == b'\r';
        skipped += u64::from(is_line_end(&byte) && !ends_crlf && !is_quoted);
    }
}

/// Reads the sample, which begins at `line`, and returns whether it is all of the input.
///
/// From a pipe it takes only the header and one row, which is when the first record is due, and what came with them.
fn read_sample(
    from: &mut impl BufRead,
    line: u64,
    source: Source,
    options: &Options,
) -> Result<(Vec<u8>, bool), Bad> {
    let bytes_max = options.row_bytes_max.max(SAMPLE_BYTES);
    let (mut sample, mut lines, mut has_text) = (Vec::new(), 0, false);
    loop {
        let chunk =
            from.fill_buf().map_err(|error| (line + line_ends(&sample), error.to_string()))?;
        if chunk.is_empty() {
            return Ok((sample, true));
        }
        for byte in chunk {
            lines += usize::from(has_text && is_line_end(byte));
            has_text = !is_line_end(byte);
        }
        sample.extend_from_slice(chunk);
        let used = chunk.len();
        from.consume(used);
        let has_row = lines >= 2
            && (lines > 2 || declared_delimiter(&sample).is_none())
            && (source == Source::Pipe || sample.len() >= SAMPLE_BYTES);
        if has_row || sample.len() >= bytes_max {
            return Ok((sample, false));
        }
    }
}

/// The first rows that are not blank, up to the first error.
fn sample_rows(sample: &[u8], dialect: Dialect, line: u64, row_bytes_max: usize) -> Vec<Cells> {
    let from = io::BufReader::new(sample);
    let mut from = Tokenizer::new(from, dialect, line, row_bytes_max);
    let (mut rows, mut cells, mut follows_gap) = (Vec::new(), Cells::default(), false);
    while rows.len() < SAMPLE_ROWS_MAX && from.read(&mut cells).unwrap_or(false) {
        let is_blank = cells.is_blank();
        if !is_blank {
            cells.follows_gap |= follows_gap;
            rows.push(std::mem::take(&mut cells));
        }
        follows_gap = is_blank;
    }
    rows
}

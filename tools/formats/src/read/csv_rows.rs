//! Rows of a table as JSON objects, by the names in its header.
//!
//! Invariants:
//! - A file whose delimiter or header is in doubt is refused before its first row is returned.
//! - No value or line is dropped without an error, except for row numbers that the schema has no field for.
//!
//! Not here: splitting text into cells (`tokenizer.rs`), finding the delimiter (`dialect.rs`) and the header
//! (`layout.rs`, `header.rs`), what pandas and R do differently (`frame.rs`), reading spreadsheets (`workbook.rs`).

mod dialect;
mod frame;
mod header;
mod layout;
#[cfg(test)]
pub(super) mod tests;
mod tokenizer;

use std::collections::HashSet;
use std::io::{BufRead, Chain, Cursor, Read};

use anyhow::bail;
use bytes::Bytes;
use jangbu_client::Record;
use jangbu_terminal::explain::BadUsage;

use super::dumps::{self, Layout};
use super::encode::{Encoder, Step, Unencoded, encoded};
use super::input::{Bad, Options, Reader, Row, Text, encoding_hint, looks_binary};
use super::records;
use frame::Frame;
use tokenizer::{Cells, Tokenizer};

/// Columns that a message lists.
const LISTED_MAX: usize = 100;

/// First cells that mark the last row as a sum of the others.
const TOTALS: [&str; 5] = ["total", "totals", "total:", "grand total", "sum"];

/// Opens delimited text and reads its header.
pub(super) fn open(text: Text, options: &Options) -> anyhow::Result<Box<dyn Reader>> {
    let source = if text.is_live() { Source::Pipe } else { Source::File };
    Ok(encoded(CsvRows::open(text, source, options)?, options))
}

/// Opens a worksheet that was converted to CSV. Its rows may be shorter than the header.
pub(super) fn open_sheet(
    from: impl BufRead + 'static,
    options: &Options,
) -> anyhow::Result<Box<dyn Reader>> {
    Ok(encoded(CsvRows::open(from, Source::Sheet, options)?, options))
}

/// The bytes that a cell of an exported record stands for.
pub(super) fn bytes(cell: &str) -> Result<Option<Bytes>, String> {
    match cell.strip_prefix("base64:") {
        None if cell.is_empty() => Ok(None),
        None => Ok(Some(Bytes::copy_from_slice(cell.as_bytes()))),
        Some(text) => records::from_base64(text).map(Some),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    File,
    /// Reading ahead may block for any length of time.
    Pipe,
    Sheet,
}

enum Key {
    None,
    Column(usize),
    /// The value of a partition directory.
    Constant(Option<Bytes>),
}

struct CsvRows<R> {
    /// The sample that detection consumed, then the rest.
    from: Tokenizer<Chain<Cursor<Vec<u8>>, R>>,
    source: Source,
    cells: Cells,
    columns: Vec<String>,
    frame: Frame,
    /// For each column, a comma and the JSON text before its value; empty if it has no name or is left out.
    prefixes: Vec<Vec<u8>>,
    /// The JSON text after the last value, with the partition columns.
    suffix: Vec<u8>,
    /// Scratch space for the object, so that each value is allocated once, at its size.
    object: Vec<u8>,
    key: Key,
    /// Set if the rows are exported records.
    records: Option<Layout>,
    /// The line of the latest row, if that row looks like a sum.
    total_line: Option<u64>,
    options: Options,
}

impl<R: BufRead> CsvRows<R> {
    fn open(mut from: R, source: Source, options: &Options) -> anyhow::Result<Self> {
        let bad = |(line, reason): Bad| options.bad(line, reason);
        let start = dialect::detect(&mut from, source, options).map_err(bad)?;
        let from = Cursor::new(start.sample).chain(from);
        let mut from = Tokenizer::new(from, start.dialect, start.line, options.row_bytes_max);
        let mut cells = Cells::default();
        let mut columns = given_names(&options.args.columns)?;
        while columns.is_empty() && from.row(&mut cells, options).map_err(bad)? {
            if cells.line >= start.header_line && !cells.is_blank() {
                columns = names(&cells).map_err(|reason| bad((cells.line, reason)))?;
                break;
            }
        }
        let frame = Frame::new(&mut columns, &cells, start.index, start.dialect, options);
        let key = find_key(&columns, options)?;
        let records = dumps::table(&columns, options)?;
        Ok(Self {
            from,
            source,
            cells,
            prefixes: prefixes(&columns, &frame),
            suffix: suffix(&columns, options),
            columns,
            frame,
            object: Vec::new(),
            key,
            records,
            total_line: None,
            options: options.clone(),
        })
    }

    fn row(&mut self) -> Result<Row, String> {
        let (cells, width) = (&mut self.cells, self.columns.len());
        if self.source == Source::Sheet {
            cells.pad(width);
        } else if cells.len() != width {
            return Err(wrong_width(cells.len(), width, &self.options));
        }
        let (cells, line) = (&*cells, cells.line);
        let text = cells.text().map_err(|at| not_utf8(&self.columns, cells, at))?;
        let value = |index| self.frame.value(cells, index, text.get(index));
        self.object.clear();
        for (index, cell) in text.iter().enumerate() {
            match self.prefixes.get(index).filter(|prefix| !prefix.is_empty()) {
                Some(_) if self.records.is_some() => {}
                Some(prefix) => {
                    self.object.extend_from_slice(prefix);
                    push_json(&mut self.object, value(index).as_deref());
                }
                None if cell.trim().is_empty() => {}
                None if self.frame.omits(index) => check_row_number(cell, &self.columns[index])?,
                None => return Err(nameless(index)),
            }
        }
        if let Some(layout) = &self.records {
            return records::row(line, |name| {
                layout.place(name).map_or(Ok(None), |index| bytes(text.get(index)))
            });
        }
        self.object.extend_from_slice(&self.suffix);
        // The header has a name, so the object begins with the comma of a member.
        self.object[0] = b'{';
        let is_total = TOTALS.iter().any(|word| word.eq_ignore_ascii_case(text.get(0)));
        self.total_line = is_total.then_some(line);
        let key = match &self.key {
            Key::None => None,
            Key::Column(index) => value(*index).map(|key| Bytes::from(key.into_owned())),
            Key::Constant(key) => key.clone(),
        };
        let record = Record::new(key, Bytes::copy_from_slice(&self.object));
        Ok(Row { record, partition: None, line })
    }
}

impl<R: BufRead> Unencoded for CsvRows<R> {
    fn step(&self) -> Step {
        if self.records.is_some() { Encoder::exported } else { Encoder::csv }
    }
}

impl<R: BufRead> Reader for CsvRows<R> {
    fn next(&mut self) -> Result<Option<Row>, Bad> {
        // In a file of one column, `""` is a value like any other.
        let keeps_blanks = self.columns.len() == 1 && self.source != Source::Sheet;
        while self.from.row(&mut self.cells, &self.options)? {
            if keeps_blanks || !self.cells.is_blank() {
                return self.row().map(Some).map_err(|reason| (self.cells.line, reason));
            }
        }
        if let Some(line) = self.total_line.take() {
            self.options.warn(&format!(
                "line {line} looks like a row of totals, but is treated like any other row"
            ));
        }
        Ok(None)
    }

    fn is_at_hand(&self) -> bool {
        self.source != Source::Pipe
    }

    fn has_records(&self) -> bool {
        self.records.is_some()
    }
}

/// The names in a header, each of which must be unique or empty.
fn names(header: &Cells) -> Result<Vec<String>, String> {
    let text = header.text().map_err(|index| {
        let hint = encoding_hint(header.iter().any(looks_binary));
        format!("the name of column {} is not valid UTF-8; {hint}", index + 1)
    })?;
    let mut seen = HashSet::with_capacity(header.len());
    let names = text.iter().map(str::trim);
    if let Some(name) = names.clone().find(|name| !name.is_empty() && !seen.insert(*name)) {
        return Err(format!(
            "the header has a duplicate column {name:?}; rename one, use --skip-lines N if the \
             header is further down, or --columns if there is none"
        ));
    }
    Ok(names.map(str::to_owned).collect())
}

/// The names of `--columns`.
fn given_names(names: &[String]) -> Result<Vec<String>, BadUsage> {
    let mut seen = HashSet::with_capacity(names.len());
    let names = names.iter().map(|name| name.trim());
    if names.clone().any(|name| name.is_empty() || !seen.insert(name)) {
        return Err(BadUsage("the names of --columns must be unique and not empty"));
    }
    Ok(names.map(str::to_owned).collect())
}

/// Refuses to leave out a cell of a row index that is more than a row number.
fn check_row_number(cell: &str, column: &str) -> Result<(), String> {
    if cell.trim().bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(());
    }
    Err(format!(
        "the row index has values, and the schema has no field {column:?} for them; add that field, \
         name the column in the header, or write the file without its index"
    ))
}

fn find_key(columns: &[String], options: &Options) -> anyhow::Result<Key> {
    let Some(name) = options.key() else { return Ok(Key::None) };
    if let Some(index) = columns.iter().position(|column| column == name) {
        return Ok(Key::Column(index));
    }
    if let Some(value) = options.columns.get(name) {
        return Ok(Key::Constant(value.map(|value| Bytes::from(value.to_owned()))));
    }
    let listed = columns[..columns.len().min(LISTED_MAX)].join(", ");
    let more = if columns.len() > LISTED_MAX { ", ..." } else { "" };
    bail!(
        "{} has no column {name:?}; available columns: {}{more}",
        options.name,
        jangbu_terminal::output::visible(&listed)
    )
}

fn prefixes(columns: &[String], frame: &Frame) -> Vec<Vec<u8>> {
    let prefix = |(index, column): (usize, &String)| {
        let mut prefix = Vec::new();
        if !column.is_empty() && !frame.omits(index) {
            push_name(&mut prefix, column);
        }
        prefix
    };
    columns.iter().enumerate().map(prefix).collect()
}

fn suffix(columns: &[String], options: &Options) -> Vec<u8> {
    let mut suffix = Vec::new();
    for (name, value) in options.columns.iter() {
        if !columns.iter().any(|column| column == name) {
            push_name(&mut suffix, name);
            push_json(&mut suffix, value);
        }
    }
    suffix.push(b'}');
    suffix
}

fn push_name(to: &mut Vec<u8>, name: &str) {
    to.push(b',');
    push_json(to, Some(name));
    to.push(b':');
}

fn push_json(to: &mut Vec<u8>, text: Option<&str>) {
    serde_json::to_writer(to, &text).expect("writing a string to a vector cannot fail");
}

fn wrong_width(found: usize, wanted: usize, options: &Options) -> String {
    let names = if options.args.columns.is_empty() { "the header" } else { "--columns" };
    let hint = match found > wanted {
        true => {
            "; quote values that contain the delimiter, set another with --delimiter, or name \
             the first column if it holds row names"
        }
        false => "",
    };
    format!("row has {found} columns but {names} has {wanted}{hint}")
}

fn nameless(index: usize) -> String {
    format!(
        "column {} has no name in the header; name it, or use --skip-lines N if the header is \
         further down",
        index + 1
    )
}

fn not_utf8(columns: &[String], row: &Cells, index: usize) -> String {
    let hint = encoding_hint(row.iter().any(looks_binary));
    match columns.get(index).filter(|name| !name.is_empty()) {
        Some(name) => format!("column {name:?} is not valid UTF-8; {hint}"),
        None => nameless(index),
    }
}

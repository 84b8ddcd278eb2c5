//! Rows of the input: lines, CSV, JSON lines or Parquet, each with the line it began at (or its number, of Parquet).

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, bail};
use bytes::Bytes;
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use jangbu_client::Record;

use super::csv_rows::CsvRows;
use super::encode::Encoder;
use super::files::Input;
use super::json::row as json_row;
use super::parquet::ParquetRows;
use crate::cli::{InputFormat, ProduceArgs};
use crate::explain::BadUsage;

/// The size of an XML file that is one value.
const DOCUMENT_BYTES_MAX: u64 = 256 << 20;

/// A row that cannot be sent, with its place.
#[derive(Debug)]
pub(crate) struct BadRow {
    file: String,
    line: u64,
    reason: String,
}

impl std::error::Error for BadRow {}

impl std::fmt::Display for BadRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}: {}", self.file, self.line, self.reason)
    }
}

/// The line and the reason of a bad row.
pub(super) type Bad = (u64, String);

/// A row to be sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Row {
    /// What is sent.
    pub record: Record,
    /// Where to, if that is said.
    pub partition: Option<i32>,
    /// The line it began at, counted from 1.
    pub line: u64,
}

/// How many bytes have been read.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counter(Arc<AtomicU64>);

impl Counter {
    /// The bytes read so far.
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// A file or standard input; what is read from it is counted.
struct Counted {
    from: Box<dyn Read + Send>,
    counter: Counter,
}

/// What rows are read from.
struct Source {
    from: Box<dyn Read + Send>,
    /// A row that is not there yet may take as long as it likes.
    is_live: bool,
}

impl Source {
    fn open(input: &Input, has_schema: bool, counter: &Counter) -> anyhow::Result<Self> {
        let (from, is_live): (Box<dyn Read + Send>, _) = match &input.path {
            None => (Box::new(io::stdin()), true),
            Some(path) => {
                let file =
                    File::open(path).with_context(|| format!("cannot open {}", input.name))?;
                let is_live = !file.metadata()?.is_file();
                (Box::new(file), is_live)
            }
        };
        let counted = Counted { from, counter: counter.clone() };
        let from: Box<dyn Read + Send> = match input.format {
            // Lines are bytes, whatever they mean.
            InputFormat::Lines if !has_schema => Box::new(counted),
            InputFormat::Xml => Box::new(counted),
            _ => Box::new(decoded(counted)),
        };
        Ok(Self { from, is_live })
    }
}

impl Read for Source {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.from.read(buf)
    }
}

impl Read for Counted {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let bytes = self.from.read(buf)?;
        self.counter.add(bytes as u64);
        Ok(bytes)
    }
}

/// Text as UTF-8 without a byte-order mark, which says so when it is UTF-16, as some spreadsheets write it.
fn decoded<R: Read>(from: R) -> DecodeReaderBytes<R, Vec<u8>> {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(from)
}

/// The rows of a source, one by one.
pub(crate) struct Rows {
    file: String,
    kind: Kind,
    encoder: Option<Arc<Encoder>>,
}

enum Kind {
    Lines {
        from: Lines,
        separator: Option<Vec<u8>>,
    },
    Json {
        from: Lines,
        key: Option<String>,
    },
    Csv {
        from: CsvRows<Source>,
        is_live: bool,
    },
    Parquet(ParquetRows),
    /// `None` once it is read.
    Xml(Option<Lines>),
}

/// A line's number and text.
type Line = (u64, Vec<u8>);

/// Lines without their ends.
struct Lines {
    from: BufReader<Source>,
    number: u64,
}

/// Whether the options fit the format.
pub(super) fn fits(
    format: InputFormat,
    key: Option<&str>,
    separator: Option<&str>,
) -> anyhow::Result<()> {
    if separator.is_some() && format != InputFormat::Lines {
        bail!(BadUsage(
            "--key-separator applies only to the lines format; for other formats use --key COLUMN"
        ));
    }
    if key.is_some() && matches!(format, InputFormat::Lines | InputFormat::Xml) {
        bail!(BadUsage(
            "--key applies only to csv, json and parquet; for lines use --key-separator, or add --format"
        ));
    }
    if separator == Some("") {
        bail!(BadUsage("--key-separator must not be empty"));
    }
    Ok(())
}

impl Rows {
    /// Opens an input, which the options fit: reads a header, and checks that the key column exists.
    pub(crate) fn open(
        input: &Input,
        args: &ProduceArgs,
        encoder: Option<Arc<Encoder>>,
        counter: &Counter,
    ) -> anyhow::Result<Self> {
        let (key, separator) = (args.key.as_deref(), args.key_separator.as_deref());
        let kind = match (input.format, &input.path) {
            (InputFormat::Parquet, Some(path)) => Kind::Parquet(
                ParquetRows::open(path, key, counter)
                    .and_then(|rows| rows.encoded(path, encoder.clone()))
                    .with_context(|| format!("cannot read {}", input.name))?,
            ),
            (InputFormat::Parquet, None) => {
                bail!(BadUsage(
                    "Parquet cannot be read from standard input because its metadata is at the end; pass a file"
                ))
            }
            _ => {
                let has_schema = encoder.as_deref().is_some_and(Encoder::has_value_schema);
                let source = Source::open(input, has_schema, counter)?;
                Self::of(source, &input.name, input.format, key, separator, args.delimiter)?.kind
            }
        };
        let mut rows = Self { file: input.name.clone(), kind, encoder };
        if let (Kind::Csv { from, .. }, Some(encoder)) = (&mut rows.kind, &rows.encoder) {
            from.are_records &= encoder.takes_exports();
        }
        Ok(rows)
    }

    /// Rows that come one after the other.
    fn of(
        source: Source,
        file: &str,
        format: InputFormat,
        key: Option<&str>,
        separator: Option<&str>,
        delimiter: Option<char>,
    ) -> anyhow::Result<Self> {
        let kind = match format {
            InputFormat::Lines => Kind::Lines {
                from: Lines::new(source),
                separator: separator.map(|text| text.as_bytes().to_vec()),
            },
            InputFormat::Json => {
                Kind::Json { from: Lines::new(source), key: key.map(str::to_owned) }
            }
            InputFormat::Csv => {
                let is_live = source.is_live;
                Kind::Csv { from: CsvRows::open(source, file, key, delimiter)?, is_live }
            }
            InputFormat::Xml => Kind::Xml(Some(Lines::new(source))),
            InputFormat::Parquet => bail!("Parquet cannot be read as a stream"),
        };
        Ok(Self { file: file.to_owned(), kind, encoder: None })
    }

    /// Whether the next row is here already, or will be without waiting for whoever writes it.
    pub(super) fn is_at_hand(&self) -> bool {
        match &self.kind {
            Kind::Lines { from, .. } | Kind::Json { from, .. } => from.is_at_hand(),
            Kind::Csv { is_live, .. } => !is_live,
            Kind::Parquet(_) | Kind::Xml(_) => true,
        }
    }

    fn next_row(&mut self) -> Result<Option<Row>, Bad> {
        let encoder = self.encoder.as_deref();
        let encoded = |row: Row, encode: fn(&Encoder, Row) -> Result<Row, String>| match encoder {
            Some(encoder) => {
                let line = row.line;
                encode(encoder, row).map(Some).map_err(|reason| (line, reason))
            }
            None => Ok(Some(row)),
        };
        match &mut self.kind {
            Kind::Lines { from, separator } => loop {
                let Some((line, text)) = from.next()? else { return Ok(None) };
                if !(encoder.is_some_and(Encoder::has_value_schema) && text.trim_ascii().is_empty())
                {
                    return encoded(
                        split_line(text, separator.as_deref(), line)?,
                        Encoder::document,
                    );
                }
            },
            Kind::Json { from, key } => loop {
                let Some((line, text)) = from.next()? else { return Ok(None) };
                if !text.trim_ascii().is_empty() {
                    return match encoder {
                        Some(encoder) => encoder.json_line(text, line).map_err(|why| (line, why)),
                        None => json_row(text, key.as_deref(), line),
                    }
                    .map(Some);
                }
            },
            Kind::Csv { from, .. } => {
                let encode = if from.are_records { Encoder::exported } else { Encoder::csv };
                from.next()?.map_or(Ok(None), |row| encoded(row, encode))
            }
            Kind::Parquet(rows) => rows.next(),
            Kind::Xml(from) => {
                let Some(mut from) = from.take() else { return Ok(None) };
                let is_whole = |line: &[u8]| encoder.is_some_and(|encoder| encoder.accepts(line));
                let (text, has_more) = from.document(is_whole).map_err(|reason| (1, reason))?;
                if has_more {
                    self.kind = Kind::Lines { from, separator: None };
                }
                encoded(split_line(text, None, 1)?, Encoder::document)
            }
        }
    }
}

impl Iterator for Rows {
    type Item = Result<Row, BadRow>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.next_row().transpose()?;
        Some(row.map_err(|(line, reason)| BadRow { file: self.file.clone(), line, reason }))
    }
}

impl Lines {
    fn new(source: Source) -> Self {
        Self { from: BufReader::with_capacity(1 << 16, source), number: 0 }
    }

    fn is_at_hand(&self) -> bool {
        !self.from.get_ref().is_live || self.from.buffer().contains(&b'\n')
    }

    /// All of the input, or its first line if that `is_whole` document already. Also returns whether lines may follow.
    fn document(&mut self, is_whole: impl Fn(&[u8]) -> bool) -> Result<(Vec<u8>, bool), String> {
        let (mut text, mut from) = (Vec::new(), self.from.by_ref().take(DOCUMENT_BYTES_MAX));
        from.read_until(b'\n', &mut text).map_err(|error| error.to_string())?;
        self.number = 1;
        if is_whole(text.trim_ascii_end()) {
            text.truncate(text.trim_ascii_end().len());
            return Ok((text, true));
        }
        from.read_to_end(&mut text).map_err(|error| error.to_string())?;
        if from.limit() == 0 {
            return Err(format!("the document exceeds {DOCUMENT_BYTES_MAX} bytes"));
        }
        Ok((text, false))
    }

    fn next(&mut self) -> Result<Option<Line>, Bad> {
        let mut text = Vec::new();
        self.number += 1;
        let bytes = self.from.read_until(b'\n', &mut text);
        if bytes.map_err(|error| (self.number, error.to_string()))? == 0 {
            return Ok(None);
        }
        if text.last() == Some(&b'\n') {
            text.pop();
            if text.last() == Some(&b'\r') {
                text.pop();
            }
        }
        Ok(Some((self.number, text)))
    }
}

fn split_line(text: Vec<u8>, separator: Option<&[u8]>, line: u64) -> Result<Row, Bad> {
    let text = Bytes::from(text);
    let row = |key, value| Row { record: Record::new(key, value), partition: None, line };
    let Some(separator) = separator else { return Ok(row(None, text)) };
    let found = text.windows(separator.len()).position(|window| window == separator);
    let at = found.ok_or_else(|| {
        (line, format!("key separator {:?} not found", String::from_utf8_lossy(separator)))
    })?;
    let value = text.slice(at + separator.len()..);
    Ok(row(Some(text.slice(..at)), value))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::{Record, Row, Rows, Source, decoded, fits};
    use crate::cli::InputFormat;

    fn rows(
        text: &'static str,
        format: InputFormat,
        key: Option<&str>,
        separator: Option<&str>,
    ) -> anyhow::Result<Vec<Row>> {
        fits(format, key, separator)?;
        let from = Box::new(text.as_bytes());
        let source = Source { from, is_live: false };
        let rows = Rows::of(source, "file", format, key, separator, None)?;
        Ok(rows.collect::<Result<_, _>>()?)
    }

    fn row(key: Option<&'static str>, value: &'static str, line: u64) -> Row {
        Row { record: Record::new(key, value), partition: None, line }
    }

    #[test]
    fn lines_lose_their_ends_and_empty_ones_count() {
        let read = rows("a\r\n\nb", InputFormat::Lines, None, None).unwrap();
        assert_eq!(read, [row(None, "a", 1), row(None, "", 2), row(None, "b", 3)]);
    }

    #[test]
    fn a_separator_divides_at_its_first_place_and_its_absence_is_an_error() {
        let read = rows("k::v::w\n", InputFormat::Lines, None, Some("::")).unwrap();
        assert_eq!(read, [row(Some("k"), "v::w", 1)]);
        let error = rows("k:v\nbad\n", InputFormat::Lines, None, Some(":")).unwrap_err();
        assert_eq!(error.to_string(), "file:2: key separator \":\" not found");
    }

    #[test]
    fn marked_text_is_read_whatever_its_encoding() {
        let utf16 = |order: fn(u16) -> [u8; 2]| {
            "\u{feff}{\"n\":\"Zoë\"}\n".encode_utf16().flat_map(order).collect::<Vec<_>>()
        };
        let utf8 = "\u{feff}{\"n\":\"Zoë\"}\n".as_bytes().to_vec();
        for text in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), utf8] {
            let mut read = String::new();
            decoded(&text[..]).read_to_string(&mut read).unwrap();
            assert_eq!(read, "{\"n\":\"Zoë\"}\n");
        }
        let mut latin = Vec::new();
        decoded(&b"Zo\xeb"[..]).read_to_end(&mut latin).unwrap();
        assert_eq!(latin, b"Zo\xeb", "it is refused later, with its line");
    }

    #[test]
    fn a_json_line_is_sent_as_it_is_and_keyed_by_a_field() {
        let text = "{\"k\": \"a\", \"n\":1}\n\n{\"k\":7}\n{\"k\":null}\n";
        let read = rows(text, InputFormat::Json, Some("k"), None).unwrap();
        let keys: Vec<_> = read.iter().map(|row| row.record.key.as_deref()).collect();
        assert_eq!(keys, [Some(&b"a"[..]), Some(b"7"), None]);
        assert_eq!(read[0].record.value, Some("{\"k\": \"a\", \"n\":1}".into()));
    }

    #[test]
    fn a_bad_json_line_names_its_line() {
        let error = rows("{}\n{nope\n", InputFormat::Json, None, None).unwrap_err();
        assert!(error.to_string().starts_with("file:2: invalid JSON object"), "{error}");
        let error = rows("{}\n", InputFormat::Json, Some("k"), None).unwrap_err();
        assert_eq!(error.to_string(), "file:1: missing field \"k\"");
    }

    #[test]
    fn options_that_do_not_fit_the_format_are_refused() {
        assert!(rows("", InputFormat::Csv, None, Some(":")).is_err());
        assert!(rows("", InputFormat::Lines, Some("k"), None).is_err());
    }
}

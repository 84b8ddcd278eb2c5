//! The flags of `jangbu produce` that decide how input becomes records.

use std::str::FromStr;

use jangbu_client::{Compression, Header};
use jangbu_wire::text::Encoding;

/// Each field is the flag of the same name.
#[derive(Debug, Clone, Default)]
pub struct Flags {
    /// The format; `None` to detect it.
    pub format: Option<InputFormat>,
    /// What the rows are; `None` to tell from their fields.
    pub rows: Option<Rows>,
    /// The column that is the key.
    pub key: Option<String>,
    /// What separates key and value in a line.
    pub key_separator: Option<String>,
    /// Whether empty values are tombstones.
    pub tombstones: bool,
    /// The column delimiter; `None` to detect it.
    pub delimiter: Option<char>,
    /// Whether quotes are ordinary characters.
    pub no_quotes: bool,
    /// The names of the columns of a table without a header; empty if it has one.
    pub columns: Vec<String>,
    /// Whether the first row is the header even if it looks like data.
    pub has_header: bool,
    /// The sheet of a workbook, by name or position.
    pub sheet: Option<String>,
    /// Lines to skip at the start of each file.
    pub skip_lines: Option<u64>,
    /// The encoding of text without a byte-order mark.
    pub encoding: Option<InputEncoding>,
    /// Headers that every record gets.
    pub headers: Vec<Header>,
    /// The producer's codec, which affects the size limit.
    pub compression: Compression,
    /// The partition of all records.
    pub partition: Option<i32>,
    /// Whether records keep the partition that the input names.
    pub keep_partitions: bool,
    /// Records per second, which bounds a batch.
    pub rate: Option<u32>,
    /// The cell text that stands for null.
    pub null: Option<String>,
}

/// The format of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputFormat {
    /// Each line is a value.
    Lines,
    /// Delimited values with a header row.
    Csv,
    /// JSON documents.
    Json,
    /// Rows of a Parquet file.
    Parquet,
    /// Rows of a spreadsheet.
    Workbook,
    /// One XML document.
    Xml,
}

/// What the rows of a structured input are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rows {
    /// Each describes a record, with its key, value and headers.
    Records,
    /// Each is the value of a record.
    Values,
}

/// The character encoding of the input of `produce`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputEncoding {
    /// The bytes are neither unpacked nor decoded.
    Binary,
    /// An encoding of the WHATWG Encoding Standard.
    Named(&'static Encoding),
}

impl FromStr for InputEncoding {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.to_ascii_lowercase();
        // Names that Python and Windows use, but the standard lacks.
        let label = match name.replace(['-', '_'], "").as_str() {
            "binary" => return Ok(Self::Binary),
            "utf32" | "utf32le" | "utf32be" => {
                return Err(
                    "UTF-32 is not supported; convert it with `iconv -f UTF-32 -t UTF-8`".into()
                );
            }
            "utf8sig" => "utf-8",
            "utf16" | "utf16le" => "utf-16le",
            "utf16be" => "utf-16be",
            "latin1" => "latin1",
            "macroman" => "macintosh",
            "cp932" | "shiftjis" => "shift_jis",
            "cp936" => "gbk",
            "cp949" | "euckr" => "euc-kr",
            "cp950" => "big5",
            _ => &name,
        };
        Encoding::for_label_no_replacement(label.as_bytes()).map(Self::Named).ok_or_else(|| {
        "expected an encoding such as utf-8, utf-16le, windows-1252, shift_jis or euc-kr, or binary".to_owned()
    })
    }
}

#[cfg(test)]
impl Flags {
    /// The flags of a command line.
    pub(super) fn for_test(words: &[&str]) -> Self {
        let (mut flags, mut words) = (Self::default(), words.iter());
        while let Some(&flag) = words.next() {
            let mut value = || (*words.next().unwrap()).to_owned();
            match flag {
                "--format" => {
                    flags.format = Some(match value().as_str() {
                        "lines" => InputFormat::Lines,
                        "csv" => InputFormat::Csv,
                        "json" => InputFormat::Json,
                        other => panic!("tests do not know the format {other}"),
                    });
                }
                "--rows" if value() == "records" => flags.rows = Some(Rows::Records),
                "--rows" => flags.rows = Some(Rows::Values),
                "--key" => flags.key = Some(value()),
                "--key-separator" => flags.key_separator = Some(value()),
                "--delimiter" => flags.delimiter = Some(value().parse().unwrap()),
                "--no-quotes" => flags.no_quotes = true,
                "--columns" => flags.columns = value().split(',').map(Into::into).collect(),
                "--has-header" => flags.has_header = true,
                "--keep-partitions" => flags.keep_partitions = true,
                "--sheet" => flags.sheet = Some(value()),
                "--skip-lines" => flags.skip_lines = Some(value().parse().unwrap()),
                "--encoding" => flags.encoding = Some(value().parse().unwrap()),
                "--compression" => flags.compression = value().parse().unwrap(),
                "-H" => {
                    let header = value();
                    let (name, value) = header.split_once('=').unwrap();
                    let value = Some(value.to_owned().into());
                    flags.headers.push(Header { name: name.to_owned(), value });
                }
                other => panic!("tests do not know the flag {other}"),
            }
        }
        flags
    }
}

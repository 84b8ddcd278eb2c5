//! The arguments of `jangbu produce`.

use std::ffi::OsString;
use std::str::FromStr;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use jangbu_client::{Compression, Header};
use jangbu_formats::read::{self, Flags, InputEncoding};

use super::{Brokers, positive_duration_ms};
use crate::RegistryArgs;

const PRODUCE_EXAMPLES: &str = "\
Formats:
  lines    each line is a value; with --key-separator, the text before the separator is the key
  csv      the first row or --columns names the columns; each row becomes a JSON object of strings
  json     each line is a JSON object, sent unchanged
  parquet  each row becomes a JSON object; binary columns that are not annotated as strings are always base64-encoded
  workbook a sheet of an .xlsx, .xls or .ods file, read like csv
  xml      the file is one value

gzip, zstd and zip are unpacked. Text is UTF-8 unless a byte-order mark or --encoding selects another encoding; invalid bytes
or a NUL stop the command. --encoding binary sends the bytes as they are, as does --format lines without a mark or --encoding.

With --schema, each row is encoded with the subject's Avro, JSON, Protobuf or XML schema and prefixed with the schema id.
Lines are then JSON values or XML documents, and CSV cells are converted to the types of their fields. The first row that
does not match stops the command with exit code 4, after all earlier rows are written. --key-schema encodes the key: the
--key column, the text before --key-separator, or else the columns that the key schema names.

Rows that have `value` and `headers`, and otherwise only fields that `jangbu consume` exports (topic, partition, offset,
timestamp, key), are imported as the original records, like the output of `kcat -J`.
So is the JSON that Redpanda Console, AKHQ, Kafka UI, Kafdrop and sink connectors save. Other rows that have a partition and
an offset beside a key and a value are refused until --rows says what they are. With --key, all rows are values.

A directory or zip archive is read recursively in name order (part-9 before part-10), and each file's extension selects its
format. Subdirectories named like year=2026 add a column to their rows, except in a sink connector's files.

--keep-partitions creates a missing topic with the partitions of the export, and checks that an existing one has enough.

Records whose timestamps are past the topic's retention are refused until you confirm, at a terminal or with --yes. Files
are checked before anything is written; a pipe or a command is stopped before the first such record. Without --yes, a load
that exceeds retention.bytes is written, but exits with 1.

A tombstone without a partition fails if another partition has its key; `jangbu key delete` deletes it wherever it is. This
applies to --tombstones, and to any null value for a topic that is compacted or has a key index.

After `--`, the output of COMMAND is loaded, and the load fails unless COMMAND exits with 0. A pipe cannot report such a
failure, so --transactional refuses it, also as the input of COMMAND. Use `-- bash -o pipefail -c 'A | B'` instead.

Records with the same key go to the same partition, in order and exactly once, even if brokers restart.

With --transactional, consumers that use read-committed isolation see all of the input or none of it: a bad row, an error,
Ctrl-C or the timeout aborts the transaction. If the process is killed, they wait until the timeout, until the same files
are loaded again, or until `jangbu txn abort`.

Examples:
  echo hello | jangbu produce greetings
  jangbu produce flights flights.csv --key tailnum --compression lz4
  jangbu produce flights flights.csv.gz --encoding windows-1252 --dry-run
  jangbu produce events events.jsonl --key user --rate 1000
  jangbu produce trips trips.parquet --key id
  jangbu produce trips trips.parquet --transactional --transaction-timeout 10m
  jangbu produce ledger --transactional --format csv -- psql --csv -c 'SELECT * FROM ledger'
  jangbu produce trips trips/ --columns id,day,fare
  jangbu produce flights flights.csv --schema flights-value --key tailnum --null NA
  echo '{\"id\":7,\"total\":\"12.50\"}' | jangbu produce orders --schema orders-value --schema-version 2
  jangbu produce orders orders.parquet --schema orders-value --message shop.Order --key id --key-schema orders-key
  jangbu produce invoices invoices/ --schema invoices-value
  jangbu produce logs /var/log/app --format lines
  jangbu consume flights --from-beginning --to flights.jsonl; jangbu produce copy flights.jsonl --keep-partitions
  echo '{\"key\":\"ada\",\"value\":\"hi\",\"headers\":{\"trace\":\"7\"}}' | jangbu produce greetings --format json
  kcat -C -b old:9092 -t flights -J -e | jangbu produce flights --format json --keep-partitions
  jangbu produce orders saved-messages.csv --rows records
  echo hello | jangbu produce greetings -H trace=7 -H lang=en
  printf 'en:hello\\nde:hallo\\n' | jangbu produce greetings -K : -p 0
  printf 'de:\\n' | jangbu produce greetings - --key-separator : --tombstones";

/// Produce records from a file, standard input or a command.
#[derive(Debug, Clone, Args)]
#[command(after_help = PRODUCE_EXAMPLES)]
pub struct ProduceArgs {
    /// Topic to produce to
    pub topic: String,
    /// File or directory to read, or `-` for standard input
    #[arg(default_value = "-", value_name = "FILE|DIR|-")]
    pub file: String,
    /// Command whose output to read instead; it must exit with 0
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "file")]
    pub command: Vec<OsString>,
    /// Input format [default: by file extension (.csv, .tsv, .json, .jsonl, .ndjson, .parquet, .xlsx, .xls, .ods; .xml with
    /// --schema), otherwise lines]
    #[arg(long, value_enum)]
    pub format: Option<InputFormat>,
    /// What each row is (csv, workbook, json and parquet) [default: by its fields]
    #[arg(long, value_enum, conflicts_with_all = ["key", "key_separator", "key_delimiter"])]
    pub rows: Option<Rows>,
    /// Column to use as the record key (csv, workbook, json and parquet)
    #[arg(long, value_name = "COLUMN", conflicts_with = "key_separator")]
    pub key: Option<String>,
    /// Separator between key and value (lines)
    #[arg(long, value_name = "TEXT")]
    pub key_separator: Option<String>,
    /// Like --key-separator, with kcat's escapes `\t` and `\xNN`
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = key_delimiter, conflicts_with_all = ["key", "key_separator"])]
    pub key_delimiter: Option<String>,
    /// Send empty values as tombstones, which delete their keys from a compacted topic (lines)
    #[arg(long, short = 'Z')]
    pub tombstones: bool,
    /// Column delimiter, `\t` for a tab (csv) [default: comma, semicolon, tab or bar, whichever the file uses]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    pub delimiter: Option<char>,
    /// Names of the columns of a table that has no header row (csv and workbook)
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub columns: Vec<String>,
    /// Take the first row as the header even if it looks like data (csv and workbook)
    #[arg(long, conflicts_with = "columns")]
    pub has_header: bool,
    /// Treat quotes as ordinary characters (csv)
    #[arg(long)]
    pub no_quotes: bool,
    /// Sheet to read, by name or by position from 1 (workbook) [default: the only visible sheet with data]
    #[arg(long, value_name = "NAME")]
    pub sheet: Option<String>,
    /// Lines to skip at the start of each file, such as titles above the header (csv, workbook and lines)
    #[arg(long, value_name = "N")]
    pub skip_lines: Option<u64>,
    /// Encoding of text without a byte-order mark, such as windows-1252, euc-kr or utf-16le; `binary` turns off decoding and
    /// unpacking [default: utf-8]
    #[arg(long, value_name = "NAME", value_parser = InputEncoding::from_str)]
    pub encoding: Option<InputEncoding>,
    /// Print the first 10 records and check the others, without writing any
    #[arg(long)]
    pub dry_run: bool,
    /// Load records even if the topic's retention deletes them at once
    #[arg(long, short = 'y')]
    pub yes: bool,
    /// Header to add to every record; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub headers: Vec<Header>,
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(long, short = 'z', default_value_t = Compression::None)]
    pub compression: Compression,
    /// Send all records to this partition [default: partition by key, as does -1]
    #[arg(long, short = 'p', allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-1..))]
    pub partition: Option<i32>,
    /// Send each record to its original partition, which the input must specify [default: partition by key]
    #[arg(long, conflicts_with = "partition")]
    pub keep_partitions: bool,
    /// Maximum records per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
    /// Write all of the input in one transaction, or none of it; the input must not be a pipe
    #[arg(long)]
    pub transactional: bool,
    /// Transactional id; an open transaction with this id is aborted [default: derived from the topic, host and files]
    #[arg(long, value_name = "ID", requires = "transactional", value_parser = NonEmptyStringValueParser::new())]
    pub transactional_id: Option<String>,
    /// Time allowed from the first record to the commit; at most the broker's transaction.max.timeout.ms
    #[arg(long, value_name = "DURATION", default_value = "60s", requires = "transactional", value_parser = positive_duration_ms)]
    pub transaction_timeout: u64,
    #[command(flatten)]
    pub schema: SchemaArgs,
    /// Cell text that stands for null, such as NA (csv, with --schema)
    #[arg(long, value_name = "TEXT", requires = "schema")]
    pub null: Option<String>,
    #[command(flatten)]
    pub key_schema: KeySchemaArgs,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub brokers: Brokers,
}

impl ProduceArgs {
    /// What the readers need to know.
    pub fn reader_flags(&self) -> Flags {
        Flags {
            format: self.format.map(Into::into),
            rows: self.rows.map(Into::into),
            key: self.key.clone(),
            key_separator: self.key_separator.clone().or_else(|| self.key_delimiter.clone()),
            tombstones: self.tombstones,
            delimiter: self.delimiter,
            no_quotes: self.no_quotes,
            columns: self.columns.clone(),
            has_header: self.has_header,
            sheet: self.sheet.clone(),
            skip_lines: self.skip_lines,
            encoding: self.encoding,
            headers: self.headers.clone(),
            compression: self.compression,
            partition: self.partition.filter(|partition| *partition >= 0),
            keep_partitions: self.keep_partitions,
            rate: self.rate,
            null: self.null.clone(),
        }
    }
}

/// The schema of values.
#[derive(Debug, Clone, Args)]
pub struct SchemaArgs {
    /// Encode values with the schema of this subject
    #[arg(long, value_name = "SUBJECT")]
    pub schema: Option<String>,
    /// Version of --schema [default: the latest]
    #[arg(long, value_name = "N", requires = "schema", value_parser = clap::value_parser!(i32).range(1..))]
    pub schema_version: Option<i32>,
    /// Protobuf message of values [default: the first in the schema]
    #[arg(long, value_name = "NAME", requires = "schema")]
    pub message: Option<String>,
}

/// The schema of keys.
#[derive(Debug, Clone, Args)]
pub struct KeySchemaArgs {
    /// Encode keys with the schema of this subject
    #[arg(long, value_name = "SUBJECT")]
    pub key_schema: Option<String>,
    /// Version of --key-schema [default: the latest; `get` tries the last 100]
    #[arg(long, value_name = "N", requires = "key_schema", value_parser = clap::value_parser!(i32).range(1..))]
    pub key_schema_version: Option<i32>,
    /// Protobuf message of keys [default: the first in the schema]
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    pub key_message: Option<String>,
}

/// What the input of `produce` is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum InputFormat {
    /// Each line is a value.
    Lines,
    /// Comma-separated values with a header row.
    Csv,
    /// One JSON object per line.
    Json,
    /// Rows of a Parquet file.
    Parquet,
    /// Rows of a spreadsheet: xlsx, xls or ods.
    #[value(alias = "xlsx", alias = "xls", alias = "ods")]
    Workbook,
    /// One XML document.
    Xml,
}

impl From<InputFormat> for read::InputFormat {
    fn from(format: InputFormat) -> Self {
        match format {
            InputFormat::Lines => Self::Lines,
            InputFormat::Csv => Self::Csv,
            InputFormat::Json => Self::Json,
            InputFormat::Parquet => Self::Parquet,
            InputFormat::Workbook => Self::Workbook,
            InputFormat::Xml => Self::Xml,
        }
    }
}

/// What the rows of the input are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Rows {
    /// Each describes a record: its key, value, headers, timestamp and partition are loaded, and other fields ignored.
    Records,
    /// Each is sent whole, as the value of a record.
    Values,
}

impl From<Rows> for read::Rows {
    fn from(rows: Rows) -> Self {
        match rows {
            Rows::Records => Self::Records,
            Rows::Values => Self::Values,
        }
    }
}

fn header(text: &str) -> Result<Header, String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, for example trace=7")?;
    Ok(Header { name: name.to_owned(), value: Some(value.to_owned().into()) })
}

fn delimiter(text: &str) -> Result<char, String> {
    match (text, text.chars().next()) {
        ("\\t", _) => Ok('\t'),
        (_, Some(only)) if text.len() == 1 => Ok(only),
        _ => Err("expected a single ASCII character, or \\t for a tab".to_owned()),
    }
}

fn key_delimiter(text: &str) -> Result<String, String> {
    let text = text.replace("\\t", "\t");
    let mut parts = text.split("\\x");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let digits = part.bytes().take(2).take_while(u8::is_ascii_hexdigit).count();
        let byte = u8::from_str_radix(&part[..digits], 16).ok().filter(u8::is_ascii);
        plain.push(byte.ok_or("expected an ASCII code after \\x, such as \\x1f")?.into());
        plain.push_str(&part[digits..]);
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::{delimiter, key_delimiter};

    #[test]
    fn a_key_delimiter_has_the_escapes_of_kcat() {
        for (typed, meant) in [(":", ":"), ("\\t", "\t"), ("a\\x1fb\\x9", "a\x1fb\t"), ("\\", "\\")]
        {
            assert_eq!(key_delimiter(typed).as_deref(), Ok(meant));
        }
        assert!(key_delimiter("\\xé").is_err() && key_delimiter("\\xff").is_err());
    }

    #[test]
    fn a_delimiter_is_a_character_or_a_tab_by_its_name() {
        assert_eq!(
            [delimiter(";"), delimiter("\\t"), delimiter("\t")],
            [Ok(';'), Ok('\t'), Ok('\t')]
        );
        assert!(delimiter("").is_err() && delimiter("::").is_err() && delimiter("§").is_err());
    }
}

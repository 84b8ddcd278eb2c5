//! The arguments of `jangbu consume`.

mod start;

use std::ops::Range;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use jangbu_client::Isolation;
use jangbu_formats::write::template::Template;
use jangbu_terminal::timestamp::Timestamp;

use self::start::End;
pub use self::start::Start;
use super::Brokers;
use crate::RegistryArgs;

const CONSUME_EXAMPLES: &str = "\
Without --follow, the command stops at the end offsets the topic had when it started. It leaves out aborted
records, and stops with a note where a transaction is still open after a second. An export without --resume then exits
with 1.

--timestamp and --until select records by their own timestamps. Those can be out of order, so the topic is read to its end.
As in kcat and rpk, --offset @TIME is only a start position, after which older records are read too.

If retention has deleted records before a group, an export or a read got to them, the command continues at the earliest
offset and exits with 1.

With --share, each record goes to one member of the group and is accepted once it is written out. A new group starts at
the end, or with --from-beginning at the earliest offset; after that it continues where it was.

Formats:
  value      value, newline
  raw        value only, without a separator
  key-value  key, tab, value, newline
  hex        key, tab, value, newline, with the bytes in hexadecimal; - for a null key or value
  json       one object per line: topic, partition, offset, timestamp, key, value, headers;
             keys and values that are not UTF-8 are {\"base64\": \"...\"}, absent ones are null
On a terminal, control characters in records are shown as escapes, except with raw.

Files (--to):
  .csv                      partition,offset,timestamp,key,value,headers; bytes that are not UTF-8, and text that a
                            spreadsheet would run as a formula, as base64:...
  .json .jsonl .ndjson      same as --format json
  .parquet                  a directory of Parquet files with the same columns; keys and values are binary

With --decode, keys and values that carry a schema id are written as JSON, and all others as stored. CSV and Parquet files
get a typed column for each field of the schemas. A record that cannot be decoded is written as stored, with an error,
and the exit code is 1.

Filters (--where) are CEL expressions over:
  key, value             decoded by their schema or as JSON, otherwise text or bytes; null if absent
  key_text, value_text   the same as strings
  headers                a map of strings
  timestamp, timestamp_ms, partition, offset
A record that lacks a field does not match.

Template placeholders (as in kcat -f):
  %t topic  %p partition  %o offset  %T timestamp in ms  %h headers  %% percent sign
  %k key  %K key length  %s or %v value  %S value length (-1 if null)  %R value length as 4 big-endian bytes
  \\n \\r \\t \\\\ \\x0A

Examples:
  jangbu consume flights --last 5
  jangbu consume flights --timestamp 1h --follow
  jangbu consume flights --timestamp 2026-01-30 --until 2026-01-31
  jangbu consume flights --partition 0 --offset 1000 --until-offset 2000
  jangbu consume flights --from-beginning --count 10
  jangbu consume flights --from-beginning --isolation read-uncommitted
  jangbu consume flights --follow --format key-value
  jangbu consume flights --from-beginning --template '%p@%o %k: %s\\n'
  jangbu consume flights --timestamp 2026-01-31T12:00:00Z --format json > flights.jsonl
  jangbu consume flights --partition 0 --partition 2 --offset 1000
  jangbu consume flights --from-beginning --to flights.parquet --resume
  jangbu consume flights --from-beginning --decode
  jangbu consume flights --from-beginning --decode --to flights.parquet
  jangbu consume flights --from-beginning --where 'value.origin == \"ICN\" && value.delay > 30'
  jangbu consume flights --group billing --follow
  jangbu consume flights --group billing --group-protocol consumer --follow
  jangbu consume jobs --group workers --share --from-beginning --count 10";

/// Consume records to standard output or a file.
#[derive(Debug, Args)]
#[command(after_help = CONSUME_EXAMPLES)]
pub struct ConsumeArgs {
    /// Topic to consume
    pub topic: String,
    /// Start at the earliest offset [default: start at the end]
    #[arg(long, group = "start")]
    pub from_beginning: bool,
    /// Start at this offset in each partition. As in kcat and rpk, -N is --last N, and beginning, end, @TIME, 2:4 and @TIME:TIME work too
    #[arg(long, short = 'o', group = "start", allow_hyphen_values = true)]
    offset: Option<start::Offsets>,
    /// Start with the last N records of each partition. --where filters those records
    #[arg(long, alias = "tail", group = "start", value_name = "N")]
    last: Option<u64>,
    /// Read only records whose timestamp is this time or later: how long ago (1h), a date (2026-01-31, at 00:00 UTC),
    /// 2026-01-31T12:00:00Z, or milliseconds since the Unix epoch
    #[arg(long, group = "start", value_name = "TIME")]
    #[arg(value_parser = crate::values::time, allow_hyphen_values = true)]
    timestamp: Option<Timestamp>,
    /// Read only records whose timestamp is before this time. Without a start, read from the
    /// earliest offset
    #[arg(long, value_name = "TIME", conflicts_with_all = ["follow", "group", "last"])]
    #[arg(value_parser = crate::values::time, allow_hyphen_values = true)]
    until: Option<Timestamp>,
    /// Stop before this offset in each partition. Without a start or a committed offset, read from the earliest offset
    #[arg(long, value_name = "OFFSET", conflicts_with_all = ["follow", "share"])]
    #[arg(value_parser = clap::value_parser!(i64).range(0..))]
    until_offset: Option<i64>,
    /// Consume only these partitions; comma-separated or repeated [default: all]
    #[arg(long = "partition", short = 'p', alias = "partitions", value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    pub partitions: Vec<i32>,
    /// Consume as a member of this group and commit the offsets of printed records. Assigned partitions start at the
    /// committed offset; without one, at the earliest offset. A group that is new to the topic starts at the end, unless
    /// --from-beginning is given
    #[arg(long, short = 'g', short_alias = 'G', value_name = "GROUP")]
    #[arg(conflicts_with_all = ["offset", "last", "timestamp", "partitions"])]
    pub group: Option<String>,
    /// Join --group as a share group, whose members take records from the same partitions as from a queue. The
    /// isolation level is the group config share.isolation.level, which by default includes aborted records
    #[arg(
        long,
        requires = "group",
        conflicts_with_all = ["group_protocol", "isolation", "read_committed", "offset", "last", "timestamp", "partitions", "filter", "to", "resume"]
    )]
    pub share: bool,
    /// Group protocol: client-side assignment (classic) or broker-side assignment (consumer, KIP-848)
    #[arg(long, value_enum, value_name = "PROTOCOL", default_value_t, requires = "group")]
    pub group_protocol: MemberProtocol,
    /// Which transactional records to read
    #[arg(long, alias = "isolation-level", value_enum, value_name = "LEVEL", default_value_t)]
    #[arg(default_value_if("share", "true", "read-uncommitted"))]
    pub isolation: IsolationLevel,
    /// Same as --isolation read-committed, which is the default
    #[arg(long, conflicts_with = "isolation")]
    read_committed: bool,
    /// Print only records for which this CEL expression is true. The brokers evaluate it, through the HTTP port that
    /// serves the schema registry
    #[arg(
        long = "where",
        value_name = "EXPR",
        conflicts_with_all = ["group", "resume"],
        allow_hyphen_values = true
    )]
    pub filter: Option<String>,
    /// Keep waiting for new records
    #[arg(long)]
    pub follow: bool,
    /// Stop at the end, which is the default
    #[arg(short = 'e', conflicts_with = "follow")]
    exit: bool,
    /// Print no notes or progress on standard error, only warnings and errors
    #[arg(long, short = 'q')]
    pub quiet: bool,
    /// Stop after this many records in total
    #[arg(long, short = 'n', short_alias = 'c', aliases = ["num", "max-messages"], value_name = "N")]
    pub count: Option<u64>,
    /// Output format [default: value, or json with --json]
    #[arg(long, value_enum, default_value_if("json_format", "true", "json"))]
    pub format: Option<OutputFormat>,
    /// Same as --format json. The fields are not named as in kcat
    #[arg(short = 'J', conflicts_with_all = ["format", "template", "key_separator", "to"])]
    json_format: bool,
    /// Print each key and this separator before the value; takes the escapes of templates
    #[arg(long, short = 'K', value_name = "SEP", value_parser = keyed, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["format", "to"])]
    pub key_separator: Option<Template>,
    /// Output template, with the syntax of kcat -f
    #[arg(
        long,
        short = 'f',
        value_name = "TEMPLATE",
        conflicts_with = "format",
        allow_hyphen_values = true
    )]
    pub template: Option<Template>,
    /// Export to a CSV, JSON lines or Parquet file, chosen by its extension. The output is synced to disk, and its end
    /// offsets are saved in a checkpoint file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["format", "template", "group"])]
    pub to: Option<PathBuf>,
    /// Resume the export from its checkpoint, or start a new one at the earliest offset; each record is exported
    /// exactly once, however the previous run ended
    #[arg(long, requires = "to")]
    pub resume: bool,
    /// Decode Avro, JSON Schema, Protobuf and XML keys and values to JSON, using the schema registry
    #[arg(long)]
    pub decode: bool,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub brokers: Brokers,
}

impl ConsumeArgs {
    /// A contradiction between the start and the end that clap cannot see.
    pub(crate) fn conflict(&self) -> Option<&'static str> {
        let end = self.offset.and_then(|offsets| offsets.end);
        let has_flag = self.until.is_some() || self.until_offset.is_some();
        Some(match (self.start(), self.times(), self.end_offset()) {
            _ if self.follow && end.is_some() => {
                "an --offset with `:` stops at the end that it names, and cannot be used with --follow"
            }
            _ if has_flag && end.is_some_and(|end| end != End::Current) => {
                "--offset names an end already; omit --until and --until-offset"
            }
            (Some(Start::Last(_)), Some(_), _) => {
                "the last records are counted by offset, so they cannot have an end time; use --timestamp or --until-offset"
            }
            (_, Some(times), _) if times.is_empty() => "the end time must be after the start time",
            (Some(Start::Offset(start)), _, Some(end)) if end < start => {
                "the end offset must not be below the start offset"
            }
            _ => return None,
        })
    }

    /// The start that a flag names, or that an end implies.
    pub fn start(&self) -> Option<Start> {
        let has_end = self.until.is_some() || self.until_offset.is_some();
        let continues = self.resume || self.group.is_some();
        (self.offset.map(|offsets| offsets.start))
            .or(self.last.map(Start::Last))
            .or(self.timestamp.map(Start::Time))
            .or((self.from_beginning || has_end && !continues).then_some(Start::Beginning))
    }

    /// The offset before which each partition stops, if a flag names one.
    pub fn end_offset(&self) -> Option<i64> {
        match self.offset.and_then(|offsets| offsets.end) {
            Some(End::Offset(offset)) => Some(offset),
            _ => self.until_offset,
        }
    }

    /// The timestamp from which records are left out, if a flag names one.
    pub fn end_time(&self) -> Option<Timestamp> {
        match self.offset.and_then(|offsets| offsets.end) {
            Some(End::Time(time)) => Some(time),
            _ => self.until,
        }
    }

    /// The timestamps of the wanted records, if the flags limit them. Without an end, `--offset @TIME` is only a position.
    pub fn times(&self) -> Option<Range<i64>> {
        match (self.start(), self.end_time()) {
            (Some(Start::Time(start)), Some(end)) => Some(start.0..end.0),
            (_, Some(end)) => Some(i64::MIN..end.0),
            (_, None) => self.timestamp.map(|start| start.0..i64::MAX),
        }
    }
}

fn keyed(separator: &str) -> Result<Template, String> {
    format!("%k{}%s\n", separator.replace('%', "%%")).parse()
}

/// Kafka's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum IsolationLevel {
    /// All records, including those of open and aborted transactions.
    #[value(alias = "read_uncommitted")]
    ReadUncommitted,
    /// Records outside transactions and those of committed ones.
    #[default]
    #[value(alias = "read_committed")]
    ReadCommitted,
}

impl From<IsolationLevel> for Isolation {
    fn from(level: IsolationLevel) -> Self {
        match level {
            IsolationLevel::ReadUncommitted => Self::Uncommitted,
            IsolationLevel::ReadCommitted => Self::Committed,
        }
    }
}

/// The protocol of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum MemberProtocol {
    /// The group leader assigns the partitions.
    #[default]
    Classic,
    /// The broker assigns the partitions; a rebalance does not pause other members. Requires jangbu, or Kafka 4.0 or
    /// later.
    Consumer,
}

/// How records are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Value and a newline.
    Value,
    /// Value only.
    Raw,
    /// Key, tab, value.
    KeyValue,
    /// Key, tab, value, in hexadecimal.
    Hex,
    /// One JSON object per line.
    Json,
}

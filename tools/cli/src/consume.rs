//! The arguments of `jangbu consume`.

mod start;

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use jangbu_client::Isolation;
use jangbu_formats::write::template::Template;
use jangbu_terminal::timestamp::Timestamp;

pub use self::start::Start;
use super::Brokers;
use crate::RegistryArgs;

const CONSUME_EXAMPLES: &str = "\
Without --follow, the command stops at the end offsets the topic had when it started. It leaves out aborted
records, and stops with a note where a transaction is still open after a second. An export without --resume then exits
with 1.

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
    /// Start at this offset in each partition. As in kcat and rpk, -N is --last N, and beginning, end and @TIME work too
    #[arg(long, short = 'o', group = "start", allow_hyphen_values = true)]
    offset: Option<start::Offsets>,
    /// Start with the last N records of each partition. --where filters those records
    #[arg(long, alias = "tail", group = "start", value_name = "N")]
    last: Option<u64>,
    /// Start at this time: how long ago (1h), a date (2026-01-31, at 00:00 UTC),
    /// 2026-01-31T12:00:00Z, or milliseconds since the Unix epoch
    #[arg(long, group = "start", value_name = "TIME")]
    #[arg(value_parser = crate::values::time, allow_hyphen_values = true)]
    timestamp: Option<Timestamp>,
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
    /// Whether the flags ask both to stop at the end and to go on.
    pub(crate) fn stops_and_follows(&self) -> bool {
        self.follow && self.offset.is_some_and(|offsets| offsets.stops)
    }

    /// The start that a flag names.
    pub fn start(&self) -> Option<Start> {
        (self.offset.map(|offsets| offsets.start))
            .or(self.last.map(Start::Last))
            .or(self.timestamp.map(Start::Time))
            .or(self.from_beginning.then_some(Start::Beginning))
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

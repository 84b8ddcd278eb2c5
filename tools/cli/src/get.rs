//! The arguments of `jangbu get`.

use clap::Args;
use jangbu_client::Partitioner;
use jangbu_terminal::timestamp::Timestamp;

use super::produce::KeySchemaArgs;
use super::{Brokers, positive_duration_ms};
use crate::RegistryArgs;

const GET_EXAMPLES: &str = "\
The topic must be compacted (cleanup.policy=compact) or have jangbu.key.index=true. All partitions are searched, so the
producer's partitioner does not matter. If the key exists in several partitions, the record with the latest timestamp is
printed, with a warning on standard error. --partitioner or --partition queries a single partition, which is faster.
If a value is found while another partition is unavailable, it is printed and the exit code is 1.

The value is printed unchanged; a terminal gets control characters as escapes, and a newline at the end.
The exit code is 5 if the key is absent or deleted.
--history prints one line per record: offset, timestamp (ms), value. --prefix prints one line per key: key, value.

With --key-schema, KEY is JSON and is encoded with that subject's schema. A string needs no quotes, and a record with one
field can be given as that field's value.

Examples:
  jangbu get state N14228
  jangbu get state N14228 --json
  jangbu get state N14228 --partitioner crc32
  jangbu get state N14228 --at-time 2026-01-31T12:00:00Z
  jangbu get state N14228 --history 5
  jangbu get flights N14228 --decode
  jangbu get orders '{\"shop\":\"a\",\"id\":7}' --key-schema orders-key --decode
  jangbu get state N1 --prefix --count 20";

/// Look up the value of a key.
#[derive(Debug, Args)]
#[command(after_help = GET_EXAMPLES)]
pub struct GetArgs {
    /// Topic name
    pub topic: String,
    /// Key to look up
    pub key: String,
    /// Read the value as of this offset (inclusive)
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    pub at_offset: Option<i64>,
    /// Read the value as of this time (inclusive): how long ago (1h), a date (2026-01-31, at 00:00 UTC),
    /// 2026-01-31T12:00:00Z, or milliseconds since the Unix epoch
    #[arg(long, value_name = "TIME", conflicts_with = "prefix")]
    #[arg(value_parser = crate::values::time, allow_hyphen_values = true)]
    pub at_time: Option<Timestamp>,
    /// Print up to N retained records of the key, newest first [default: 100]
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "100", conflicts_with = "prefix",
        value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub history: Option<u32>,
    /// List all keys that start with KEY, in byte order within each partition
    #[arg(long, conflicts_with = "key_schema")]
    pub prefix: bool,
    /// With --prefix, stop after this many keys
    #[arg(long, short = 'n', value_name = "N", requires = "prefix", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Search only this partition [default: all]
    #[arg(long, short = 'p', value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Search only the partition that this partitioner selects: murmur2 (Java), crc32 (librdkafka), fnv1a (sarama) or
    /// fnv1a-reference
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partition", "prefix"])]
    pub partitioner: Option<Partitioner>,
    /// Allow stale reads from any replica
    #[arg(long)]
    pub stale_ok: bool,
    /// How long to retry a partition that is unavailable
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = positive_duration_ms)]
    pub timeout: u64,
    /// Decode Avro, JSON Schema, Protobuf and XML keys and values to JSON, using the schema registry
    #[arg(long)]
    pub decode: bool,
    #[command(flatten)]
    pub key_schema: KeySchemaArgs,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub brokers: Brokers,
}

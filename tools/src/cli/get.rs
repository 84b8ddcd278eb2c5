//! The arguments of `jangbu get`.

use clap::Args;
use jangbu_client::Partitioner;

use super::Brokers;
use crate::timestamp::Timestamp;

const GET_EXAMPLES: &str = "\
The topic must be compacted (cleanup.policy=compact), or have jangbu.key.index=true. Every partition is searched, so it does not
matter which partitioner wrote the key. If the key is in several partitions, the record with the latest timestamp is printed, with
a warning on standard error. --partitioner or --partition asks one partition only, which is faster.

The value is printed as it is; on a terminal a line end follows. When the key is not there, or was deleted, the exit code is 5.
With --history a line for each record: offset, time (ms), value. With --prefix a line for each key: key, value.

Examples:
  jangbu get state N14228
  jangbu get state N14228 --json
  jangbu get state N14228 --partitioner crc32
  jangbu get state N14228 --at-time 2026-01-31T12:00:00Z
  jangbu get state N14228 --history 5
  jangbu get state N1 --prefix --count 20";

/// Print the value of a key.
#[derive(Debug, Args)]
#[command(after_help = GET_EXAMPLES)]
pub(crate) struct GetArgs {
    /// The topic
    pub topic: String,
    /// The key
    pub key: String,
    /// As it was when the record at this offset was the partition's last
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    pub at_offset: Option<i64>,
    /// The newest record of this time or before: milliseconds since 1970, or like 2026-01-31T12:00:00Z
    #[arg(long, value_name = "MS|RFC3339", conflicts_with = "prefix")]
    pub at_time: Option<Timestamp>,
    /// The records of the key that are still there, newest first, at most so many [default: 100]
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "100", conflicts_with = "prefix",
        value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub history: Option<u32>,
    /// All keys that begin with KEY, in the order of their bytes, partition by partition
    #[arg(long)]
    pub prefix: bool,
    /// With --prefix, stop after so many keys
    #[arg(long, value_name = "N", requires = "prefix", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Look only in this partition [default: all]
    #[arg(long, value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Look only where this partitioner puts the key: murmur2 (Java), crc32 (librdkafka), fnv1a (sarama) or fnv1a-reference
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partition", "prefix"])]
    pub partitioner: Option<Partitioner>,
    /// Let any replica answer, which may lack the latest records
    #[arg(long)]
    pub stale_ok: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

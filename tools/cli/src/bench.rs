//! The flags of `jangbu bench`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use jangbu_client::{Acks, Compression};

use super::{Brokers, key_value, positive_duration_ms};

const EXAMPLES: &str = "\
Each run creates a temporary topic and deletes it afterwards, even on Ctrl-C; a second Ctrl-C exits immediately.
With --against, runs alternate between two brokers and the ratio is reported. On a busy machine the ratio is more
reliable than the absolute rates.

Examples:
  jangbu bench preset json-16k
  jangbu bench produce
  jangbu bench produce --partitions 100 --against 127.0.0.1:9192 --names jangbu,kafka --report produce.html
  jangbu bench latency --rate 2000 --partitions 100 --pid $(pidof jangbu)
  jangbu bench consume --bytes 1GiB --rounds 5 --json
  jangbu bench mixed --rate 50000 --compression lz4
  jangbu bench engine /var/tmp --partitions 1000 --batch 16KiB";

/// Benchmark any Kafka-compatible broker, compare two brokers, or benchmark the storage engine.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum BenchCommand {
    /// Run a typical workload: JSON in small batches, several consumers, or many connections.
    ///
    /// A preset replaces the defaults of the flags below, and a flag overrides it. Producers are idempotent, and
    /// values are 300 bytes of JSON unless noted.
    #[command(after_help = "\
Examples:
  jangbu bench preset json-16k --against 127.0.0.1:9192 --names jangbu,kafka
  jangbu bench preset replay-1k --consumers 5 --json
  jangbu bench preset tail --pid $(pidof jangbu)
  jangbu bench preset connections --rate 10000")]
    Preset {
        /// The workload
        #[arg(value_name = "PRESET")]
        preset: Preset,
        #[command(flatten)]
        load: LoadArgs,
    },
    /// Produce at maximum speed or at a fixed rate, measured up to the acknowledgement.
    #[command(after_help = "\
Examples:
  jangbu bench produce --size 100 --seconds 30
  jangbu bench produce --commit-interval 100ms
  jangbu bench produce --commit-records 2 --partitions 2 --producers 32 --size 100
  jangbu bench produce --partitions 100 --against 127.0.0.1:9192 --rounds 5")]
    Produce(LoadArgs),
    /// Fill a topic, then measure how fast it is consumed.
    #[command(after_help = "\
Examples:
  jangbu bench consume --bytes 1GiB --partitions 100")]
    Consume(LoadArgs),
    /// Measure latency: produce at a low fixed rate without linger while consuming.
    ///
    /// Latency is measured from each record's scheduled send time, so it includes queueing delay (no coordinated
    /// omission).
    #[command(after_help = "\
Examples:
  jangbu bench latency --rate 2000 --partitions 100
  jangbu bench latency --rate 20000 --against 127.0.0.1:9192 --report latency.html")]
    Latency(LoadArgs),
    /// Produce and consume concurrently.
    #[command(after_help = "\
Examples:
  jangbu bench mixed --rate 50000 --seconds 60")]
    Mixed(LoadArgs),
    /// Benchmark the storage engine and its disk in-process, without network or replication.
    #[command(after_help = "\
Each run first measures the disk itself, and reports the engine as a share of that. Without --workload, it appends
batches as a broker does and scans them three times. Several directories take turns, and the run says which disk is better.

Examples:
  jangbu bench engine
  jangbu bench engine /mnt/disk --partitions 1000 --batch 64KiB --bytes 10GiB --rounds 5 --report engine.html
  jangbu bench engine /mnt/disk --workload append --batch 1KiB --rate 20000 --seconds 30
  jangbu bench engine /mnt/a /mnt/b --workload append,replay --report disks.html
  jangbu bench engine --workload replay --json > before.json
  jangbu bench engine --workload replay --compare before.json")]
    Engine(EngineArgs),
}

/// A named workload.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Preset {
    /// Produce single-record batches to 48 partitions
    JsonSingle,
    /// Produce 1 kB batches to 48 partitions
    #[value(name = "json-1k")]
    Json1k,
    /// Produce 16 kB batches, the Java client's default, to 12 partitions
    #[value(name = "json-16k")]
    Json16k,
    /// Produce 1 MB batches to 12 partitions
    #[value(name = "json-1m")]
    Json1m,
    /// Three consumers each read 128 MiB written as by json-1k
    #[value(name = "replay-1k")]
    Replay1k,
    /// Three consumers each read 512 MiB written as by json-16k
    #[value(name = "replay-16k")]
    Replay16k,
    /// Three consumers each read 512 MiB written as by json-1m
    #[value(name = "replay-1m")]
    Replay1m,
    /// Four producers at 500 records/s each, 48 partitions, and three consumers at the tail
    Tail,
    /// 1,000 producers at one record/s each, 48 partitions
    Connections,
    /// Produce 1 MB batches of random 1 KiB values to 12 partitions
    Random,
}

/// The content of record values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PayloadKind {
    /// Hexadecimal digits
    Hex,
    /// Web-shop events with random fields
    Json,
    /// Incompressible bytes
    Random,
}

/// The longest that a run may take, in seconds: a year.
const LONGEST: u64 = 365 * 24 * 3600;

/// A load on a broker.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("second").multiple(true))]
pub struct LoadArgs {
    #[command(flatten)]
    pub brokers: Brokers,
    /// Second cluster to compare with; runs alternate between the two with the same workload. It gets none of the
    /// first cluster's TLS and SASL settings
    #[arg(long, value_name = "HOST:PORT,...", group = "second")]
    pub against: Option<String>,
    /// Kafka client.properties file with the second cluster's TLS and SASL settings, and its brokers unless --against is given
    #[arg(long, value_name = "FILE", group = "second")]
    pub against_config: Option<PathBuf>,
    /// Named cluster to compare with
    #[arg(long, value_name = "NAME", group = "second", conflicts_with_all = ["against", "against_config"])]
    pub against_cluster: Option<String>,
    /// Labels for the clusters in the results [default: their addresses]
    #[arg(long, value_name = "NAME[,NAME]", value_delimiter = ',', num_args = 1..=2)]
    pub names: Vec<String>,
    /// Process id of the broker, if it runs on this machine; also reports its CPU, memory and disk writes
    #[arg(long, value_name = "PID")]
    pub pid: Option<u32>,
    /// Process id of the second broker
    #[arg(long, value_name = "PID", requires = "second")]
    pub against_pid: Option<u32>,
    /// Number of partitions in the topic [default: 1]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// Replication factor [default: the broker's default]
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
    /// Topic config; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = key_value)]
    pub configs: Vec<(String, String)>,
    /// Value size, at least 16 bytes [default: 1KiB]
    #[arg(long, value_name = "BYTES", value_parser = value_size)]
    pub size: Option<usize>,
    /// Content of the values [default: hex]
    #[arg(long)]
    pub payload: Option<PayloadKind>,
    /// Number of distinct keys; 0 sends records without keys to the partitions round-robin
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub keys: u64,
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(long, default_value_t = Compression::None)]
    pub compression: Compression,
    /// Number of concurrent producers, each with its own connections [default: 1]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub producers: Option<u32>,
    /// Number of concurrent consumers, each of which reads every record [default: 1; none for `produce`]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000), conflicts_with_all = ["commit_interval", "commit_records"])]
    pub consumers: Option<u32>,
    /// Total records per second across all producers [default: unlimited; 2000 for `latency`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
    /// Required acknowledgements: all, 1 (leader only) or 0 (none); 1 and 0 disable idempotence
    #[arg(long, default_value_t = Acks::All)]
    pub acks: Acks,
    /// Disable idempotence, so a retried batch may be written twice
    #[arg(long)]
    pub not_idempotent: bool,
    /// Produce in transactions and commit each this long after it began (`produce` only)
    #[arg(long, value_name = "DURATION", value_parser = positive_duration_ms, conflicts_with_all = ["rate", "acks", "not_idempotent"])]
    pub commit_interval: Option<u64>,
    /// Produce in transactions of this many records, which go to consecutive partitions (`produce` only)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..),
        conflicts_with_all = ["commit_interval", "rate", "acks", "not_idempotent"])]
    pub commit_records: Option<u64>,
    /// Time a producer waits to fill a batch [default: 5ms; 0 for `latency`]
    #[arg(long, value_name = "DURATION", value_parser = jangbu_base::config::parse_duration_ms)]
    pub linger: Option<u64>,
    /// Maximum batch size [default: 512KiB]
    #[arg(long, value_name = "BYTES", value_parser = jangbu_base::config::parse_bytes)]
    pub batch: Option<usize>,
    /// Amount of data that each consumer of `consume` reads [default: 512MiB]
    #[arg(long, value_name = "BYTES", value_parser = jangbu_base::config::parse_bytes)]
    pub bytes: Option<usize>,
    /// Measured duration of each run, in seconds
    #[arg(long, default_value_t = 10, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=LONGEST))]
    pub seconds: u64,
    /// Warm-up before each measurement, in seconds
    #[arg(long, default_value_t = 2, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(..=LONGEST))]
    pub warm_up: u64,
    /// Number of runs per cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Write a self-contained HTML report with tables and charts
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
}

/// A question about the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// Rate, syncs per second and latency of appends
    Append,
    /// What a reader at the tail, and one on a backlog, cost the writer
    Mixed,
    /// Sequential reads, and seeks by offset and time, cold and warm
    Replay,
    /// Key lookups in a compacted log while it is overwritten
    Lookup,
    /// Write and space amplification, and stalls, at a size limit of a quarter of --bytes
    Retention,
    /// The time to start after a kill, and whether every acknowledged record is there
    Recovery,
}

/// The data that the engine gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum EnginePayload {
    /// Incompressible bytes
    Random,
    /// Web-shop events with random fields
    Json,
}

/// A load on the engine.
#[derive(Debug, Args)]
pub struct EngineArgs {
    /// Directories on the disks to measure and compare, at most 8; a temporary subdirectory is created in each and deleted
    /// afterwards
    #[arg(default_value = ".", value_name = "DIR")]
    pub dirs: Vec<PathBuf>,
    /// What to measure; repeatable
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        value_name = "WORKLOAD,...",
        conflicts_with = "relaxed"
    )]
    pub workload: Vec<Workload>,
    /// Number of partitions; batches are appended round-robin [default: 1000, or fewer to suit the workload]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub partitions: Option<u32>,
    /// Batch size
    #[arg(long, default_value = "16KiB", value_name = "BYTES", value_parser = batch_size)]
    pub batch: usize,
    /// Amount of data appended per round [default: 1GiB, unless --seconds is given]
    #[arg(long, value_name = "BYTES", value_parser = total_size)]
    pub bytes: Option<usize>,
    /// Stop appending after this long in each round, or at --bytes if that comes first
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=LONGEST))]
    pub seconds: Option<u64>,
    /// Appends in flight at most [default: 256, or fewer to fit 64 MiB]
    #[arg(long, requires = "workload", value_parser = clap::value_parser!(u32).range(1..))]
    pub concurrency: Option<u32>,
    /// Start this many appends per second, instead of as many as possible; latency counts from the scheduled start
    #[arg(long, requires = "workload", value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
    /// Content of the records
    #[arg(long, value_enum, default_value = "random")]
    pub payload: EnginePayload,
    /// Cut the records from the first 256 MiB of this file instead
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    pub input: Option<PathBuf>,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Acknowledge before fsync, as with `jangbu.durability=relaxed`; not with --workload
    #[arg(long)]
    pub relaxed: bool,
    /// Write SST files through the page cache instead of with direct I/O
    #[arg(long)]
    pub buffered: bool,
    /// Write a self-contained HTML report with tables and charts
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// Show what has changed beyond the noise since the run whose --json output is in this file
    #[arg(long, value_name = "FILE.json")]
    pub compare: Option<PathBuf>,
    /// Be the process that the recovery workload kills
    #[arg(long, hide = true, requires = "workload")]
    pub child: bool,
}

fn bytes_within(text: &str, least: usize, most: usize) -> Result<usize, String> {
    let bytes = jangbu_base::config::parse_bytes(text)?;
    let fits = (least..=most).contains(&bytes);
    fits.then_some(bytes).ok_or_else(|| format!("must be between {least} and {most} bytes"))
}

/// The first bytes of a value say when it was due.
fn value_size(text: &str) -> Result<usize, String> {
    bytes_within(text, 16, 900 << 10)
}

fn total_size(text: &str) -> Result<usize, String> {
    let bytes = jangbu_base::config::parse_bytes(text)?;
    (bytes > 0).then_some(bytes).ok_or_else(|| "must be above 0".to_owned())
}

fn batch_size(text: &str) -> Result<usize, String> {
    bytes_within(text, 128, 8 << 20)
}

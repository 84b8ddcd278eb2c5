//! The command line.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Parser, ValueEnum, value_parser};
use serde::{Deserialize, Serialize};

use crate::load::{Direction, Row, Subject};

const EXAMPLES: &str = "\
Examples, after `cargo run --release --example compare --`:
  --binary ../../target/release/jangbu
  --binary ../../target/release/jangbu --rounds 1 --seconds 0.5 --records 500000
  --binary ../../target/release/jangbu --load produce --no-idempotence
  --brokers 127.0.0.1:19092 --client jangbu,rdkafka --size 100 --partitions 1 --json";

/// Compares the throughput and CPU time of jangbu-client-core, rust-rdkafka and kafkit-client.
#[derive(Parser)]
#[command(after_help = EXAMPLES, group(ArgGroup::new("broker").required(true)))]
pub struct Options {
    /// Start this jangbu binary on loopback, with its data under TMPDIR
    #[arg(long, value_name = "PATH", group = "broker")]
    pub binary: Option<PathBuf>,
    /// Use a running cluster; topics named jangbu-compare-* are created and deleted
    #[arg(long, value_name = "ADDRESS", group = "broker")]
    pub brokers: Option<String>,
    /// Process id of the broker at --brokers, to report its CPU use
    #[arg(long, value_name = "PID", conflicts_with = "binary")]
    pub broker_pid: Option<u32>,
    /// Clients to run [default: all]
    #[arg(long, value_delimiter = ',')]
    client: Vec<Subject>,
    /// Loads to run
    #[arg(long, value_delimiter = ',', default_value = "produce,consume")]
    load: Vec<Direction>,
    /// Value sizes in bytes
    #[arg(long, value_delimiter = ',', default_value = "100,1000")]
    #[arg(value_parser = value_parser!(u32).range(8..=32_000))]
    size: Vec<u32>,
    /// Partition counts; records have keys if there is more than one partition
    #[arg(long, value_delimiter = ',', default_value = "1,100")]
    #[arg(value_parser = value_parser!(u16).range(1..=500))]
    partitions: Vec<u16>,
    /// Measurements of each client in each row; the median is reported
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..))]
    pub rounds: u16,
    /// Seconds after which a measurement counts as hung
    #[arg(long, default_value_t = 45, value_parser = value_parser!(u64).range(1..=86_400))]
    pub timeout: u64,
    #[command(flatten)]
    pub settings: Settings,
    /// Print JSON, with every round, instead of Markdown
    #[arg(long)]
    pub json: bool,
}

/// The options that apply to all clients alike.
#[derive(Args, Clone, Copy, Serialize, Deserialize)]
pub struct Settings {
    /// Seconds for which a producer sends; it stops earlier after 2 GB
    #[arg(long, default_value_t = 2.0, value_parser = parse_seconds)]
    pub seconds: f64,
    /// Records that a consumer reads, up to 1 GB of values
    #[arg(long, default_value_t = 4_000_000, value_parser = value_parser!(u64).range(10_000..))]
    pub records: u64,
    /// Deliveries that may be outstanding, up to 32 MB of values; for kafkit-client up to 10,000
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..=500_000))]
    pub window: u32,
    /// Produce requests that may be in flight
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u8).range(1..=5))]
    pub in_flight: u8,
    /// The same for kafkit-client, which opens a connection for each: with more than one, its
    /// batches arrive out of order, and idempotent sends fail
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=5))]
    pub kafkit_in_flight: u8,
    /// Turn idempotence off; with it, librdkafka can busy-poll on a topic with few partitions
    #[arg(long = "no-idempotence", action = clap::ArgAction::SetFalse)]
    pub idempotent: bool,
    /// Worker threads of each client's Tokio runtime
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u8).range(1..))]
    pub workers: u8,
}

impl Options {
    pub fn subjects(&self) -> Vec<Subject> {
        let selected = |subject: &Subject| self.client.is_empty() || self.client.contains(subject);
        Subject::value_variants().iter().copied().filter(selected).collect()
    }

    pub fn rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for &direction in &self.load {
            for &value_bytes in &self.size {
                for &partitions in &self.partitions {
                    rows.push(Row { direction, value_bytes, partitions });
                }
            }
        }
        rows.sort_unstable();
        rows.dedup();
        rows
    }
}

fn parse_seconds(text: &str) -> Result<f64, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.01..=3600.0).contains(seconds));
    seconds.ok_or("expected a number from 0.01 to 3600")
}

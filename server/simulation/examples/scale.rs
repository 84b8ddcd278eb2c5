//! `make scale`: the scale test at full size, with the CPU time of each step.

use std::io::Write;

use clap::Parser;
use jangbu_server::scale::{self, Size};

/// Measures metadata changes and healing in a large cluster whose data replicas are stand-ins.
#[derive(Debug, Parser)]
struct Arguments {
    #[arg(long, default_value_t = 100)]
    nodes: i32,
    #[arg(long, default_value_t = 20)]
    racks: i32,
    /// Changes are measured at a tenth of the topics, and at all of them.
    #[arg(long, default_value_t = 2000)]
    topics: usize,
    #[arg(long, default_value_t = 100)]
    topic_partitions: usize,
    /// How often each change is measured.
    #[arg(long, default_value_t = 20)]
    repeats: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Arguments { nodes, racks, topics, topic_partitions, repeats } = Arguments::parse();
    let size = Size { nodes, racks, topics, topic_partitions, repeats };
    let dir = tempfile::tempdir()?;
    let say = |line| drop(writeln!(std::io::stdout(), "{line}"));
    scale::run(size, dir.path(), say).await.map_err(|error| anyhow::anyhow!(error))
}

//! `jangbu bench`: what a broker can do, beside another one if there is one, or what the engine can do alone.
//!
//! ```text
//! rounds ─► for each side in turn: topic ─► load (producers, readers) ─► Run
//!                                             │                          │
//!            usage.rs: the broker's CPU ──────┘     summary.rs ◄─────────┴──► report.rs
//! ```
//!
//! What makes it fair: both sides get the same load from the same client in one run, in turns, and the order turns round
//! every round; each run has a topic of its own; what happens in the warm-up is not counted. A run in which a record was
//! refused has no result: it ends with the error.

mod chart;
mod engine;
mod latency;
mod load;
mod pace;
mod payload;
mod preset;
mod report;
mod run;
mod summary;
mod usage;
mod values;

use futures_util::future::LocalBoxFuture;
use jangbu_cli::{BenchCommand, LoadArgs};
use jangbu_client::{Client, Config, Security};
use jangbu_connection::clusters;
use jangbu_terminal::output;

use load::{Kind, Load};
use preset::Defaults;
use run::Run;

/// A cluster that is measured.
pub(crate) struct Side {
    /// What it is called.
    pub name: String,
    /// Where its brokers are.
    pub brokers: String,
    security: Security,
    /// Its process on this machine.
    pub pid: Option<u32>,
    /// Creates and deletes its topics.
    pub client: Client,
}

impl Side {
    /// A client with connections of its own.
    pub(crate) async fn connect(&self) -> anyhow::Result<Client> {
        connect(&self.brokers, &self.security).await
    }
}

async fn connect(brokers: &str, security: &Security) -> anyhow::Result<Client> {
    let config = Config::for_brokers(brokers).with_client_id("jangbu-bench");
    Ok(Client::connect_with(config, security.clone()).await?)
}

/// Measures.
pub fn run(command: &BenchCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &BenchCommand, json: bool) -> anyhow::Result<()> {
    let (defaults, args) = match command {
        BenchCommand::Preset { preset, load } => (Defaults::of_preset(*preset), load),
        BenchCommand::Produce(args) => (Defaults::of_kind(Kind::Produce), args),
        BenchCommand::Consume(args) => (Defaults::of_kind(Kind::Consume), args),
        BenchCommand::Latency(args) => (Defaults::of_kind(Kind::Latency), args),
        BenchCommand::Mixed(args) => (Defaults::of_kind(Kind::Mixed), args),
        BenchCommand::Engine(args) => return engine::run(args, json).await,
    };
    let load = Load::of(&defaults, args)?;
    // 1,000 clients exceed the usual soft limit. If it stays too low, connecting reports that.
    let _ = rlimit::increase_nofile_limit(u64::MAX);
    let sides = sides(args).await?;
    let mut runs: Vec<Vec<Run>> = sides.iter().map(|_| Vec::new()).collect();
    for round in 0..args.rounds {
        // Whoever comes first in one round comes last in the next.
        let mut order: Vec<usize> = (0..sides.len()).collect();
        if round % 2 == 1 {
            order.reverse();
        }
        for at in order {
            let side = &sides[at];
            let done = run::measure(&load, side).await.map_err(|error| {
                error.context(format!("benchmark of {} failed in round {}", side.name, round + 1))
            })?;
            output::note(&format!(
                "round {} of {}, {}: {}",
                round + 1,
                args.rounds,
                side.name,
                done.in_a_line()
            ));
            runs[at].push(done);
        }
    }
    let summary = summary::Summary::of(&load, &sides, &runs);
    summary.print(json)?;
    if let Some(file) = &args.report {
        std::fs::write(file, report::page(&summary, &runs))?;
        output::note(&format!("report written to {}", file.display()));
    }
    Ok(())
}

async fn sides(args: &LoadArgs) -> anyhow::Result<Vec<Side>> {
    let first = clusters::meant(&args.brokers)?;
    let security = first.security()?;
    let given =
        [(Some((first.brokers, security)), args.pid), (clusters::second(args)?, args.against_pid)];
    let mut sides = Vec::new();
    for (at, (cluster, pid)) in given.into_iter().enumerate() {
        let Some((brokers, security)) = cluster else { continue };
        let client = connect(&brokers, &security).await?;
        if let Some(pid) = pid {
            // Said now and not after the first round.
            usage::Usage::of(pid)?;
        }
        let name = args.names.get(at).unwrap_or(&brokers).clone();
        sides.push(Side { name, brokers, security, pid, client });
    }
    Ok(sides)
}

#[expect(clippy::cast_precision_loss, reason = "counts, sizes and times are far below 2^53")]
fn to_f64(number: u64) -> f64 {
    number as f64
}

//! Runs the same loads through three Kafka clients, in turns, and prints a Markdown table.
//!
//! Every measurement runs in a child process, so that the process's CPU time is one client's.
//!
//! Not here: the shared settings and checks (`load.rs`), and how each client is used (`jangbu.rs`,
//! `librdkafka.rs`, `kafkit.rs`).

mod broker;
mod jangbu;
mod kafkit;
mod librdkafka;
mod load;
mod options;
mod report;

use std::process::{ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

use crate::broker::Broker;
use crate::load::{Direction, Job, Row, Sample, Subject};
use crate::options::Options;
use crate::report::Outcome;

/// The first argument of a child process. The second is its [`Job`] in JSON.
const CHILD: &str = "measure-one";

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let result = match (arguments.next(), arguments.next()) {
        (Some(first), Some(job)) if first == CHILD => run_child(&job.to_string_lossy()),
        _ => run_parent(&Options::parse()),
    };
    result.map_or_else(
        |error| {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn run_child(job: &str) -> Result<()> {
    let job: Job = serde_json::from_str(job)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(job.settings.workers.into())
        .enable_all()
        .build()?;
    let sample = runtime.block_on(async {
        match (job.subject, job.row.direction) {
            (Subject::Jangbu, Direction::Produce) => jangbu::produce(&job).await,
            (Subject::Jangbu, Direction::Consume) => job.consume(jangbu::consume).await,
            (Subject::Rdkafka, Direction::Produce) => librdkafka::produce(&job).await,
            (Subject::Rdkafka, Direction::Consume) => job.consume(librdkafka::consume).await,
            (Subject::Kafkit, Direction::Produce) => kafkit::produce(&job).await,
            (Subject::Kafkit, Direction::Consume) => job.consume(kafkit::consume).await,
        }
    })?;
    println!("{}", serde_json::to_string(&sample)?);
    Ok(())
}

#[tokio::main]
async fn run_parent(options: &Options) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut broker = Broker::open(options).await?;
    let outcomes = tokio::select! {
        outcomes = compare(options, &mut broker) => outcomes,
        _ = interrupt.recv() => Err(anyhow::anyhow!("interrupted")),
        _ = terminate.recv() => Err(anyhow::anyhow!("terminated")),
    };
    let closed = broker.close().await;
    let outcomes = outcomes?;
    if options.json {
        println!("{:#}", report::json(options, &outcomes));
    } else {
        print!("{}", report::markdown(options, &outcomes));
    }
    closed
}

async fn compare(options: &Options, broker: &mut Broker) -> Result<Vec<Outcome>> {
    let (rows, subjects) = (options.rows(), options.subjects());
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} {elapsed} {msg}")?;
    let steps = rows.len() * subjects.len() * usize::from(options.rounds);
    let progress = ProgressBar::new(steps as u64).with_style(style);
    progress.enable_steady_tick(Duration::from_secs(1));
    let mut all = Vec::new();
    for row in rows {
        let mut outcomes: Vec<_> = subjects.iter().map(|&each| Outcome::new(row, each)).collect();
        if row.direction == Direction::Consume {
            progress.set_message(format!("{row}: filling the topic"));
            prepare_topic(options, broker, row).await?;
        }
        for round in 0..usize::from(options.rounds) {
            for turn in 0..subjects.len() {
                // Each round starts with another client.
                let outcome = &mut outcomes[(round + turn) % subjects.len()];
                progress.set_message(format!("{row}: {}", outcome.subject));
                if outcome.failure.is_none() {
                    take_turn(options, broker, outcome).await?;
                }
                progress.inc(1);
            }
        }
        broker.delete_topic().await?;
        all.extend(outcomes);
    }
    progress.finish_and_clear();
    Ok(all)
}

/// Fills the topic of a consume row. The first reads cost the broker more, so they are discarded.
async fn prepare_topic(options: &Options, broker: &mut Broker, row: Row) -> Result<()> {
    broker.create_topic(row.partitions).await?;
    jangbu::fill(&job(options, broker, row, Subject::Jangbu)).await?;
    let mut discarded = Outcome::new(row, Subject::Jangbu);
    take_turn(options, broker, &mut discarded).await?;
    take_turn(options, broker, &mut discarded).await
}

/// Adds a sample or the client's failure to `outcome`. Only a failure of the broker is an error.
async fn take_turn(options: &Options, broker: &mut Broker, outcome: &mut Outcome) -> Result<()> {
    let producing = outcome.row.direction == Direction::Produce;
    if producing {
        broker.create_topic(outcome.row.partitions).await?;
    }
    broker.settle().await?;
    let job = job(options, broker, outcome.row, outcome.subject);
    let mut result = measure(&job, Duration::from_secs(options.timeout)).await;
    if producing {
        let stored = broker.count_records(outcome.row.partitions).await?;
        result = result.and_then(|sample| {
            let sent = sample.warm_up_records + sample.records;
            ensure!(stored == sent, "{sent} records were acknowledged, but {stored} are stored");
            Ok(sample)
        });
        broker.delete_topic().await?;
    }
    match result {
        Ok(sample) => outcome.samples.push(sample),
        Err(error) => outcome.failure = Some(format!("{error:#}")),
    }
    Ok(())
}

fn job(options: &Options, broker: &Broker, row: Row, subject: Subject) -> Job {
    Job {
        subject,
        row,
        settings: options.settings,
        brokers: broker.address.clone(),
        broker_pid: broker.pid,
        topic: broker.topic(),
    }
}

async fn measure(job: &Job, timeout: Duration) -> Result<Sample> {
    let child = Command::new(std::env::current_exe()?)
        .args([CHILD, &serde_json::to_string(job)?])
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let Ok(output) = tokio::time::timeout(timeout, child).await else {
        bail!("no result within {timeout:?} (--timeout)");
    };
    let output = output.context("cannot start the child process")?;
    let errors = String::from_utf8_lossy(&output.stderr).trim().replace('\n', " ");
    ensure!(output.status.success(), "{errors} ({})", output.status);
    Ok(serde_json::from_slice(&output.stdout)?)
}

//! The workload `recovery`: a second process appends until it is killed, and this one opens its store from a cold page cache.
//!
//! The writer prints how many appends a reader can see without a gap, one number a line. The power cut tests run it too.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use clap::ValueEnum;
use jangbu_engine::embedded::LogOptions;
use jangbu_terminal::{output, progress};

use super::meter::{Bound, Meter, Pass};
use super::plan::{Limit, Plan};
use super::results::Figure;
use super::scratch::evict;
use super::store::{Bench, beside};
use crate::to_f64;

/// How often the writer prints its count.
const REPORT_INTERVAL: Duration = Duration::from_millis(2);

/// Kills it when it is dropped.
struct Writer(Child);

impl Drop for Writer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(super) fn run(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Vec<Pass>> {
    let acknowledged = progress::during("appending until the kill", || append_and_kill(plan, dir))?;
    evict(dir, true)?;
    let began = Instant::now();
    let bench = Bench::open(plan, dir, LogOptions::new())?;
    let (start_ms, count) = (began.elapsed().as_secs_f64() * 1e3, bench.first_missing());
    let mut meter = Meter::start()?;
    let verified = progress::during("verifying", || bench.scan(count, &mut meter, || true))?;
    let lost = acknowledged.saturating_sub(verified);
    ensure!(lost == 0, "{lost} of {acknowledged} acknowledged records are missing after the kill");
    let scan = meter.throughput("verify", Bound::Reads, true)?;
    bench.store.close()?;
    let counts =
        [(Figure::ACKNOWLEDGED, acknowledged), (Figure::VERIFIED, verified), (Figure::LOST, lost)];
    let figures = std::iter::once((Figure::START_MS, start_ms))
        .chain(counts.map(|(figure, count)| (figure, to_f64(count))));
    let start = Pass {
        what: "start after a kill",
        bound: Bound::Other,
        figures: figures.collect(),
        course: Default::default(),
    };
    Ok(vec![start, scan])
}

/// Returns how many appends the writer has seen complete.
fn append_and_kill(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<u64> {
    let mut writer = Writer(command(plan, dir)?.spawn().context("cannot start the writer")?);
    let mut lines =
        BufReader::new(writer.0.stdout.take().context("the writer has no output")?).lines();
    let (mut acknowledged, mut began) = (0, None);
    while plan.limit.allows(acknowledged, *began.get_or_insert_with(Instant::now), Instant::now()) {
        let line = lines.next();
        plan.go_on()?;
        let Some(line) = line else { bail!("the writer has ended before it was killed") };
        acknowledged = line?.parse()?;
        began.take_if(|_| acknowledged == 0);
    }
    drop(writer);
    Ok(lines
        .map_while(Result::ok)
        .filter_map(|line| line.parse().ok())
        .fold(acknowledged, u64::max))
}

fn command(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Command> {
    let (args, mut command) = (plan.args, Command::new(std::env::current_exe()?));
    command.args(["bench", "engine", "--child", "--workload=recovery"]);
    command.args([format!("--partitions={}", plan.logs), format!("--batch={}", args.batch)]);
    command.arg(format!("--concurrency={}", plan.concurrency));
    command
        .args(args.rate.map(|rate| format!("--rate={rate}")))
        .args(args.buffered.then_some("--buffered"));
    match &args.input {
        Some(file) => command.arg("--input").arg(file),
        None => command.args(
            args.payload.to_possible_value().map(|kind| format!("--payload={}", kind.get_name())),
        ),
    };
    command.arg("--").arg(dir).stdin(Stdio::null()).stdout(Stdio::piped());
    Ok(command)
}

/// Verifies what the store in `dir` holds, and appends to it until the process is killed or its output is closed.
pub(super) fn write_until_killed(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<()> {
    let bench = Bench::open(plan, dir, LogOptions::new())?;
    let kept = bench.first_missing();
    bench.level()?;
    bench.scan(bench.count(), &mut Meter::start()?, || true)?;
    output::line(&kept.to_string())?;
    let (pace, mut meter) = (plan.pace(Limit { appends: None, time: None }), Meter::start()?);
    let write =
        || output::quietly(|| bench.write(pace, &mut meter, |number, _| bench.send(number)));
    let report = |goes_on: &dyn Fn() -> bool| {
        while goes_on() {
            if output::line(&bench.first_missing().to_string()).is_err() {
                return Ok(bench.store.close()?);
            }
            std::thread::sleep(REPORT_INTERVAL);
        }
        Ok(())
    };
    beside(write, report).map(drop)
}

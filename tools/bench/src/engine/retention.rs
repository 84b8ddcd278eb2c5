//! The workload `retention`: appends to logs that are at their size limit, which is a quarter of the run's bytes.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::ensure;
use jangbu_engine::embedded::{Log, LogOptions};
use jangbu_terminal::output;

use super::meter::{Meter, Pass};
use super::plan::{Limit, Plan};
use super::results::Figure;
use super::scratch::disk_bytes;
use super::store::{Bench, beside};
use crate::to_f64;

const LIMIT_PARTS: u64 = 4;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Retention and reclamation run about once a second.
const STEADY_TIME: Duration = Duration::from_secs(5);
/// How far a log may stay above its limit.
const STEP_BYTES: u64 = 256 << 10;
const PATIENCE: Duration = Duration::from_secs(120);

pub(super) fn run(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Vec<Pass>> {
    let batch = plan.args.batch as u64;
    let kept = (plan.nominal_bytes() / LIMIT_PARTS / plan.logs / batch).max(1);
    let bench = Bench::open(plan, dir, LogOptions::new().retention_bytes(kept * batch))?;
    let send = |number, _: Instant| bench.send(number);
    bench.fill(Limit::of(kept * plan.logs), send)?;
    let began = Instant::now();
    let (pass, (mean, most)) = beside(
        || bench.appends("append at the limit", plan.limit, send),
        |goes_on| {
            let (mut sum, mut most, mut samples) = (0.0, 0, 0.0);
            loop {
                let (is_last, bytes) = (!goes_on(), disk_bytes(dir)?);
                (sum, most, samples) = (sum + to_f64(bytes), most.max(bytes), samples + 1.0);
                if is_last {
                    return Ok((sum / samples, to_f64(most)));
                }
                thread::sleep(SAMPLE_INTERVAL);
            }
        },
    )?;
    if began.elapsed() < STEADY_TIME {
        output::warning(
            "the round was too short for a steady state; raise --bytes, or use --seconds",
            false,
        );
    }
    wait_for_retention(&bench, kept + STEP_BYTES.div_ceil(batch))?;
    // Without the limit, so that no log start moves under the scan.
    bench.store.close()?;
    let bench = Bench::open(plan, dir, LogOptions::new())?;
    let verified = bench.scan(bench.count(), &mut Meter::start()?, || true)?;
    // The limit counts each append's header too.
    let holds_enough = |log: &Log| (log.end() - log.start()) * (batch + 128) >= kept * batch;
    ensure!(
        bench.logs.iter().all(holds_enough),
        "retention has deleted more than the limit allows"
    );
    bench.store.close()?;
    let limit = to_f64(kept * batch * plan.logs);
    Ok(vec![
        pass.with(Figure::SPACE, mean / limit)
            .with(Figure::SPACE_MAX, most / limit)
            .with(Figure::VERIFIED, to_f64(verified)),
    ])
}

fn wait_for_retention(bench: &Bench<'_>, records_max: u64) -> anyhow::Result<()> {
    let began = Instant::now();
    while bench.logs.iter().any(|log| log.end() - log.start() > records_max + 1) {
        bench.plan.go_on()?;
        ensure!(began.elapsed() < PATIENCE, "retention has not brought the logs to their limit");
        thread::sleep(SAMPLE_INTERVAL);
    }
    Ok(())
}

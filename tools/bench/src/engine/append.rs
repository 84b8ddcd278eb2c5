//! The workload `append`: rate, syncs and latency at a given concurrency or a fixed rate.

use std::path::Path;

use jangbu_engine::embedded::LogOptions;

use super::meter::Pass;
use super::plan::Plan;
use super::store::Bench;

pub(super) fn run(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Vec<Pass>> {
    let bench = Bench::open(plan, dir, LogOptions::new())?;
    let pass = bench.appends("append", plan.limit, |number, _| bench.send(number))?;
    bench.store.close()?;
    Ok(vec![pass])
}

//! `jangbu bench engine`: the storage engine in this process, as a share of what its disk can do.
//!
//! ```text
//! plans ─► baselines ─► each round, workload and disk, in a new directory: passes ─► results ─► verdict, comparison ─► view
//! ```
//!
//! Invariants:
//! - Whatever is read is verified. A round that fails has no result.
//! - Disks are measured one at a time, and take turns within each round and workload.
//! - A pass that appends ends after the flush of what it has appended.

mod append;
mod baseline;
mod compare;
mod disk;
mod lookup;
mod meter;
mod mixed;
mod page;
mod passes;
mod plan;
mod recovery;
mod replay;
mod results;
mod retention;
mod scratch;
mod store;
mod verdict;
mod view;

use std::path::Path;

use anyhow::{Context, ensure};
use jangbu_cli::{EngineArgs, Workload};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::{output, progress, stop};

use self::baseline::Baseline;
use self::compare::Earlier;
use self::disk::Disk;
use self::meter::Pass;
use self::plan::Plan;
use self::results::Results;
use self::scratch::Scratch;
use self::view::{Measured, Series};
use crate::chart::SIDES_MAX;

/// Measures it.
pub(super) async fn run(args: &EngineArgs, json: bool) -> anyhow::Result<()> {
    ensure!(args.dirs.len() <= SIDES_MAX, BadUsage("a run takes at most 8 directories"));
    let stopped = stop::noted();
    tokio::task::block_in_place(|| {
        let plans = Plan::all(args, &stopped)?;
        if args.child {
            return recovery::write_until_killed(&plans[0], &args.dirs[0]);
        }
        if let Some(file) = &args.report {
            let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
            ensure!(
                folder.is_none_or(Path::is_dir),
                "cannot write {}: its directory does not exist",
                file.display()
            );
        }
        let measured = measure(args, &plans)?;
        if json {
            output::json_line(&measured.to_json())?;
        } else {
            measured.print()?;
        }
        if let Some(file) = &args.report {
            std::fs::write(file, page::write(&measured))
                .with_context(|| format!("cannot write {}", file.display()))?;
            output::note(&format!("report written to {}", file.display()));
        }
        Ok(())
    })
}

fn measure(args: &EngineArgs, plans: &[Plan<'_>]) -> anyhow::Result<Measured> {
    let disks = args.dirs.iter().map(|dir| check(dir, plans)).collect::<Result<Vec<_>, _>>()?;
    let loads: Vec<_> = plans.iter().map(Plan::to_json).collect();
    let earlier =
        args.compare.as_deref().map(|it| Earlier::read(it, &loads, &disks)).transpose()?;
    let baselines = disks.iter().map(|it| baseline(it, plans)).collect::<Result<Vec<_>, _>>()?;
    let series = loads.into_iter().map(|load| {
        let results = baselines.iter().copied().map(Results::new).collect();
        Series { load, results, comparisons: Vec::new() }
    });
    let mut measured = Measured { series: series.collect(), disks, baselines };
    for round in 0..args.rounds {
        for (plan, series) in plans.iter().zip(&mut measured.series) {
            for at in turns(measured.disks.len(), round) {
                let disk = &measured.disks[at];
                let passes = one_round(plan, &Scratch::under(&disk.dir)?)
                    .with_context(|| format!("the benchmark in {} failed", disk.name()))?;
                let rates: Vec<_> = passes.iter().map(Pass::headline).collect();
                let (number, name, rates) = (round + 1, disk.name(), rates.join(", "));
                output::note(&format!("round {number} of {} in {name}: {rates}", args.rounds));
                passes.into_iter().for_each(|pass| series.results[at].add(pass));
            }
        }
    }
    if let Some(earlier) = earlier {
        for at in 0..measured.series.len() {
            let compare = |disk| earlier.compare(&measured.run_json(&measured.series[at], disk));
            measured.series[at].comparisons = (0..measured.disks.len()).map(compare).collect();
        }
    }
    Ok(measured)
}

/// The order of the disks in a round, from 0. It rotates, so that each takes every place in turn.
fn turns(disks: usize, round: u32) -> impl Iterator<Item = usize> {
    (0..disks).map(move |place| (place + round as usize) % disks)
}

/// Refuses a directory that is not writable or is too small, before any other is measured.
fn check(dir: &Path, plans: &[Plan<'_>]) -> anyhow::Result<Disk> {
    drop(Scratch::under(dir)?);
    plans.iter().try_for_each(|plan| plan.check_space(dir, None))?;
    let disk = Disk::under(dir)?;
    if disk.is_in_memory {
        let name = disk.name();
        output::warning(
            &format!("{name} is on tmpfs, where a sync does nothing; its figures describe no disk"),
            false,
        );
    }
    Ok(disk)
}

fn baseline(disk: &Disk, plans: &[Plan<'_>]) -> anyhow::Result<Baseline> {
    plans[0].go_on()?;
    let (scratch, bytes) = (Scratch::under(&disk.dir)?, plans[0].nominal_bytes());
    let baseline = progress::during("measuring the disk", || Baseline::measure(&scratch, bytes))
        .with_context(|| format!("cannot measure the disk of {}", disk.name()))?;
    plans.iter().try_for_each(|plan| plan.check_space(&disk.dir, Some(baseline.write_mb_per_s)))?;
    output::note(&format!("baseline of {}: {baseline}", disk.name()));
    Ok(baseline)
}

fn one_round(plan: &Plan<'_>, dir: &Scratch) -> anyhow::Result<Vec<Pass>> {
    match plan.workload {
        None => passes::run(plan, dir),
        Some(Workload::Append) => append::run(plan, dir),
        Some(Workload::Mixed) => mixed::run(plan, dir),
        Some(Workload::Replay) => replay::run(plan, dir),
        Some(Workload::Lookup) => lookup::run(plan, dir),
        Some(Workload::Retention) => retention::run(plan, dir),
        Some(Workload::Recovery) => recovery::run(plan, dir),
    }
}

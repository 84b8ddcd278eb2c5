//! `jangbu bench engine`: the storage engine in this process, as a share of what its disk can do.
//!
//! ```text
//! plan ─► baseline ─► each round, in a new directory: workload ─► passes ─► results ─► table, JSON, comparison, report
//! ```
//!
//! Invariants:
//! - Whatever is read is verified. A round that fails has no result.
//! - A pass that appends ends after the flush of what it has appended.

mod append;
mod baseline;
mod compare;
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

use std::path::Path;

use anyhow::{Context, ensure};
use jangbu_cli::{EngineArgs, Workload};
use jangbu_terminal::{output, progress, stop};
use serde_json::json;

use self::baseline::Baseline;
use self::compare::Earlier;
use self::meter::Pass;
use self::plan::Plan;
use self::results::Results;
use self::scratch::Scratch;

/// Measures it.
pub(super) async fn run(args: &EngineArgs, json: bool) -> anyhow::Result<()> {
    let stopped = stop::noted();
    tokio::task::block_in_place(|| {
        let plan = Plan::of(args, stopped)?;
        if args.child {
            recovery::write_until_killed(&plan, &args.dir)
        } else {
            measure(&plan, json)
        }
    })
}

fn measure(plan: &Plan<'_>, json: bool) -> anyhow::Result<()> {
    let (args, load) = (plan.args, plan.to_json());
    let earlier = args.compare.as_deref().map(|file| Earlier::read(file, &load)).transpose()?;
    if let Some(file) = &args.report {
        let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
        ensure!(
            folder.is_none_or(Path::is_dir),
            "cannot write {}: its directory does not exist",
            file.display()
        );
    }
    let baseline = baseline(plan)?;
    output::note(&format!("baseline: {baseline}"));
    let mut results = Results::new(baseline);
    for round in 1..=args.rounds {
        let passes = one_round(plan, &Scratch::under(&args.dir)?)?;
        let rates: Vec<_> = passes.iter().map(Pass::headline).collect();
        output::note(&format!("round {round} of {}: {}", args.rounds, rates.join(", ")));
        passes.into_iter().for_each(|pass| results.add(pass));
    }
    let mut document =
        json!({ "load": load, "baseline": baseline.to_json(), "passes": results.to_json() });
    let changes = earlier.map(|earlier| earlier.changes(&document));
    if json {
        if let Some(changes) = &changes {
            document["comparison"] = compare::to_json(changes);
        }
        output::json_line(&document)?;
    } else {
        let (header, rows) = results.table(args.workload.is_some());
        output::table(&header, &rows)?;
        changes.as_deref().map_or(Ok(()), |changes| compare::print(changes, &results))?;
    }
    if let Some(file) = &args.report {
        let page = page::write(&results, &load, args.workload.is_some());
        std::fs::write(file, page).with_context(|| format!("cannot write {}", file.display()))?;
        output::note(&format!("report written to {}", file.display()));
    }
    Ok(())
}

fn baseline(plan: &Plan<'_>) -> anyhow::Result<Baseline> {
    let scratch = Scratch::under(&plan.args.dir)?;
    if jangbu_engine::platform::is_in_memory(&scratch) {
        let dir = plan.args.dir.display();
        output::warning(
            &format!(
                "{dir} is on tmpfs, where a sync does nothing; these figures describe no disk"
            ),
            false,
        );
    }
    plan.check_space(&scratch, None)?;
    let baseline = progress::during("measuring the disk", || Baseline::measure(&scratch, plan))?;
    plan.check_space(&scratch, Some(baseline.write_mb_per_s))?;
    Ok(baseline)
}

fn one_round(plan: &Plan<'_>, dir: &Scratch) -> anyhow::Result<Vec<Pass>> {
    match plan.args.workload {
        None => passes::run(plan, dir),
        Some(Workload::Append) => append::run(plan, dir),
        Some(Workload::Mixed) => mixed::run(plan, dir),
        Some(Workload::Replay) => replay::run(plan, dir),
        Some(Workload::Lookup) => lookup::run(plan, dir),
        Some(Workload::Retention) => retention::run(plan, dir),
        Some(Workload::Recovery) => recovery::run(plan, dir),
    }
}

//! Runs the selected seeds in parallel, and reports each and the totals.

use std::fs;
use std::io::{Write, stdout};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use indicatif::{ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use serde_json::json;

use crate::args::Args;
use crate::child::{self, Outcome};
use crate::system;

#[derive(Debug, Default)]
struct Totals {
    passed: u64,
    failed: Vec<u64>,
    simulated: Duration,
}

/// Returns whether every seed passed.
pub(crate) fn run(args: &Args) -> Result<bool> {
    system::catch_interrupts();
    let (seeds, count) = args.seeds()?;
    let (seeds, totals) = (Mutex::new(seeds), Mutex::new(Totals::default()));
    let bar = progress_bar(args, count)?;
    let next = || seeds.lock().next();
    let work = || {
        while let Some(seed) = next() {
            let outcome = run_seed(args, seed);
            if system::is_interrupted() {
                break;
            }
            let outcome = outcome?;
            bar.suspend(|| writeln!(stdout(), "{}", describe(args, seed, &outcome)))?;
            bar.inc(1);
            let mut totals = totals.lock();
            totals.simulated += Duration::from_millis(outcome.simulated_ms);
            match outcome.failure {
                None => totals.passed += 1,
                Some(_) => totals.failed.push(seed),
            }
            bar.set_message(format!("{} failed", totals.failed.len()));
        }
        anyhow::Ok(())
    };
    let jobs =
        args.jobs.or_else(|| std::thread::available_parallelism().ok()).map_or(1, usize::from);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("workers do not panic"))
    })?;
    bar.finish_and_clear();
    let totals = totals.into_inner();
    writeln!(stdout(), "{}", summarize(args, &totals, bar.elapsed()))?;
    ensure!(!system::is_interrupted(), "interrupted");
    Ok(totals.failed.is_empty())
}

fn progress_bar(args: &Args, count: Option<u64>) -> Result<ProgressBar> {
    let (bar, template) = match count {
        _ if args.is_replay() => return Ok(ProgressBar::hidden()),
        Some(count) => (ProgressBar::new(count), "{bar:30} {pos}/{len} seeds, {eta} left {msg}"),
        None => (ProgressBar::no_length(), "{spinner} {pos} seeds in {elapsed} {msg}"),
    };
    bar.set_style(ProgressStyle::with_template(template)?);
    bar.enable_steady_tick(Duration::from_millis(250));
    Ok(bar)
}

fn run_seed(args: &Args, seed: u64) -> Result<Outcome> {
    let timeout = Duration::from_secs(args.timeout);
    if args.is_replay() {
        return child::spawn(seed, None, timeout);
    }
    fs::create_dir_all(&args.keep)
        .with_context(|| format!("cannot create {}", args.keep.display()))?;
    let [log, second_log]: [PathBuf; 2] =
        ["log", "second.log"].map(|suffix| args.keep.join(format!("{seed}.{suffix}")));
    let mut outcome = child::spawn(seed, Some(&log), timeout)?;
    if args.twice && child::spawn(seed, Some(&second_log), timeout)?.digest != outcome.digest {
        outcome.failure =
            Some(format!("determinism: the trace of {} differs", second_log.display()));
        return Ok(outcome);
    }
    // Either may be missing.
    let _ = fs::remove_file(second_log);
    if outcome.failure.is_none() {
        let _ = fs::remove_file(log);
    }
    Ok(outcome)
}

fn describe(args: &Args, seed: u64, outcome: &Outcome) -> String {
    if args.json {
        let mut value = outcome.to_json();
        value["seed"] = seed.into();
        return value.to_string();
    }
    let seconds = outcome.simulated_ms / 1000;
    match &outcome.failure {
        None => format!("ok   seed {seed}: {seconds} s, trace {}", outcome.digest),
        Some(failure) => format!("FAIL seed {seed}: {seconds} s, {failure}"),
    }
}

fn summarize(args: &Args, totals: &Totals, elapsed: Duration) -> String {
    let Totals { passed, failed, simulated } = totals;
    let (hours, seconds) = (simulated.as_secs_f64() / 3600.0, elapsed.as_secs());
    if args.json {
        return json!({ "passed": passed, "failed": failed, "simulated_hours": hours, "real_seconds": seconds }).to_string();
    }
    let hint = failed.first().filter(|_| !args.is_replay()).map(|seed| {
        format!(
            "Timelines are in {}. Replay one with `make sim SEED={seed}`.\n",
            args.keep.display()
        )
    });
    let (hint, failed) = (hint.unwrap_or_default(), failed.len());
    format!("{hint}{hours:.2} simulated hours in {seconds} s\n{passed} passed, {failed} failed")
}

//! The storage engine in this process, with what it costs: appends that are synced, then a scan of everything.
//!
//! One thread appends batches to all partitions in turn as fast as the engine takes them. Then the engine is opened again
//! and every partition is read from its beginning: as a node does, with direct I/O for large reads; through a cold page cache; and
//! through a warm one.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Instant;

use bytes::Bytes;
use jangbu_cli::EngineArgs;
use jangbu_engine::batch::sample;
use jangbu_engine::{
    Engine, EntryKind, Index, NewEntry, Offset, Options, PartitionId, PartitionLog, RetentionClass,
    Term,
};
use jangbu_terminal::{output, stop};
use serde_json::{Value, json};

use super::chart::{Bar, bars};
use super::report::{self, Page};
use super::summary::spread;
use super::usage::Usage;

/// What one read asks for.
const READ_BYTES: usize = 1 << 20;

/// What one pass over all partitions came to.
struct Pass {
    what: &'static str,
    mb_per_s: f64,
    cpu_s_per_gb: f64,
    /// None if that may not be read.
    written_per_byte: Option<f64>,
}

/// The same pass of all rounds.
struct Passes {
    what: &'static str,
    mb_per_s: Vec<f64>,
    cpu_s_per_gb: Vec<f64>,
    written_per_byte: Vec<f64>,
}

/// Measures it.
pub(super) async fn run(args: &EngineArgs, json: bool) -> anyhow::Result<()> {
    let mut all: Vec<Passes> = Vec::new();
    let stopped = stop::noted();
    for round in 1..=args.rounds {
        let done = tokio::task::block_in_place(|| one_round(args, &stopped))?;
        let told =
            done.iter().map(|pass| format!("{} {:.0} MB/s", label(pass.what), pass.mb_per_s));
        output::note(&format!(
            "round {round} of {}: {}",
            args.rounds,
            told.collect::<Vec<_>>().join(", ")
        ));
        done.into_iter().for_each(|pass| add(&mut all, &pass));
    }
    let load = json!({
        "partitions": args.partitions, "batch_bytes": args.batch, "bytes": args.bytes, "relaxed": args.relaxed,
        "past_the_page_cache": !args.buffered,
    });
    if json {
        let passes: Vec<Value> = all.iter().map(Passes::to_json).collect();
        output::json_line(&json!({ "load": load, "passes": passes }))?;
    } else {
        output::table(&HEADER, &all.iter().map(Passes::row).collect::<Vec<_>>())?;
    }
    if let Some(file) = &args.report {
        std::fs::write(file, page(&all, &load))?;
        output::note(&format!("report written to {}", file.display()));
    }
    Ok(())
}

// Pass names in `--json` output. Scripts depend on these values.
const SCAN_DIRECT: &str = "scan past the cache";
const SCAN_COLD: &str = "scan into the cache";
const SCAN_WARM: &str = "scan from the cache";

/// The name of a pass in tables, charts and progress lines.
fn label(what: &'static str) -> &'static str {
    match what {
        SCAN_DIRECT => "scan, direct I/O",
        SCAN_COLD => "scan, cold page cache",
        SCAN_WARM => "scan, warm page cache",
        other => other,
    }
}

/// The columns of the table.
const HEADER: [&str; 4] = ["median (range)", "MB/s", "CPU-s/GB", "written/byte"];

fn add(all: &mut Vec<Passes>, pass: &Pass) {
    let at = all.iter().position(|passes| passes.what == pass.what).unwrap_or_else(|| {
        let (what, none) = (pass.what, Vec::new);
        let (mb_per_s, cpu_s_per_gb, written_per_byte) = (none(), none(), none());
        all.push(Passes { what, mb_per_s, cpu_s_per_gb, written_per_byte });
        all.len() - 1
    });
    all[at].mb_per_s.push(pass.mb_per_s);
    all[at].cpu_s_per_gb.push(pass.cpu_s_per_gb);
    all[at].written_per_byte.extend(pass.written_per_byte);
}

impl Passes {
    fn to_json(&self) -> Value {
        json!({
            "what": self.what,
            "mb_per_s": self.mb_per_s,
            "cpu_s_per_gb": self.cpu_s_per_gb,
            "written_per_byte": self.written_per_byte,
        })
    }

    fn row(&self) -> Vec<String> {
        let figures = [&self.mb_per_s, &self.cpu_s_per_gb, &self.written_per_byte];
        let cells = figures.into_iter().map(|values| spread(values));
        std::iter::once(label(self.what).to_owned()).chain(cells).collect()
    }
}

fn page(all: &[Passes], load: &Value) -> String {
    let chart = |of: fn(&Passes) -> &Vec<f64>| {
        let bar = |passes: &Passes| Bar {
            name: label(passes.what).to_owned(),
            side: 0,
            values: of(passes).clone(),
        };
        bars(&all.iter().map(bar).collect::<Vec<_>>())
    };
    let charts = [
        ("Throughput (MB/s)", chart(|passes| &passes.mb_per_s)),
        ("CPU time (seconds per GB)", chart(|passes| &passes.cpu_s_per_gb)),
    ];
    report::write(&Page {
        title: "jangbu bench engine".to_owned(),
        header: HEADER.map(str::to_owned).to_vec(),
        rows: all.iter().map(Passes::row).collect(),
        how: "Values are medians over all rounds, with the minimum and maximum in parentheses.",
        charts: charts.into_iter().filter_map(|(told, chart)| Some((told, chart?))).collect(),
        load,
    })
}

fn one_round(args: &EngineArgs, stopped: &AtomicBool) -> anyhow::Result<Vec<Pass>> {
    let dir = Scratch::under(&args.dir)?;
    let appended = append(&dir.0, args, stopped)?;
    let scans = [(SCAN_DIRECT, true), (SCAN_COLD, false), (SCAN_WARM, false)];
    let scans = scans.into_iter().map(|(what, direct)| scan(&dir.0, args, direct, what, stopped));
    std::iter::once(Ok(appended)).chain(scans).collect()
}

/// Ends the round, and with it the directory, when the process was asked to stop.
fn go_on(stopped: &AtomicBool) -> anyhow::Result<()> {
    anyhow::ensure!(!stopped.load(Ordering::Relaxed), "benchmark interrupted");
    Ok(())
}

/// A directory that goes with this value.
struct Scratch(std::path::PathBuf);

impl Scratch {
    fn under(dir: &Path) -> std::io::Result<Self> {
        let path = dir.join(format!("jangbu-bench-{}", std::process::id()));
        std::fs::create_dir(&path)?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            output::note(&format!("warning: cannot remove {}: {error}", self.0.display()));
        }
    }
}

fn open(
    dir: &Path,
    args: &EngineArgs,
    direct_io: bool,
) -> anyhow::Result<(Engine, Vec<PartitionLog>)> {
    let failed = Arc::new(|error: &jangbu_engine::Error| output::note(&format!("error: {error}")));
    let engine = Engine::open(dir, Options { direct_io, ..Options::default() }, failed)?;
    let class = RetentionClass::from_retention_ms(-1);
    let logs = (0..args.partitions).map(|id| engine.log(PartitionId(id), class));
    let logs = logs.collect::<Result<_, _>>()?;
    Ok((engine, logs))
}

fn append(dir: &Path, args: &EngineArgs, stopped: &AtomicBool) -> anyhow::Result<Pass> {
    let (engine, logs) = open(dir, args, !args.buffered)?;
    logs.iter().for_each(|log| log.set_relaxed(args.relaxed));
    let payload = Bytes::from(sample(args.batch));
    let count = (args.bytes / payload.len()).max(1);
    let (began, before) = (Instant::now(), Usage::of("self")?);
    let (sender, receiver) = mpsc::channel();
    for at in 0..count {
        go_on(stopped)?;
        let entry = NewEntry {
            index: Index((at / logs.len()) as u64),
            term: Term(1),
            kind: EntryKind::Batch,
            payload: payload.clone(),
        };
        let sender = sender.clone();
        // The receiver outlives all answers.
        let done = Box::new(move |result| drop(sender.send(result)));
        logs[at % logs.len()].append(vec![entry], done)?;
    }
    drop(sender);
    for result in receiver {
        result?;
    }
    let pass = pass("append", began, &before, count * payload.len())?;
    engine.close()?;
    Ok(pass)
}

/// Drops the files under `path` from the page cache. SST files and short reads fill it even with direct I/O.
fn evict(path: &Path) -> std::io::Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = std::fs::File::open(path)?;
    // Dirty pages would stay.
    file.sync_all()?;
    jangbu_engine::platform::evict(&file);
    Ok(())
}

fn scan(
    dir: &Path,
    args: &EngineArgs,
    direct_io: bool,
    what: &'static str,
    stopped: &AtomicBool,
) -> anyhow::Result<Pass> {
    if what != SCAN_WARM {
        evict(dir)?;
    }
    let (engine, logs) = open(dir, args, direct_io)?;
    let (began, before) = (Instant::now(), Usage::of("self")?);
    let mut bytes = 0;
    for log in &logs {
        let (mut from, end) = (Offset(0), log.state().end_offset);
        while from < end {
            go_on(stopped)?;
            let read = log.read(from, end, READ_BYTES)?;
            let Some(last) = read.last() else { anyhow::bail!("no data at offset {from:?}") };
            from = last.next_offset();
            bytes += read.iter().map(|entry| entry.payload.len()).sum::<usize>();
        }
    }
    let pass = pass(what, began, &before, bytes)?;
    engine.close()?;
    Ok(pass)
}

#[expect(clippy::cast_precision_loss, reason = "sizes are far below 2^53")]
fn pass(what: &'static str, began: Instant, before: &Usage, bytes: usize) -> anyhow::Result<Pass> {
    let (seconds, used) = (began.elapsed().as_secs_f64(), Usage::of("self")?.since(before));
    let bytes = bytes as f64;
    Ok(Pass {
        what,
        mb_per_s: bytes / seconds / 1e6,
        cpu_s_per_gb: used.cpu_s / bytes * 1e9,
        written_per_byte: used.written.map(|written| written / bytes),
    })
}

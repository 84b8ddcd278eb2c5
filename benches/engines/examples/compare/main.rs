//! Runs the same appends and scans on several engines, in turns, and prints a Markdown table.
//!
//! Usage: `cargo run --release --example compare -- DIR [MIB] [ROUNDS] [LOAD] [ENGINE]`
//!
//! Every engine gets the same threads, the same writes and random data, syncs each write, and compresses nothing. An append pass ends
//! after the engine's flush. A scan starts from a cold page cache, and verifies what it reads.

mod library;
mod partitions;
mod raft;
mod rocks;

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::time::{ClockId, clock_gettime};

/// Entries repeat after about this much, but for their index.
const POOL_BYTES: usize = 16 << 20;
/// As many entries are read at once as make about this much.
const READ_BYTES: usize = 1 << 20;
/// A scan begins no further log after this long.
const SCAN_TIME: Duration = Duration::from_secs(3);
const WARM_UP_BYTES: usize = 32 << 20;

/// An entry of a log. Its value begins with its index, which counts from 1.
struct Entry {
    log: u64,
    index: u64,
    value: Vec<u8>,
}

trait Subject: Sync {
    /// Durable on return.
    fn write(&self, entries: Vec<Entry>) -> Result<()>;
    /// Finishes the work that writes have deferred.
    fn flush(&self) -> Result<()>;
    /// Passes on the `count` values of a log, in order.
    fn scan(&self, log: u64, count: u64, each: &mut dyn FnMut(&[u8])) -> Result<()>;
}

type Open = fn(&Path, u64) -> Result<Box<dyn Subject>>;

const SUBJECTS: [(&str, Open); 4] = [
    ("jangbu library", library::open),
    ("jangbu partitions", partitions::open),
    ("raft-engine", raft::open),
    ("RocksDB", rocks::open),
];

struct Load {
    name: &'static str,
    entry_bytes: usize,
    logs: u64,
    writers: u64,
    /// What a writer syncs at once.
    write_bytes: usize,
}

const LOADS: [Load; 4] = [
    Load {
        name: "16 KiB, 1,000 logs",
        entry_bytes: 16 << 10,
        logs: 1000,
        writers: 2,
        write_bytes: 2 << 20,
    },
    Load {
        name: "1 KiB, 1,000 logs",
        entry_bytes: 1 << 10,
        logs: 1000,
        writers: 2,
        write_bytes: 2 << 20,
    },
    Load { name: "1 KiB, 2 logs", entry_bytes: 1 << 10, logs: 2, writers: 2, write_bytes: 2 << 20 },
    Load {
        name: "1 KiB in small writes, 1,000 logs",
        entry_bytes: 1 << 10,
        logs: 1000,
        writers: 50,
        write_bytes: 1 << 10,
    },
];

/// MB/s, CPU seconds per GB, and bytes written to the disk per byte.
type Figures = [f64; 3];

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let dir = Path::new(args.first().context("usage: compare DIR [MIB] [ROUNDS] [LOAD] [ENGINE]")?);
    let number =
        |at: usize, default| args.get(at).map_or(Ok(default), |text| text.parse::<usize>());
    let (bytes, rounds, pool) = (number(1, 512)? << 20, number(2, 3)?, random(POOL_BYTES));
    ensure!(rounds > 0, "ROUNDS must be at least 1");
    let only = |at: usize, name: &str| args.get(at).is_none_or(|part| name.contains(part));
    let subjects: Vec<_> = SUBJECTS.iter().filter(|(name, _)| only(4, name)).collect();
    let names: Vec<_> = subjects.iter().map(|(name, _)| *name).collect();
    println!(
        "| MB/s (CPU s/GB, bytes written per byte) | {} |\n|---|{}",
        names.join(" | "),
        "--:|".repeat(names.len())
    );
    for load in LOADS.iter().filter(|load| only(3, load.name)) {
        // Each of its writes takes a share of a sync.
        let bytes = if load.write_bytes == load.entry_bytes { bytes / 4 } else { bytes };
        let mut results = vec![Vec::new(); subjects.len()];
        for round in 0..=rounds {
            for at in (0..subjects.len()).map(|turn| (turn + round) % subjects.len()) {
                let (name, open) = *subjects[at];
                eprintln!("{}, round {round} of {rounds}: {name}", load.name);
                let passes =
                    load.run(dir, open, if round == 0 { WARM_UP_BYTES } else { bytes }, &pool)?;
                results[at].extend((round > 0).then_some(passes));
            }
        }
        for (at, pass) in ["Append", "Cold scan of"].into_iter().enumerate() {
            let cells = results.iter().map(|rounds: &Vec<[Figures; 2]>| {
                let [rate, cpu, written] =
                    [0, 1, 2].map(|figure| median(rounds.iter().map(|passes| passes[at][figure])));
                let written = if at == 0 { format!(", {written:.2}") } else { String::new() };
                format!("{rate:.0} ({cpu:.1}{written})")
            });
            println!("| {pass} {} | {} |", load.name, Vec::from_iter(cells).join(" | "));
        }
    }
    Ok(())
}

impl Load {
    fn value<'a>(&self, log: u64, index: u64, pool: &'a [u8]) -> &'a [u8] {
        let start = (index * self.logs + log) as usize * self.entry_bytes
            % (pool.len() - self.entry_bytes - 1);
        &pool[start..][..self.entry_bytes]
    }

    fn run(&self, parent: &Path, open: Open, bytes: usize, pool: &[u8]) -> Result<[Figures; 2]> {
        let (dir, count) = (
            tempfile::tempdir_in(parent)?,
            ((bytes / self.entry_bytes) as u64).div_ceil(self.logs),
        );
        let subject = open(dir.path(), self.logs)?;
        let append = measure(|| {
            std::thread::scope(|scope| {
                let subject = &*subject;
                let spawn = |writer| scope.spawn(move || self.write(subject, writer, count, pool));
                let writers: Vec<_> = (0..self.writers).map(spawn).collect();
                writers
                    .into_iter()
                    .try_for_each(|writer| writer.join().expect("a writer has panicked"))
            })?;
            subject.flush().map(|()| count * self.logs * self.entry_bytes as u64)
        })?;
        drop(subject);
        let subject = open(dir.path(), self.logs)?;
        evict(dir.path())?;
        Ok([append, measure(|| self.scan(&*subject, count, pool))?])
    }

    /// Appends `count` entries to each of a writer's logs, in turn.
    fn write(&self, subject: &dyn Subject, writer: u64, count: u64, pool: &[u8]) -> Result<()> {
        let mut entries = Vec::new();
        for index in 1..=count {
            for log in (writer..self.logs).step_by(self.writers as usize) {
                let value = [&index.to_le_bytes(), &self.value(log, index, pool)[8..]].concat();
                entries.push(Entry { log, index, value });
                if entries.len() * self.entry_bytes >= self.write_bytes {
                    subject.write(std::mem::take(&mut entries))?;
                }
            }
        }
        if entries.is_empty() { Ok(()) } else { subject.write(entries) }
    }

    fn scan(&self, subject: &dyn Subject, count: u64, pool: &[u8]) -> Result<u64> {
        let (began, mut bytes) = (Instant::now(), 0);
        for log in (0..self.logs).take_while(|_| began.elapsed() < SCAN_TIME) {
            let (mut index, mut is_right) = (0_u64, true);
            subject.scan(log, count, &mut |value| {
                index += 1;
                is_right &= value.strip_prefix(&index.to_le_bytes())
                    == Some(&self.value(log, index, pool)[8..]);
            })?;
            ensure!(is_right && index == count, "log {log} has wrong entries");
            bytes += count * self.entry_bytes as u64;
        }
        Ok(bytes)
    }
}

/// `work` returns how many bytes it has handled.
fn measure(work: impl FnOnce() -> Result<u64>) -> Result<Figures> {
    let cpu = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
    let (began, cpu_before, written_before) = (Instant::now(), cpu()?, written_bytes()?);
    let gb = work()? as f64 / 1e9;
    Ok([
        gb * 1e3 / began.elapsed().as_secs_f64(),
        (cpu()? - cpu_before).as_secs_f64() / gb,
        (written_bytes()? - written_before) as f64 / 1e9 / gb,
    ])
}

/// What this process has sent to the disk.
fn written_bytes() -> Result<u64> {
    let io = fs::read_to_string("/proc/self/io")?;
    let bytes = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    Ok(bytes.context("/proc/self/io has no write_bytes")?.parse()?)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Bytes from xorshift.
fn random(bytes: usize) -> Vec<u8> {
    let next =
        |state: &u64| Some(state ^ state << 13).map(|it| it ^ it >> 7).map(|it| it ^ it << 17);
    std::iter::successors(Some(0x9e37_79b9_7f4a_7c15), next)
        .flat_map(u64::to_le_bytes)
        .take(bytes)
        .collect()
}

fn evict(dir: &Path) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            evict(&path)?;
        } else if let Ok(file) = File::open(&path) {
            file.sync_all()?;
            jangbu_engine::platform::evict(&file);
        }
    }
    Ok(())
}

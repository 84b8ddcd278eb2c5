//! Four threads append to one log, and the main thread follows it.
//!
//! Usage: `cargo run -p jangbu-engine --example follow -- DIR`
#![allow(clippy::print_stdout, reason = "an example")]

use std::thread;
use std::time::Duration;

use jangbu_engine::embedded::{LogOptions, Store};

const WRITERS: u64 = 4;
const JOBS: u64 = 250;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let store = Store::open(std::env::args().nth(1).ok_or("usage: follow DIR")?)?;
    let jobs =
        store.log_with("jobs", LogOptions::new().retention_time(Duration::from_secs(3600)))?;
    let mut records = jobs.read(jobs.end());
    let end = records.position() + WRITERS * JOBS;
    let write = |writer| {
        let jobs = jobs.clone();
        thread::spawn(move || {
            (0..JOBS)
                .try_for_each(|job| jobs.append(format!("job {job} of writer {writer}")).map(drop))
        })
    };
    let writers: Vec<_> = (0..WRITERS).map(write).collect();
    while records.position() < end && jobs.wait(records.position(), Duration::from_secs(10))? {
        for record in &mut records {
            let record = record?;
            println!("{}: {}", record.offset(), String::from_utf8_lossy(record.value()));
        }
    }
    for writer in writers {
        writer.join().map_err(|_| "a writer has panicked")??;
    }
    println!("{} appends shared {} syncs", WRITERS * JOBS, store.stats().syncs);
    Ok(store.close()?)
}

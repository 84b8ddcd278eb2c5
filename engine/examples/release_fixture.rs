//! Writes the embedded store that `scripts/fixtures/embedded` records for each release.
//!
//! It then prints the engine's version and waits to be killed, so that the last appends are only in the journal.
//! `tools/tests/tools/node/released/embedded.rs` expects these records of every release.
#![allow(clippy::print_stdout, reason = "the script waits for the line")]

use std::thread;
use std::time::{Duration, SystemTime};

use jangbu_engine::embedded::{LogOptions, NewRecord, Result, Store};

/// Nothing expires while the fixture is in use.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 86_400);

fn write_logs(store: &Store) -> Result<()> {
    let orders = store.log("orders")?;
    for number in 0..100 {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(number + 1);
        orders.append(NewRecord::new(format!("order {number}")).at(time))?;
    }
    orders.trim(10)?;

    let large = store.log_with("large", LogOptions::new().compressed(false))?;
    large.append(vec![0_u8; 40_000])?;
    store.log("deleted")?.append("deleted")?;
    store.delete("deleted")?;
    let limits = LogOptions::new().retention_time(CENTURY).retention_bytes(1 << 30);
    store.log_with("장부/empty", limits)?;

    let compacted = LogOptions::new().compacted(true).tombstone_retention(CENTURY);
    let table = store.log_with("table", compacted)?;
    let row = |number| NewRecord::keyed(format!("key-{}", number % 5), format!("value {number}"));
    table.append_batch((0..100).map(row))?;
    table.append(NewRecord::tombstone("key-3"))?;
    while table.read(0).count() > 5 {
        thread::sleep(Duration::from_millis(100));
    }
    store.flush()?;
    store.close()
}

fn main() -> std::result::Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::args().nth(1).ok_or("usage: release_fixture DIR")?;
    write_logs(&Store::open(&dir)?)?;

    let store = Store::open(&dir)?;
    store.log("large")?.append(vec![1_u8; 40_000])?;
    store.log("table")?.append(NewRecord::keyed("key-5", "value 101"))?;
    store.log("orders")?.append("order 100")?;
    println!("{}", env!("CARGO_PKG_VERSION"));
    loop {
        thread::park();
    }
}

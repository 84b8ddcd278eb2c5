//! A key-value table in a compacted log.
//!
//! Usage: `cargo run -p jangbu-engine --example table -- DIR (set KEY VALUE | get KEY | delete KEY)`
#![allow(clippy::print_stdout, reason = "an example")]

use jangbu_engine::embedded::{LogOptions, NewRecord, Store};

const USAGE: &str = "usage: table DIR (set KEY VALUE | get KEY | delete KEY)";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, command, key, rest @ ..] = args.as_slice() else { return Err(USAGE.into()) };
    let table = Store::open(dir)?.log_with("table", LogOptions::new().compacted(true))?;
    match (command.as_str(), rest) {
        ("set", [value]) => {
            println!("stored at offset {}", table.append(NewRecord::keyed(key, value))?)
        }
        ("delete", []) => {
            println!("deleted at offset {}", table.append(NewRecord::tombstone(key))?)
        }
        ("get", []) => {
            println!("{}", String::from_utf8_lossy(table.get(key)?.ok_or("no such key")?.value()))
        }
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

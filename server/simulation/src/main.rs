//! Deterministic simulation of whole clusters. `docs/testing.md` describes what it covers.

mod args;
mod child;
mod client;
mod context;
mod network;
mod oracle;
mod runner;
mod scenario;
mod store;
mod system;
mod timeline;
mod workload;
mod world;

use std::io::Write;
use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    let args = args::Args::parse();
    let result = match args.child {
        Some(seed) => child::main(seed, args.filter()),
        None => runner::run(&args),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "error: {error:#}");
            ExitCode::from(2)
        }
    }
}

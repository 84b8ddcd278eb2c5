//! Runs one seed in a process of its own: both the parent's side and the child's.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use tracing_subscriber::filter::Targets;

use crate::world::World;
use crate::{system, timeline};

/// Set in a child, which has the command line of its parent.
const SEED_VARIABLE: &str = "JANGBU_SIMULATION_CHILD";
/// In the child's working directory.
const OUTCOME_FILE: &str = "outcome.json";
/// Unoptimised futures are large.
const STACK_BYTES: usize = 64 << 20;

/// The result of one seed.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub failure: Option<String>,
    pub simulated_ms: u64,
    pub digest: String,
    /// The workload's counts.
    pub operations: Value,
}

impl Outcome {
    pub(crate) fn to_json(&self) -> Value {
        let Self { failure, simulated_ms, digest, operations } = self;
        json!({ "failure": failure, "simulated_ms": simulated_ms, "digest": digest, "operations": operations })
    }

    fn read(dir: &Path) -> Option<Self> {
        let value: Value = serde_json::from_slice(&fs::read(dir.join(OUTCOME_FILE)).ok()?).ok()?;
        Some(Self {
            failure: value["failure"].as_str().map(str::to_owned),
            simulated_ms: value["simulated_ms"].as_u64()?,
            digest: value["digest"].as_str()?.to_owned(),
            operations: value["operations"].clone(),
        })
    }
}

/// Runs `seed` in a child, whose timeline goes to `log` or else to standard output.
pub(crate) fn spawn(seed: u64, log: Option<&Path>, timeout: Duration) -> Result<Outcome> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("jangbu-simulation-");
    let dir = builder.tempdir_in("/dev/shm").or_else(|_| builder.tempdir())?;
    // Unlike its path, this still names the program after a rebuild.
    let mut command = Command::new("/proc/self/exe");
    command.args(std::env::args_os().skip(1)).env(SEED_VARIABLE, seed.to_string());
    command.current_dir(&dir);
    if let Some(log) = log {
        let file = File::create(log).with_context(|| format!("cannot create {}", log.display()))?;
        command.stdout(file.try_clone()?).stderr(file);
    }
    let failed = |failure| Outcome { failure: Some(failure), ..Outcome::default() };
    let status = wait(command.spawn().context("cannot start a child process")?, timeout)?;
    ensure!(!system::is_interrupted(), "interrupted");
    Ok(match status {
        Some(status) => {
            Outcome::read(dir.path()).unwrap_or_else(|| failed(format!("abort: {status}")))
        }
        None => failed(format!("watchdog: still running after {timeout:?} of real time")),
    })
}

fn wait(mut child: Child, timeout: Duration) -> Result<Option<ExitStatus>> {
    let begun = Instant::now();
    while begun.elapsed() < timeout && !system::is_interrupted() {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    child.kill()?;
    child.wait()?;
    Ok(None)
}

/// The seed to run, if this process is a child.
pub(crate) fn seed() -> Option<u64> {
    std::env::var(SEED_VARIABLE).ok()?.parse().ok()
}

/// The child's `main`. Returns only on an error.
pub(crate) fn main(seed: u64, filter: Targets) -> Result<bool> {
    system::limit_open_files();
    timeline::install(filter);
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        let mut world = World::new(seed);
        let result = world.run();
        let failure = result.as_ref().err().map(|failure| {
            world.log_replicas();
            tracing::error!("{failure}");
            let text = failure.to_string();
            format!("{} [{}]", text.lines().next().unwrap_or_default(), world.describe())
        });
        let outcome = Outcome {
            failure,
            simulated_ms: system::now_ms(),
            digest: format!("{:016x}", timeline::digest()),
            operations: json!(result.ok()),
        };
        fs::write(OUTCOME_FILE, outcome.to_json().to_string())?;
        system::exit()
    })?;
    thread.join().map_err(|_| anyhow!("the simulation thread panicked"))?
}

//! `jangbu run`: runs a command against throwaway brokers.
//!
//! Invariants:
//! - Standard output belongs to the command.
//! - Neither the brokers nor the command get an address or a login of another cluster from the environment.
//! - The run succeeds only if every broker outlived the command, or was ended at its request.
//!
//! Not here: starting the brokers, and removing them even after a SIGKILL (`jangbu_client::testing`).

mod brokers;
mod child;
mod control;
mod environment;
mod orphans;
mod signals;
mod steps;
mod watchdog;

use std::fs::File;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, anyhow};
use futures_util::future::LocalBoxFuture;
use jangbu_cli::run::RunArgs;
use jangbu_client::testing::TestCluster;
use jangbu_terminal::output;

use self::child::{CannotRun, Outcome};
use self::control::Control;
pub use self::control::test_broker;
use self::environment::Environment;
use self::signals::Signals;

/// The exit code for a failure of the run itself, as in `env` and `timeout`. Test runners use the low ones.
const RUN_FAILED: u8 = 125;

/// Runs `jangbu run`, and returns its exit code once the brokers and their files are gone.
pub fn run(args: &RunArgs, json: bool) -> LocalBoxFuture<'_, u8> {
    Box::pin(async move {
        let run = async {
            let mut signals = Signals::listen().context("cannot install signal handlers")?;
            let code = execute(args, &mut signals, json).await?;
            signals.raise_interrupt(code);
            anyhow::Ok(code)
        };
        run.await.unwrap_or_else(|error| {
            output::error(&format!("{error:#}"), None, json);
            error.downcast_ref().map_or(RUN_FAILED, CannotRun::exit_code)
        })
    })
}

async fn execute(args: &RunArgs, signals: &mut Signals, json: bool) -> anyhow::Result<u8> {
    let binary = std::env::current_exe().context("cannot find the path of jangbu")?;
    let create =
        |path| File::create(path).with_context(|| format!("cannot create {}", Path::display(path)));
    let log = args.log.as_deref().map(create).transpose()?;
    let cluster = tokio::select! {
        cluster = brokers::start(args, &binary) => cluster?,
        signal = signals.next_request() => return Ok(signals::exit_code(signal.as_raw())),
    };
    let code = use_cluster(args, &binary, &cluster, signals, json).await;
    if let Some(Err(error)) = log.map(|file| brokers::write_logs(&cluster, file)) {
        output::error(&format!("cannot write the file of --log: {error}"), None, json);
        return code.map(|code| if code == 0 { RUN_FAILED } else { code });
    }
    code
}

async fn use_cluster(
    args: &RunArgs,
    binary: &Path,
    cluster: &TestCluster,
    signals: &mut Signals,
    json: bool,
) -> anyhow::Result<u8> {
    let control = Control::listen(cluster)?;
    let environment = Environment::of(cluster, binary, control.path())?;
    if let Some(file) = &args.apply {
        let mut apply = apply_command(args, binary, file, json);
        // The passwords of the users to create, under the names that `jangbu cluster export` gives them.
        environment.set(&mut apply, &["JANGBU_USER_"]);
        match child::supervise(&mut apply, cluster, signals).await? {
            Outcome { request: Some(signal), .. } => {
                return Ok(signals::exit_code(signal.as_raw()));
            }
            Outcome { code: 0, .. } => {}
            Outcome { .. } => {
                return Err(anyhow!(
                    "cannot apply {}; if a part of it does not suit a throwaway broker, leave that out with `jangbu run --skip KIND`",
                    file.display()
                ));
            }
        }
    }
    if io::stderr().is_terminal() && !json {
        let (brokers, http) =
            (cluster.bootstrap_servers(), cluster.http_address(cluster.brokers()[0]));
        output::note(&format!("jangbu: Kafka on {brokers}, console at http://{http}/"));
    }
    let (program, arguments) = args.command.split_first().context("no command is given")?;
    let mut command = Command::new(program);
    environment.set(command.args(arguments), &[]);
    let log_lengths = brokers::log_lengths(cluster);
    let Outcome { code, request } = tokio::select! {
        outcome = child::supervise(&mut command, cluster, signals) => outcome?,
        never = control.serve() => match never {},
    };
    brokers::ensure_alive(cluster)?;
    if code != 0 && request.is_none() {
        brokers::show_warnings(cluster, &log_lengths);
    }
    if args.strict {
        brokers::shut_down(cluster).await?;
    }
    Ok(code)
}

/// `jangbu apply` for a file that may describe a real cluster, whose links would connect to other real clusters.
fn apply_command(args: &RunArgs, binary: &Path, file: &Path, json: bool) -> Command {
    let mut apply = Command::new(binary);
    apply.args(["apply", "--quiet", "--cap-replication", "--yes", "--skip=links"]);
    apply.args(args.skip.iter().map(|kind| format!("--skip={kind}")));
    apply.args(json.then_some("--json")).arg("--").arg(file).stdout(Stdio::null());
    apply
}

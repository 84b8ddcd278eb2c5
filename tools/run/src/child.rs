//! Runs one command beside the brokers, until it and the processes that it started have exited.
//!
//! The command stays in this process's group, so the terminal and job control treat it as if it ran alone.
//!
//! Invariant: the command is signalled only before it is reaped, so its id cannot belong to another process.

use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::Context;
use jangbu_client::testing::TestCluster;
use jangbu_terminal::output;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use crate::brokers;
use crate::orphans::Orphans;
use crate::signals::{self, Event, Signals};
use crate::watchdog::Watchdog;

/// How long a command has between SIGTERM and SIGKILL after a broker has died.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// How a command ended.
pub(crate) struct Outcome {
    pub(crate) code: u8,
    /// The last signal that the run received for it.
    pub(crate) request: Option<Signal>,
}

/// The command did not start.
#[derive(Debug)]
pub(crate) struct CannotRun {
    program: String,
    cause: io::Error,
}

impl CannotRun {
    /// As in a shell.
    pub(crate) fn exit_code(&self) -> u8 {
        if self.cause.kind() == ErrorKind::NotFound { 127 } else { 126 }
    }
}

impl fmt::Display for CannotRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot run `{}`: {}", output::visible(&self.program), self.cause)?;
        let is_not_found = self.cause.kind() == ErrorKind::NotFound;
        if is_not_found && self.program.contains('/') && Path::new(&self.program).is_file() {
            f.write_str("; its interpreter is missing, or its #! line ends with CRLF")?;
        } else if is_not_found && self.program.contains([' ', '=']) {
            f.write_str("; for a shell command line, use `jangbu run -- sh -c '...'`")?;
        }
        Ok(())
    }
}

impl std::error::Error for CannotRun {}

/// Runs `command` and forwards signals to it. Stops it and fails if a broker dies.
pub(crate) async fn supervise(
    command: &mut Command,
    cluster: &TestCluster,
    signals: &mut Signals,
) -> anyhow::Result<Outcome> {
    let mut orphans = Orphans::adopt(cluster);
    let mut running = Running::start(command)?;
    orphans.exclude([&running.command.0, running.watchdog.shell()]);
    let outcome = tokio::select! {
        outcome = running.wait(signals, &orphans) => outcome.context("cannot wait for the command"),
        error = cluster.wait_for_failure() => {
            running.signal(Signal::TERM);
            let _ = tokio::time::timeout(STOP_TIMEOUT, running.wait(signals, &orphans)).await;
            Err(brokers::failure(error))
        }
    };
    drop(running);
    orphans.stop().await;
    outcome
}

struct Running {
    /// Dropped first, so that it cannot signal a reaped command.
    watchdog: Watchdog,
    command: KillOnDrop,
}

impl Running {
    fn start(command: &mut Command) -> anyhow::Result<Self> {
        let program = command.get_program().to_string_lossy().into_owned();
        if is_zeroed(Path::new(command.get_program())) {
            return Err(CannotRun { program, cause: Errno::NOEXEC.into() }.into());
        }
        let watchdog = Watchdog::guard(command).context("cannot run /bin/sh")?;
        let command = KillOnDrop(command.spawn().map_err(|cause| CannotRun { program, cause })?);
        Ok(Self { watchdog, command })
    }

    async fn wait(&mut self, signals: &mut Signals, orphans: &Orphans<'_>) -> io::Result<Outcome> {
        let mut request = None;
        loop {
            if let Some(status) = self.command.0.try_wait()? {
                let code = status.code().and_then(|code| u8::try_from(code).ok());
                let code = code.or(status.signal().map(signals::exit_code)).unwrap_or(u8::MAX);
                return Ok(Outcome { code, request });
            }
            match signals.next().await {
                Event::Child => orphans.reap(),
                Event::Request { signal, is_from_terminal } => {
                    request = Some(signal);
                    if !is_from_terminal {
                        self.signal(signal);
                    }
                }
            }
        }
    }

    fn signal(&self, signal: Signal) {
        // Only a command that has changed its user refuses it.
        let _ = kill_process(Pid::from_child(&self.command.0), signal);
    }
}

/// `execvp` passes a file of unknown format to `sh`, which skips zeros and succeeds. A crash can leave such a file of a binary.
fn is_zeroed(program: &Path) -> bool {
    let mut first = [1];
    program.components().count() > 1
        && program.is_file()
        && File::open(program).and_then(|mut file| file.read_exact(&mut first)).is_ok()
        && first == [0]
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        if self.0.kill().is_ok() {
            let _ = self.0.wait();
        }
    }
}

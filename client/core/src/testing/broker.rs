//! One broker of a test cluster: its addresses and files, and the `jangbu serve` process that currently uses them.
//!
//! Output goes to files, because a pipe that nobody reads would block the broker.
//!
//! Invariant: a process is signalled only before it is reaped, so its id cannot belong to another process.

use std::ffi::OsString;
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::addresses::Addresses;
use super::port::Port;
use super::sandbox::Sandbox;
use super::{binary, os_error};
use crate::{BrokerId, Error, Result};

/// Lines of the log that an error quotes.
const LOG_TAIL_LINES: usize = 20;

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) id: BrokerId,
    pub(super) addresses: Addresses,
    data_dir: PathBuf,
    /// Standard output of the latest process.
    output_file: PathBuf,
    /// Standard error of all processes.
    log_file: PathBuf,
    process: Mutex<Process>,
}

#[derive(Debug)]
struct Process {
    command: Command,
    state: State,
}

#[derive(Debug)]
enum State {
    /// Not started yet, or ended on request.
    Down,
    Running {
        child: Child,
        is_frozen: bool,
        is_stopping: bool,
    },
    /// Exited without a request.
    Exited(ExitStatus),
}

impl Broker {
    /// Completes a `jangbu serve` command with this broker's flags, followed by `args`.
    pub(super) fn new(
        id: BrokerId,
        mut addresses: Addresses,
        dir: &Path,
        mut command: Command,
        args: &[OsString],
    ) -> Self {
        addresses.ports.iter_mut().for_each(Port::make_bindable);
        let data_dir = dir.join(format!("broker-{}", id.0));
        command.args(["--json", "--node", &id.0.to_string()]).args(&addresses.flags);
        command.arg("--data").arg(&data_dir).args(args);
        Self {
            id,
            addresses,
            output_file: data_dir.with_extension("out"),
            log_file: data_dir.with_extension("log"),
            data_dir,
            process: Mutex::new(Process { command, state: State::Down }),
        }
    }

    pub(super) fn address(&self) -> &str {
        &self.addresses.listeners[0].address
    }

    pub(super) fn http_address(&self) -> &str {
        &self.addresses.http
    }

    pub(super) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    pub(super) fn log(&self) -> String {
        read_lossy(&self.log_file)
    }

    pub(super) fn process_id(&self) -> Option<u32> {
        match &self.process().state {
            State::Running { child, .. } => Some(child.id()),
            State::Down | State::Exited(_) => None,
        }
    }

    /// Whether it is running and not frozen.
    pub(super) fn is_active(&self) -> bool {
        matches!(self.process().state, State::Running { is_frozen: false, .. })
    }

    /// Whether the latest process has printed its `ready` event.
    pub(super) fn is_ready(&self) -> bool {
        read_lossy(&self.output_file).contains(r#""event":"ready""#)
    }

    pub(super) fn is_listening(&self) -> bool {
        TcpStream::connect(&self.addresses.direct).is_ok()
    }

    /// Starts a process, after killing the previous one.
    pub(super) fn spawn(&self, sandbox: &Sandbox) -> Result<()> {
        let mut process = self.process();
        process.kill()?;
        let file_error = |error| os_error("create a broker's log file", error);
        let output = File::create(&self.output_file).map_err(file_error)?;
        let log = File::options().create(true).append(true).open(&self.log_file);
        let command = process.command.stdout(output).stderr(log.map_err(file_error)?);
        let child = sandbox.spawn(command).map_err(|error| {
            let program = command.get_program().display();
            Error::Invalid(format!("cannot run {program}: {error}; {}", binary::ADVICE))
        })?;
        process.state = State::Running { child, is_frozen: false, is_stopping: false };
        Ok(())
    }

    pub(super) fn kill(&self) -> Result<()> {
        self.process().kill()
    }

    /// Asks the process to shut down.
    pub(super) fn terminate(&self) -> Result<()> {
        self.thaw()?;
        let State::Running { child, is_stopping, .. } = &mut self.process().state else {
            return Ok(());
        };
        *is_stopping = true;
        kill_process(Pid::from_child(child), Signal::TERM)
            .map_err(|error| os_error("signal a broker", error))
    }

    /// After [`Broker::terminate`]: whether the process has exited with code 0. Any other exit is an error.
    pub(super) fn has_shut_down(&self) -> Result<bool> {
        let has_exited = self.process_id().is_none();
        self.check().map(|()| has_exited)
    }

    pub(super) fn freeze(&self) -> Result<()> {
        self.set_frozen(true)
    }

    pub(super) fn thaw(&self) -> Result<()> {
        self.set_frozen(false)
    }

    fn set_frozen(&self, frozen: bool) -> Result<()> {
        let State::Running { child, is_frozen, .. } = &mut self.process().state else {
            return Err(Error::Invalid(format!("broker {} is not running", self.id.0)));
        };
        let pid = Pid::from_child(child);
        let signal = if frozen { Signal::STOP } else { Signal::CONT };
        kill_process(pid, signal).map_err(|error| os_error("signal a broker", error))?;
        *is_frozen = frozen;
        if frozen {
            // Threads can still respond until the signal is delivered. `NOWAIT` leaves reaping to `Child`.
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            retry_on_intr(|| waitid(WaitId::Pid(pid), options))
                .map_err(|error| os_error("wait for a broker to stop", error))?;
        }
        Ok(())
    }

    /// Fails if the latest process has exited without a request.
    pub(super) fn check(&self) -> Result<()> {
        let State::Exited(status) = self.process().state else { return Ok(()) };
        Err(self.failure(&format!("exited ({status})")))
    }

    /// An error that says what the broker did, and quotes the end of its log.
    pub(super) fn failure(&self, what: &str) -> Error {
        let log = self.log();
        let lines: Vec<_> = log.lines().collect();
        let tail = match &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..] {
            [] if !self.log_file.exists() => format!("{} was deleted", self.log_file.display()),
            [] => format!("its log is empty; is the disk of {} full?", self.log_file.display()),
            tail => format!("its log ends with:\n{}", tail.join("\n")),
        };
        Error::unreachable(self.address(), format!("broker {} {what}; {tail}", self.id.0))
    }

    /// Locks the process, and reaps it if it has exited.
    fn process(&self) -> MutexGuard<'_, Process> {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        if let State::Running { child, is_stopping, .. } = &mut process.state
            && let Ok(Some(status)) = child.try_wait()
        {
            let is_requested = *is_stopping && status.success();
            process.state = if is_requested { State::Down } else { State::Exited(status) };
        }
        process
    }
}

impl Process {
    fn kill(&mut self) -> Result<()> {
        if let State::Running { child, .. } = &mut self.state {
            let killed = child.kill().and_then(|()| child.wait());
            killed.map_err(|error| os_error("kill a broker", error))?;
            self.state = State::Down;
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

fn read_lossy(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

//! The standard output of a command as an input.
//!
//! Invariant: the output ends without an error only if the command has exited with 0. So no reader takes the cut-off last
//! line of a failed command for a row.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::process::{Child, ChildStdout, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};

use super::files;

/// Time between two looks at a command that has closed its output. A blocking wait would keep [`Command::stop`] out.
const EXIT_PAUSE: Duration = Duration::from_millis(2);

const PIPE_ADVICE: &str = "with --transactional, the command cannot read the pipe on standard input, whose writer may \
                           fail unseen. If it needs that input, let jangbu run the whole pipeline: \
                           `-- bash -o pipefail -c 'WRITER | COMMAND'`";

/// A command whose output is loaded. Clones share its process.
#[derive(Debug, Clone)]
pub struct Command {
    program: OsString,
    args: Vec<OsString>,
    child: Arc<Mutex<Option<Child>>>,
    /// Whether its output was read to the end.
    is_read: Arc<AtomicBool>,
    has_output: Arc<AtomicBool>,
    /// Whether this process's standard input is a pipe that the command must not read.
    is_pipe_withheld: bool,
}

impl Command {
    /// The command with these words, not yet started; `None` if there are none.
    pub fn new(words: &[OsString]) -> Option<Self> {
        let (program, args) = words.split_first()?;
        Some(Self {
            program: program.clone(),
            args: args.to_vec(),
            child: Arc::default(),
            is_read: Arc::default(),
            has_output: Arc::default(),
            is_pipe_withheld: false,
        })
    }

    /// Makes the command's reads of standard input fail if that is a pipe or a socket, whose writer may fail unseen.
    pub fn withhold_pipe(&mut self) {
        self.is_pipe_withheld = files::standard_input().is_ok_and(|input| input.is_pipe);
    }

    /// Kills the process if it is still running.
    pub fn stop(&self) {
        if let Some(child) = self.child().as_mut() {
            // It fails only if the process has gone, or is not ours to kill.
            let _ = child.kill();
        }
    }

    /// The program without its directory. Arguments may hold passwords, so messages omit them.
    pub(super) fn name(&self) -> String {
        let program = self.program.to_string_lossy();
        format!("`{}`", program.rsplit('/').next().unwrap_or_default())
    }

    /// Starts it with this process's standard error and, unless it is withheld, standard input.
    pub(super) fn start(&self) -> anyhow::Result<Output> {
        let mut command = std::process::Command::new(&self.program);
        if self.is_pipe_withheld {
            let unreadable = File::options().write(true).open("/dev/null");
            command.stdin(unreadable.context("cannot open /dev/null")?);
        }
        let started = command.args(&self.args).stdout(Stdio::piped()).spawn();
        let mut child =
            started.with_context(|| format!("cannot run {}", self.program.to_string_lossy()))?;
        let from = child.stdout.take().context("the command has no standard output")?;
        *self.child() = Some(child);
        Ok(Output { from, command: self.clone() })
    }

    /// The result of the input, given that of reading it. A command's own failure is the cause of any other.
    pub(super) fn finish(&self, read: anyhow::Result<()>) -> anyhow::Result<()> {
        // After a bad row the pipe is closed, which may itself make the command fail.
        if read.is_ok() || self.is_read.load(Ordering::Relaxed) {
            let status = self.wait()?;
            let name = self.name();
            let advice =
                if self.is_pipe_withheld { format!("; {PIPE_ADVICE}") } else { String::new() };
            ensure!(
                status.success(),
                "{name} failed ({status}), so its output is incomplete{advice}"
            );
            ensure!(
                !self.has_missed_input(),
                "{name} printed nothing, and the piped input is unread{advice}"
            );
        }
        read
    }

    /// Some programs, such as the shell's `read`, take a failed read for the end of the input and exit with 0.
    fn has_missed_input(&self) -> bool {
        self.is_pipe_withheld
            && !self.has_output.load(Ordering::Relaxed)
            && rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > 0)
    }

    fn wait(&self) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.status()? {
                return Ok(status);
            }
            std::thread::sleep(EXIT_PAUSE);
        }
    }

    fn status(&self) -> io::Result<Option<ExitStatus>> {
        self.child().as_mut().ok_or_else(|| io::Error::other("it was not started"))?.try_wait()
    }

    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a command prints.
pub(super) struct Output {
    from: ChildStdout,
    command: Command,
}

impl Read for Output {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let bytes = self.from.read(buf)?;
        if bytes > 0 {
            self.command.has_output.store(true, Ordering::Relaxed);
        } else if !buf.is_empty() {
            self.command.is_read.store(true, Ordering::Relaxed);
            if !self.command.wait()?.success() {
                return Err(io::Error::other("the command failed"));
            }
        }
        Ok(bytes)
    }
}

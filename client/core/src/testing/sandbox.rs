//! A temporary directory and a process group that do not outlive this process.
//!
//! Destructors do not run after a fatal signal, after `exit`, or for statics. So two shells each wait for the end of a pipe:
//!
//! - The *killer* leads the brokers' process group, and kills it when this process has exited.
//! - The *cleaner* deletes the directory when this process and every broker have exited, so that no file reappears.
//!
//! Neither is in this process's group, so they survive Ctrl-C and a test runner that kills that group.

use std::fs::Permissions;
use std::io::{self, PipeWriter};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use super::os_error;
use crate::Result;

/// The kernel sends SIGHUP to an orphaned process group that has a frozen member.
const WAIT_FOR_EOF: &str = "trap '' HUP INT TERM; read -r line";

#[derive(Debug)]
pub(super) struct Sandbox {
    // The fields are dropped in this order.
    killer: Watchdog,
    dir: TempDir,
    cleaner: Watchdog,
}

impl Sandbox {
    pub(super) fn create() -> Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix("jangbu-test-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .map_err(|error| os_error("create a temporary directory", error))?;
        let watchdog = |action| {
            Watchdog::spawn(action, dir.path()).map_err(|error| os_error("run /bin/sh", error))
        };
        let cleaner = watchdog(r#"PATH="/usr/bin:/bin:$PATH"; rm -rf -- "$1""#)?;
        let killer = watchdog("kill -s KILL 0")?;
        Ok(Self { killer, dir, cleaner })
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Starts a process in the killer's group. It holds the cleaner's pipe open as its standard input.
    pub(super) fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        let group = Pid::from_child(&self.killer.shell).as_raw_nonzero().get();
        command.process_group(group).stdin(self.cleaner.pipe.try_clone()?).spawn()
    }
}

/// A shell in a new process group that runs an action once every copy of `pipe` is closed. Dropping it kills the group.
#[derive(Debug)]
struct Watchdog {
    shell: Child,
    pipe: PipeWriter,
}

impl Watchdog {
    /// `action` gets `dir` as `$1`.
    fn spawn(action: &str, dir: &Path) -> io::Result<Self> {
        let (reader, pipe) = io::pipe()?;
        let shell = Command::new("/bin/sh")
            .args(["-c", &format!("{WAIT_FOR_EOF}; {action}"), "jangbu-test-watchdog"])
            .arg(dir)
            .process_group(0)
            .stdin(reader)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self { shell, pipe })
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // The shell has not been reaped, so its id cannot belong to another group.
        let _ = kill_process_group(Pid::from_child(&self.shell), Signal::KILL);
        let _ = self.shell.wait();
    }
}

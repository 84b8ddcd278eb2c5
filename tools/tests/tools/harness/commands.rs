//! Short-lived processes: client commands of the binary, and external programs.
//!
//! None inherits a `JANGBU_*` or `KAFKA_*` variable, so the developer's settings cannot change a result.

use std::io::{ErrorKind, Write};
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

/// The path of the binary under test.
pub(crate) const JANGBU: &str = env!("CARGO_BIN_EXE_jangbu");

fn isolated(program: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if ["JANGBU_", "KAFKA_"].iter().any(|it| name.as_encoded_bytes().starts_with(it.as_bytes()))
        {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null());
    command
}

/// The binary under test, with empty standard input.
pub(crate) fn jangbu() -> Command {
    isolated(JANGBU)
}

/// A client command with `--brokers`, which precedes the words that `--` passes to another program.
pub(super) fn jangbu_at(brokers: &str, args: &[&str]) -> Command {
    let (own, others) = args.split_at(args.iter().position(|it| *it == "--").unwrap_or(args.len()));
    let mut command = jangbu();
    command.args(own).args(["--brokers", brokers]).args(others);
    command
}

/// An external program, with empty standard input. Panics with its name if it is not installed.
#[track_caller]
pub(crate) fn program(name: &str) -> Command {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed = std::env::split_paths(&path).any(|dir| dir.join(name).is_file());
    assert!(is_installed, "this test needs the program `{name}`, which is not in PATH");
    isolated(name)
}

/// Starts a command with pipes for all three streams.
fn spawn(command: &mut Command) -> Child {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Runs a command to its end with `input` on standard input.
pub(crate) fn feed(command: &mut Command, input: &[u8]) -> Output {
    let mut child = spawn(command);
    if let Err(error) = child.stdin.take().unwrap().write_all(input) {
        // A command that fails may exit before it has read everything.
        assert_eq!(error.kind(), ErrorKind::BrokenPipe);
    }
    child.wait_with_output().unwrap()
}

/// The standard output of a command that must have succeeded.
#[track_caller]
pub(crate) fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Sends a signal to a child that has not been waited for.
pub(crate) fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).unwrap();
}

/// Client commands against a node, a cluster or any other broker.
pub(crate) trait Cli {
    /// The value of `--brokers`.
    fn brokers(&self) -> String;

    /// A command that has not been started, for a test to add to.
    fn command(&self, args: &[&str]) -> Command {
        jangbu_at(&self.brokers(), args)
    }

    /// Starts a command with pipes for all three streams.
    fn spawn(&self, args: &[&str]) -> Child {
        spawn(&mut self.command(args))
    }

    /// Runs a command to its end.
    fn run(&self, args: &[&str]) -> Output {
        self.feed(args, "")
    }

    /// Runs a command to its end with `input` on standard input.
    fn feed(&self, args: &[&str], input: &str) -> Output {
        feed(&mut self.command(args), input.as_bytes())
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    fn ok(&self, args: &[&str]) -> String {
        self.ok_with(args, "")
    }

    /// The same with `input` on standard input.
    #[track_caller]
    fn ok_with(&self, args: &[&str], input: &str) -> String {
        let output = self.feed(args, input);
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

//! The arguments of `jangbu run` and `jangbu test-broker`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use jangbu_base::config::security::check_addresses;

use crate::apply::Kind;

const EXAMPLES: &str = "\
The brokers listen on free loopback ports, keep their data in TMPDIR, and ignore your JANGBU_ and KAFKA_ variables. The command gets
none of your JANGBU_ variables or named clusters, but these:
  KAFKA_BOOTSTRAP_SERVERS     the PLAINTEXT listener of each broker
  SCHEMA_REGISTRY_URL         the schema registry
  JANGBU_RUN_LISTENER_NAME    the listener NAME of each broker, such as JANGBU_RUN_LISTENER_SASL_PLAINTEXT
  JANGBU_RUN_ADVERTISED_NAME  the addresses that it advertises
  JANGBU_RUN_HTTP             the HTTP port of each broker
  JANGBU_BROKERS              the brokers for `jangbu` commands, which bypass an advertised proxy
  JANGBU_BINARY               this program, unless you have set it

To stop, kill or restart a broker, the command runs `jangbu test-broker`.

The exit code is that of the command, or 128 plus the signal that ended it, or:
  125  a broker did not start or has died, or the file of --apply was refused
  126  the command cannot be run
  127  the command was not found

Examples:
  jangbu run -- pytest
  jangbu run --apply cluster.toml -- npm test
  jangbu run --nodes 3 --log brokers.log -- go test ./...
  jangbu run --listen 127.0.0.1:9092 -- ./smoke-test
  jangbu run --listen SASL_PLAINTEXT://127.0.0.1:0 --apply users.toml -- pytest
  jangbu run --advertise 127.0.0.1:19092 -- ./test-through-a-proxy
  jangbu run --serve-arg=--memory=1GiB -- mvn verify
  jangbu run -- sh -c 'echo hello | kcat -P -b \"$KAFKA_BOOTSTRAP_SERVERS\" -t greetings'";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct RunArgs {
    /// Number of brokers, at most 32
    #[arg(long, default_value_t = 1, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=32))]
    pub nodes: u8,
    /// Listen here instead of on a free port, or add the listener NAME. A listener's nth address is for broker n; further
    /// brokers, and port 0, get a free port
    #[arg(long, value_name = "[NAME://]HOST:PORT,...", value_parser = check_addresses)]
    pub listen: Vec<String>,
    /// Advertise this address to clients, such as a proxy's; one per broker, like --listen. Port 0 is the listener's port
    #[arg(long, value_name = "[NAME://]HOST:PORT,...", value_parser = check_addresses)]
    pub advertise: Vec<String>,
    /// Address of the console, the HTTP API and the schema registry; one per broker, like --listen
    #[arg(long, value_name = "[IP]:PORT,...")]
    pub http: Vec<String>,
    /// Apply this cluster file first (see `jangbu apply`), without its links and with at most --nodes replicas
    #[arg(long, value_name = "FILE")]
    pub apply: Option<PathBuf>,
    /// Ignore these parts of that file too
    #[arg(long, requires = "apply", value_enum, value_delimiter = ',', value_name = "KIND,...")]
    pub skip: Vec<Kind>,
    /// Pass this argument to each broker's `jangbu serve`; repeatable
    #[arg(long, value_name = "ARG", allow_hyphen_values = true)]
    pub serve_arg: Vec<OsString>,
    /// Keep the default settings of `jangbu serve`, such as the delay of a group's first rebalance
    #[arg(long)]
    pub default_settings: bool,
    /// Write the brokers' logs to this file at the end
    #[arg(long, value_name = "FILE")]
    pub log: Option<PathBuf>,
    /// Shut the brokers down instead of killing them, and fail if one exits with an error or has logged a panic
    #[arg(long)]
    pub strict: bool,
    /// The command and its arguments
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
It finds the run through JANGBU_RUN_SOCKET, which `jangbu run` gives its command, and returns once the step is complete.
A broker keeps its addresses and data. While the cluster lacks a majority, a start waits only until the broker listens.

Examples:
  jangbu test-broker restart
  jangbu test-broker kill 2 3
  jangbu run --nodes 3 -- sh -c 'jangbu test-broker stop 1 && ./check && jangbu test-broker start 1'")]
pub struct TestBrokerArgs {
    /// What to do
    #[arg(value_enum)]
    pub action: BrokerAction,
    /// Ids of the brokers, from 1 [default: all]
    #[arg(value_name = "ID", num_args = 0..=32, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    pub brokers: Vec<i32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BrokerAction {
    /// Shut it down with SIGTERM, if it is running
    Stop,
    /// Crash it with SIGKILL, if it is running
    Kill,
    /// Start it, unless it is running, and wait until it serves clients
    Start,
    /// Stop it, and start it again
    Restart,
    /// Suspend it with SIGSTOP: its connections stay open, but it does not respond
    Freeze,
    /// Resume it with SIGCONT
    Thaw,
}

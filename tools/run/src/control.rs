//! The channel from `jangbu test-broker` to its run: a Unix socket, with one line of JSON in each direction.
//!
//! Invariants:
//! - Only the run's user can connect: the socket is in the cluster's directory, whose mode is 0700.
//! - One request is served at a time, and it is bounded in size and in the time to arrive.
//!
//! Not here: the actions (`steps.rs`).

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::{self, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use clap::ValueEnum;
use jangbu_cli::run::{BrokerAction, TestBrokerArgs};
use jangbu_client::BrokerId;
use jangbu_client::testing::TestCluster;
use jangbu_terminal::explain::{BadUsage, NotFound};
use jangbu_terminal::output;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

use crate::{brokers, steps};

/// The variable with the path of the socket.
pub(crate) const SOCKET: &str = "JANGBU_RUN_SOCKET";
const REQUEST_BYTES_MAX: u64 = 1024;
/// An error quotes the end of a broker's log.
const RESPONSE_BYTES_MAX: u64 = 1 << 20;
/// For a request to arrive, and for its response to be sent.
const IO_TIMEOUT: Duration = Duration::from_secs(5);
/// After a failed `accept`, as when the descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The run's end of the channel.
pub(crate) struct Control<'a> {
    cluster: &'a TestCluster,
    listener: UnixListener,
    path: PathBuf,
}

impl<'a> Control<'a> {
    pub(crate) fn listen(cluster: &'a TestCluster) -> anyhow::Result<Self> {
        let path = cluster.dir().join("control");
        let listener = with_short_path(&path, |path| UnixListener::bind(path))
            .with_context(|| format!("cannot listen on {}", path.display()))?;
        Ok(Self { cluster, listener, path })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) async fn serve(&self) -> Infallible {
        loop {
            let Ok((mut stream, _)) = self.listener.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let response = match self.handle(&mut stream).await {
                Ok(ids) => json!({ "brokers": ids }),
                Err(error) => {
                    json!({ "error": format!("{error:#}"), "not_found": error.is::<NotFound>() })
                }
            };
            // The sender may have been killed meanwhile.
            let _ = timeout(IO_TIMEOUT, stream.write_all(format!("{response}\n").as_bytes())).await;
        }
    }

    /// Returns the ids of the brokers that it has acted on.
    async fn handle(&self, stream: &mut UnixStream) -> anyhow::Result<Vec<i32>> {
        let (mut reader, mut line) = (BufReader::new(stream.take(REQUEST_BYTES_MAX)), Vec::new());
        timeout(IO_TIMEOUT, reader.read_until(b'\n', &mut line)).await??;
        let (action, ids) = parse(&line).context("invalid request; use `jangbu test-broker`")?;
        let all = self.cluster.brokers();
        if let Some(id) = ids.iter().find(|id| !all.contains(&BrokerId(**id))) {
            let count = output::counted(all.len(), "broker");
            bail!(NotFound(format!("no broker {id}; the run has {count}, numbered from 1")));
        }
        let chosen = if ids.is_empty() { all } else { ids.into_iter().map(BrokerId).collect() };
        steps::take(self.cluster, action, &chosen).await.map_err(brokers::failure)?;
        Ok(chosen.into_iter().map(|broker| broker.0).collect())
    }
}

fn parse(line: &[u8]) -> Option<(BrokerAction, Vec<i32>)> {
    let (action, ids): (String, _) = serde_json::from_slice(line).ok()?;
    Some((BrokerAction::from_str(&action, false).ok()?, ids))
}

/// Runs `jangbu test-broker`.
///
/// # Errors
/// If there is no run or no such broker, or the step fails.
pub fn test_broker(args: &TestBrokerArgs, json: bool) -> anyhow::Result<()> {
    let Some(path) = std::env::var_os(SOCKET).filter(|it| !it.is_empty()).map(PathBuf::from) else {
        bail!(BadUsage("JANGBU_RUN_SOCKET is not set; call this from the command of `jangbu run`"));
    };
    let action = args.action.to_possible_value().map(|it| it.get_name().to_owned());
    let response = call(&path, &json!([action, args.brokers]))
        .with_context(|| format!("the run at {} has ended or cannot be reached", path.display()))?;
    match response["error"].as_str() {
        Some(error) if response["not_found"] == true => bail!(NotFound(error.to_owned())),
        Some(error) => bail!("{error}"),
        None => {}
    }
    let verb = match args.action {
        BrokerAction::Stop => "stopped",
        BrokerAction::Kill => "killed",
        BrokerAction::Start => "started",
        BrokerAction::Restart => "restarted",
        BrokerAction::Freeze => "froze",
        BrokerAction::Thaw => "thawed",
    };
    let ids = response["brokers"].as_array().into_iter().flatten();
    let lines: Vec<_> = ids.map(|id| format!("{verb} broker {id}")).collect();
    output::say(
        json,
        &lines.join("\n"),
        json!({ "action": action, "brokers": response["brokers"] }),
    )
}

/// Waits without a timeout of its own: the run bounds each step, and its exit closes the socket.
fn call(path: &Path, request: &Value) -> io::Result<Value> {
    let mut stream = with_short_path(path, |path| net::UnixStream::connect(path))?;
    stream.write_all(format!("{request}\n").as_bytes())?;
    Ok(serde_json::from_reader(io::BufReader::new(io::Read::take(stream, RESPONSE_BYTES_MAX)))?)
}

/// A socket's path has at most 107 bytes, and the `TMPDIR` of a build tool can be longer.
fn with_short_path<T>(path: &Path, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let parts = path.parent().zip(path.file_name());
    match parts.filter(|_| SocketAddr::from_pathname(path).is_err()) {
        Some((dir, name)) => {
            let dir = File::open(dir)?;
            open(&Path::new("/proc/self/fd").join(dir.as_raw_fd().to_string()).join(name))
        }
        None => open(path),
    }
}

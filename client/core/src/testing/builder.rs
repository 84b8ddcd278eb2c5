//! Configures and starts a [`TestCluster`].

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tokio::time::{sleep, sleep_until};

use super::addresses::Requested;
use super::broker::Broker;
use super::sandbox::Sandbox;
use super::{POLL_INTERVAL, TestCluster, binary, port};
use crate::config::LONGEST;
use crate::{
    BrokerId, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, Error, Result,
    SecurityFailure,
};

/// Bounds the processes that a mistaken count can start.
const BROKERS_MAX: usize = 32;
/// Further starts on new ports after another program took one, which [`port`] cannot prevent on every system.
const RETRIES_MAX: usize = if port::STAYS_RESERVED { 0 } else { 4 };

/// Node settings, as variables so that the caller's flags override them. The broker raises the reserve to its safe minimum.
const NODE_DEFAULTS: [(&str, &str); 2] = [("JANGBU_MEMORY", "64MiB"), ("JANGBU_DISK_RESERVE", "0")];

/// Cluster-wide configs that shorten the start of the first group and the first transaction.
const BROKER_DEFAULTS: [(&str, &str); 4] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
];

/// Settings of a [`TestCluster`].
///
/// The brokers ignore this process's `JANGBU_*` and `KAFKA_*` variables. They differ from a default broker in these
/// settings, which flags and an `--apply` file override:
///
/// - `--memory 64MiB` and the smallest `--disk-reserve`.
/// - No initial rebalance delay, and three partitions each for the offsets and transaction topics. An anonymous client
///   sets these configs, so they are skipped if `--authorize` denies that.
#[derive(Debug, Clone)]
#[must_use]
pub struct TestClusterBuilder {
    brokers: usize,
    binary: Option<PathBuf>,
    args: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    start_timeout: Duration,
    is_tuned: bool,
}

impl Default for TestClusterBuilder {
    fn default() -> Self {
        Self {
            brokers: 1,
            binary: None,
            args: Vec::new(),
            env: Vec::new(),
            start_timeout: Duration::from_secs(60),
            is_tuned: true,
        }
    }
}

impl TestClusterBuilder {
    /// Sets the number of brokers, from 1 to 32. Default: 1.
    pub fn with_brokers(mut self, count: usize) -> Self {
        self.brokers = count;
        self
    }

    /// Sets the `jangbu` binary, or a script that `exec`s it. Default: `JANGBU_BINARY`, else `jangbu` on `PATH`, else in
    /// Cargo's `bin` directory.
    pub fn with_binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.binary = Some(path.into());
        self
    }

    /// Adds arguments to every broker's `jangbu serve`. The cluster itself sets `--data`, `--node`, `--cluster` and `--json`.
    ///
    /// `--listen`, `--advertise`, `--http` and `--registry-listen` take up to one address per broker and listener, in the order
    /// of the brokers. Further brokers get a free port. There is always a listener named `PLAINTEXT`.
    pub fn with_args(mut self, args: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable for every broker, such as `JANGBU_BOOTSTRAP_USER`.
    pub fn with_env(mut self, name: impl Into<OsString>, value: impl Into<OsString>) -> Self {
        self.env.push((name.into(), value.into()));
        self
    }

    /// Keeps the default settings of `jangbu serve` instead of those for tests.
    pub fn with_default_settings(mut self) -> Self {
        self.is_tuned = false;
        self
    }

    /// Sets how long the start and each restart may take. Default: 60 s.
    pub fn with_start_timeout(mut self, timeout: Duration) -> Self {
        self.start_timeout = timeout.min(LONGEST);
        self
    }

    /// Starts the brokers and waits until all of them serve clients. An error or cancellation leaves nothing behind.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the number of brokers is out of range, an address is invalid or in use, the binary cannot be
    ///   found or run, or a temporary file cannot be created.
    /// - [`Error::Unreachable`] with the end of a broker's log if it exits or is not ready in time.
    pub async fn start(self) -> Result<TestCluster> {
        if !(1..=BROKERS_MAX).contains(&self.brokers) {
            let count = self.brokers;
            let message = format!("a test cluster has 1 to {BROKERS_MAX} brokers, not {count}");
            return Err(Error::Invalid(message));
        }
        let binary = binary::find(self.binary.as_deref())?;
        let mut retries = RETRIES_MAX;
        loop {
            match self.start_once(&binary).await {
                Err(error)
                    if retries > 0 && error.to_string().contains("Address already in use") =>
                {
                    retries -= 1;
                }
                result => return result,
            }
        }
    }

    async fn start_once(&self, binary: &Path) -> Result<TestCluster> {
        let deadline = Instant::now() + self.start_timeout;
        let cluster = self.prepare(binary)?;
        let brokers: Vec<_> = cluster.brokers.iter().collect();
        brokers.iter().try_for_each(|broker| broker.spawn(&cluster.sandbox))?;
        cluster.wait_until(&brokers, deadline, Broker::is_ready).await?;
        let configured = tokio::select! {
            configured = configure(&cluster, self.is_tuned) => configured,
            () = sleep_until(deadline.into()) => Err(cluster.timed_out(brokers[0])),
            error = cluster.wait_for_failure() => Err(error),
        };
        match configured {
            Err(error) if error.security_failure() != Some(SecurityFailure::Authorization) => {
                cluster.check().and(Err(error))
            }
            _ => Ok(cluster),
        }
    }

    /// Allocates the ports and directories, but starts no broker.
    fn prepare(&self, binary: &Path) -> Result<TestCluster> {
        let (requested, args) = Requested::parse(&self.args, self.brokers)?;
        let sandbox = Sandbox::create()?;
        let all = (0..self.brokers).map(|at| requested.reserve(at)).collect::<Result<Vec<_>>>()?;
        let peers: Vec<_> = (1..).zip(&all).map(|(id, it)| format!("{id}@{}", it.peer)).collect();
        let brokers = (1..).zip(all).map(|(id, addresses)| {
            let mut command = self.command(binary);
            if self.brokers > 1 {
                command.arg("--cluster").arg(peers.join(","));
            }
            Broker::new(BrokerId(id), addresses, sandbox.path(), command, &args)
        });
        Ok(TestCluster { brokers: brokers.collect(), sandbox, start_timeout: self.start_timeout })
    }

    fn command(&self, binary: &Path) -> Command {
        let mut command = Command::new(binary);
        // Inherited settings could name a real cluster, data directory or object store.
        for (name, _) in std::env::vars_os() {
            let bytes = name.as_encoded_bytes();
            if bytes.starts_with(b"JANGBU_") || bytes.starts_with(b"KAFKA_") {
                command.env_remove(name);
            }
        }
        if self.is_tuned {
            command.envs(NODE_DEFAULTS);
        }
        command.env_remove("NOTIFY_SOCKET").envs(self.env.iter().cloned());
        command.arg("serve");
        command
    }
}

/// Waits until all brokers have registered. If `is_tuned`, sets the missing [`BROKER_DEFAULTS`] and waits until every broker has them.
///
/// They are written after all brokers have registered, so a broker that has them also lists the others in its metadata.
async fn configure(cluster: &TestCluster, is_tuned: bool) -> Result<()> {
    let client = cluster.client().await?;
    for broker in &cluster.brokers {
        while !client.cluster().lists(broker.id) {
            sleep(POLL_INTERVAL).await;
            client.list_topics().await?;
        }
    }
    if !is_tuned {
        return Ok(());
    }
    let changes = missing_defaults(&client.configs(&ConfigResource::EveryBroker).await?);
    if !changes.is_empty() {
        client.alter_configs(&ConfigResource::EveryBroker, &changes).await?;
    }
    for broker in &cluster.brokers {
        let resource = ConfigResource::Broker(broker.id);
        while !missing_defaults(&client.configs(&resource).await?).is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

fn missing_defaults(entries: &[ConfigEntry]) -> Vec<ConfigChange> {
    let is_set =
        |name| entries.iter().any(|it| it.name == name && it.source != ConfigSource::Default);
    let missing = BROKER_DEFAULTS.into_iter().filter(|(name, _)| !is_set(*name));
    missing.map(|(name, value)| ConfigChange::set(name, value)).collect()
}

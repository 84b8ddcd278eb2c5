//! Throwaway brokers for tests: [`TestCluster`] runs the installed `jangbu` binary on free loopback ports.
//!
//! ```no_run
//! # async fn example() -> jangbu_client::Result<()> {
//! let cluster = jangbu_client::testing::TestCluster::start().await?;
//! cluster.create_topic("orders", 3).await?;
//! let client = cluster.client().await?;
//! # Ok(())
//! # }
//! ```

mod addresses;
mod binary;
mod broker;
mod builder;
mod port;
mod sandbox;

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

pub use self::addresses::TestListener;
use self::broker::Broker;
pub use self::builder::TestClusterBuilder;
use self::sandbox::Sandbox;
use crate::{BrokerId, Client, Config, Error, NewTopic, Result};

/// How often a starting broker is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How often [`TestCluster::wait_for_failure`] checks the brokers.
const FAILURE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Broker processes with temporary data directories, numbered from 1.
///
/// Dropping the cluster kills the brokers and deletes their data. So does the exit of this process, even by SIGKILL.
/// The cluster runs no background task, so it works on any Tokio runtime with I/O and a running clock.
#[derive(Debug)]
#[must_use = "the brokers are killed when the cluster is dropped"]
pub struct TestCluster {
    /// Declared first, so that the brokers exit before the sandbox deletes their files.
    brokers: Vec<Broker>,
    sandbox: Sandbox,
    start_timeout: Duration,
}

impl TestCluster {
    /// Starts one broker and waits until it serves clients.
    ///
    /// # Errors
    /// As [`TestClusterBuilder::start`].
    pub async fn start() -> Result<Self> {
        Self::builder().start().await
    }

    /// A builder for several brokers, another binary or further flags.
    pub fn builder() -> TestClusterBuilder {
        TestClusterBuilder::default()
    }

    /// The ids of all brokers in ascending order, including killed and frozen ones.
    pub fn brokers(&self) -> Vec<BrokerId> {
        self.brokers.iter().map(|broker| broker.id).collect()
    }

    /// The comma-separated addresses of all brokers, for `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> String {
        self.brokers.iter().map(Broker::address).collect::<Vec<_>>().join(",")
    }

    /// Like [`TestCluster::bootstrap_servers`], but clients stay on these addresses even if `--advertise` names a proxy.
    pub fn direct_servers(&self) -> String {
        self.brokers.iter().map(|it| &*it.addresses.direct).collect::<Vec<_>>().join(",")
    }

    /// The comma-separated URLs of the schema registry, for `RegistryConfig::for_urls` and `schema.registry.url`. Every
    /// broker serves it at `/registry` of its [HTTP address](Self::http_address).
    pub fn schema_registry_url(&self) -> String {
        let url = |broker: &Broker| format!("http://{}/registry", broker.http_address());
        self.brokers.iter().map(url).collect::<Vec<_>>().join(",")
    }

    /// The `host:port` of a broker's `PLAINTEXT` listener.
    ///
    /// # Panics
    /// If the cluster has no such broker.
    #[track_caller]
    pub fn address(&self, broker: BrokerId) -> &str {
        self.expect_broker(broker).address()
    }

    /// A broker's Kafka listeners: `PLAINTEXT`, and then those of `--listen`. Every broker has the same names.
    ///
    /// # Panics
    /// If the cluster has no such broker.
    #[track_caller]
    pub fn listeners(&self, broker: BrokerId) -> &[TestListener] {
        &self.expect_broker(broker).addresses.listeners
    }

    /// The `host:port` of a broker's `--registry-listen`, if that was given.
    ///
    /// # Panics
    /// If the cluster has no such broker.
    #[track_caller]
    pub fn registry_address(&self, broker: BrokerId) -> Option<&str> {
        self.expect_broker(broker).addresses.registry.as_deref()
    }

    /// The `host:port` of a broker's console, HTTP API and metrics.
    ///
    /// # Panics
    /// If the cluster has no such broker.
    #[track_caller]
    pub fn http_address(&self, broker: BrokerId) -> &str {
        self.expect_broker(broker).http_address()
    }

    /// The temporary directory that holds the brokers' files. Other files in it are deleted with them.
    pub fn dir(&self) -> &Path {
        self.sandbox.path()
    }

    /// A broker's data directory.
    ///
    /// # Panics
    /// If the cluster has no such broker.
    #[track_caller]
    pub fn data_dir(&self, broker: BrokerId) -> &Path {
        self.expect_broker(broker).data_dir()
    }

    /// A broker's process id, or `None` if it was killed or has exited.
    ///
    /// # Panics
    /// If the cluster has no such broker.
    #[track_caller]
    pub fn process_id(&self, broker: BrokerId) -> Option<u32> {
        self.expect_broker(broker).process_id()
    }

    /// Everything that a broker has logged, across restarts.
    ///
    /// # Panics
    /// If the cluster has no such broker.
    #[track_caller]
    pub fn log(&self, broker: BrokerId) -> String {
        self.expect_broker(broker).log()
    }

    /// Connects a new client with default settings to the [direct addresses](Self::direct_servers).
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub async fn client(&self) -> Result<Client> {
        // A frozen broker at the front of the list would delay the connection.
        let (active, inactive): (Vec<_>, Vec<_>) =
            self.brokers.iter().partition(|broker| broker.is_active());
        let bootstrap =
            active.iter().chain(&inactive).map(|it| it.addresses.direct.clone()).collect();
        Client::connect(Config { bootstrap, ..Config::default() }).await
    }

    /// Creates a topic that is replicated on up to three brokers, and waits until its partitions have leaders.
    ///
    /// # Errors
    /// As [`Client::create_topic`].
    pub async fn create_topic(&self, name: impl Into<String>, partitions: i32) -> Result<()> {
        let topic = NewTopic {
            name: name.into(),
            partitions: Some(partitions),
            replication_factor: i16::try_from(self.brokers.len().min(3)).ok(),
            configs: Vec::new(),
        };
        self.client().await?.create_topic(&topic).await
    }

    /// Kills a broker with SIGKILL and waits for its exit. Does nothing if it is not running.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the cluster has no such broker.
    pub fn kill(&self, broker: BrokerId) -> Result<()> {
        self.broker(broker)?.kill()
    }

    /// Shuts a broker down with SIGTERM and waits for its exit.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the cluster has no such broker or it is not running.
    /// - [`Error::Unreachable`] with the end of its log unless it exits with code 0 within the start timeout.
    pub async fn stop(&self, broker: BrokerId) -> Result<()> {
        let (deadline, broker) = (Instant::now() + self.start_timeout, self.broker(broker)?);
        broker.terminate()?;
        while !broker.has_shut_down()? {
            if Instant::now() >= deadline {
                return Err(
                    broker.failure(&format!("did not exit within {:?}", self.start_timeout))
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Starts a broker again with the same addresses and data, and waits until it serves clients. Kills it first if it is
    /// running or frozen.
    ///
    /// A broker needs a majority to serve. While too many are killed or frozen, this waits only until the broker listens,
    /// and the restart that restores the majority waits for all of them.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the cluster has no such broker, and those of [`TestClusterBuilder::start`].
    pub async fn restart(&self, broker: BrokerId) -> Result<()> {
        let deadline = Instant::now() + self.start_timeout;
        let broker = self.broker(broker)?;
        broker.spawn(&self.sandbox)?;
        let active: Vec<_> =
            self.brokers.iter().filter(|it| it.id == broker.id || it.is_active()).collect();
        if active.len() > self.brokers.len() / 2 {
            self.wait_until(&active, deadline, Broker::is_ready).await
        } else {
            self.wait_until(&[broker], deadline, Broker::is_listening).await
        }
    }

    /// Suspends a broker with SIGSTOP and waits until it has stopped. Its connections stay open, but it does not respond.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the cluster has no such broker or it is not running.
    pub fn freeze(&self, broker: BrokerId) -> Result<()> {
        self.broker(broker)?.freeze()
    }

    /// Resumes a frozen broker with SIGCONT.
    ///
    /// # Errors
    /// As [`TestCluster::freeze`].
    pub fn thaw(&self, broker: BrokerId) -> Result<()> {
        self.broker(broker)?.thaw()
    }

    /// Checks that no broker has exited since its last start, other than through [`TestCluster::kill`] or
    /// [`TestCluster::stop`].
    ///
    /// # Errors
    /// [`Error::Unreachable`] with the broker's exit status and the end of its log.
    pub fn check(&self) -> Result<()> {
        self.brokers.iter().try_for_each(Broker::check)
    }

    /// Waits until [`TestCluster::check`] fails, and returns its error. Cancel safe, for use in `select!`.
    pub async fn wait_for_failure(&self) -> Error {
        loop {
            if let Err(error) = self.check() {
                return error;
            }
            tokio::time::sleep(FAILURE_POLL_INTERVAL).await;
        }
    }

    /// Waits until `condition` holds for all of `brokers`. Fails as soon as one exits, since the others may wait for it.
    async fn wait_until(
        &self,
        brokers: &[&Broker],
        deadline: Instant,
        condition: fn(&Broker) -> bool,
    ) -> Result<()> {
        loop {
            brokers.iter().try_for_each(|broker| broker.check())?;
            let Some(pending) = brokers.iter().find(|broker| !condition(broker)) else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                return Err(self.timed_out(pending));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn timed_out(&self, pending: &Broker) -> Error {
        pending.failure(&format!("was not ready within {:?}", self.start_timeout))
    }

    fn broker(&self, id: BrokerId) -> Result<&Broker> {
        self.brokers.iter().find(|broker| broker.id == id).ok_or_else(|| {
            let count = self.brokers.len();
            Error::Invalid(format!("no broker {}; the test cluster has ids 1 to {count}", id.0))
        })
    }

    #[track_caller]
    fn expect_broker(&self, id: BrokerId) -> &Broker {
        match self.broker(id) {
            Ok(broker) => broker,
            Err(error) => panic!("{error}"),
        }
    }
}

/// The error for a failed system call. `action` follows "cannot".
fn os_error(action: &str, error: impl Into<io::Error>) -> Error {
    Error::Invalid(format!("cannot {action}: {}", error.into()))
}

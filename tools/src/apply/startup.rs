//! `jangbu serve --apply`: a node applies a file with its own authority, and is ready once the cluster matches it.
//!
//! Every node of a cluster may do so at once. There is no lock: each change is idempotent, and a node that loses a race
//! compares again.
//!
//! Invariant: a file that a node has applied once never keeps it from starting, whatever has become of the cluster.

use std::fs;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use jangbu_client::in_process::{self, Halves, InProcess, Reply};
use jangbu_client::schema::{self, Registry, RegistryConfig};
use jangbu_client::{BrokerId, Client, Config};
use jangbu_clusters::apply::round::{Applier, File, Mistakes, Round};
use jangbu_server::{Local, Node};

/// Rounds of changes or failures before the node gives up. Waiting for a quorum or for brokers does not count.
const ROUNDS_MAX: usize = 20;
/// The file in the data directory with the digest of the cluster file that was applied last.
const MARKER: &str = "jangbu-applied";
const PAUSE: Duration = Duration::from_secs(1);

/// A file that has passed the checks that need no cluster.
pub(crate) struct Startup {
    file: File,
}

impl Startup {
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        Ok(Self { file: File::read(path)? })
    }

    /// Starts a node, and returns it once the file is applied. After `stop` or an error, it is shut down.
    pub(crate) async fn start(
        &self,
        mut settings: jangbu_server::Config,
        stop: impl Future<Output = ()> + Send,
        stop_timeout: Duration,
    ) -> anyhow::Result<Option<Node>> {
        let mut stop = pin!(stop);
        settings.holds_readiness = true;
        let marker = settings.data.join(MARKER);
        let is_repeat = fs::read(&marker).is_ok_and(|digest| digest == self.file.digest());
        let Some(node) = Node::start(settings, &mut stop).await? else {
            return Ok(None);
        };
        let goes_on = tokio::select! {
            applied = Box::pin(self.converge(&node, is_repeat, stop)) => match applied {
                Err(error) if is_repeat => {
                    tracing::warn!(reason = format!("{error:#}"), "the cluster file no longer applies");
                    Ok(true)
                }
                applied => applied,
            },
            () = node.failed() => Err(anyhow!("the node failed; see the log for the cause")),
        };
        if matches!(goes_on, Ok(true)) {
            if !is_repeat && let Err(error) = fs::write(&marker, self.file.digest()) {
                tracing::warn!(%error, ?marker, "cannot record that the cluster file is applied");
            }
            node.local().release_readiness();
            return Ok(Some(node));
        }
        let _ = tokio::time::timeout(stop_timeout, node.shutdown()).await;
        goes_on.map(|_| None)
    }

    /// Returns false after `stop`. A repeated file waits for nothing.
    async fn converge(
        &self,
        node: &Node,
        is_repeat: bool,
        stop: impl Future<Output = ()>,
    ) -> anyhow::Result<bool> {
        let (mut stop, mut refused, mut rounds) = (pin!(stop), Mistakes::default(), 0);
        loop {
            let (reason, counts, pause) = match self.round(node, &mut stop).await {
                Ok(Round::Matches) => return Ok(true),
                Ok(Round::Stopped) => return Ok(false),
                Ok(Round::Changed) => (anyhow!("the cluster keeps changing"), true, false),
                Ok(Round::Waits(what)) => (anyhow!(what), false, true),
                // Another node's change can cause a refusal, but not the same one twice.
                Ok(Round::Refused(mistakes)) => {
                    let refusal = self.file.refusal(&mistakes);
                    if std::mem::replace(&mut refused, mistakes) == refused {
                        return Err(refusal);
                    }
                    (refusal, true, false)
                }
                Err(error) if is_retriable(&error) => (error, false, true),
                Err(error) => (error, true, true),
            };
            rounds += usize::from(counts);
            if rounds >= ROUNDS_MAX || (is_repeat && !counts) {
                return Err(reason)
                    .with_context(|| format!("cannot apply {}", self.file.path().display()));
            }
            if pause {
                tracing::warn!(
                    reason = format!("{reason:#}"),
                    "the cluster file is not applied yet; retrying"
                );
                if tokio::time::timeout(PAUSE, &mut stop).await.is_ok() {
                    return Ok(false);
                }
            }
        }
    }

    async fn round(
        &self,
        node: &Node,
        mut stop: impl Future<Output = ()> + Unpin,
    ) -> anyhow::Result<Round> {
        let applier = tokio::select! {
            applier = connect(node) => applier?,
            () = &mut stop => return Ok(Round::Stopped),
        };
        self.file.round(applier, &mut stop).await
    }
}

async fn connect(node: &Node) -> anyhow::Result<Applier> {
    let security = in_process::security(Arc::new(Own(node.local().clone())));
    let config = Config::for_brokers(&node.kafka_addr().to_string()).with_client_id("jangbu");
    let url = format!("http://{}/registry", node.http_addr());
    let registry = Registry::with_security(RegistryConfig::for_urls(&url), security.clone())?;
    let client = Client::connect_with(config, security).await?;
    Ok(Applier {
        client,
        registry,
        broker: BrokerId(node.id()),
        lacks_brokers: node.local().lacks_brokers(),
    })
}

fn is_retriable(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.downcast_ref().is_some_and(jangbu_client::Error::is_retriable)
            || cause.downcast_ref().is_some_and(schema::Error::is_retriable)
    })
}

/// The node as the client crate sees it.
struct Own(Local);

impl InProcess for Own {
    fn connect(&self) -> Reply<'_, io::Result<Halves>> {
        Box::pin(async {
            let (reader, writer) = tokio::io::split(self.0.connect().await?);
            let halves: Halves = (Box::new(reader), Box::new(writer));
            Ok(halves)
        })
    }

    fn registry<'a>(
        &'a self,
        method: &'a str,
        url: &'a str,
        body: Bytes,
    ) -> Reply<'a, (u16, Bytes)> {
        Box::pin(self.0.registry(method, url, body))
    }

    fn verify_password<'a>(&'a self, user: &'a str, password: &'a str) -> Reply<'a, Option<bool>> {
        Box::pin(self.0.verify_password(user, password))
    }
}

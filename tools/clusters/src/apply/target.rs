//! The cluster that a file is compared with, and long lists of requests to it.

use anyhow::Context;
use jangbu_cli::Brokers;
use jangbu_client::schema::Registry;
use jangbu_client::{BrokerId, Client};
use jangbu_terminal::progress::{Progress, Unit};

/// Items between two updates of the progress bar.
const STEP: usize = 100;

pub(super) struct Target {
    pub client: Client,
    /// `None` if it is not needed.
    pub registry: Option<Registry>,
    /// The broker whose static configs stand for those of all.
    pub broker: BrokerId,
    /// How the client was connected; `None` inside a node.
    pub flags: Option<Brokers>,
}

impl Target {
    pub(super) async fn new(
        client: Client,
        registry: Option<Registry>,
        flags: &Brokers,
    ) -> anyhow::Result<Self> {
        let brokers = client.describe_cluster().await?.brokers;
        let broker = brokers.iter().find(|broker| broker.alive).context("no broker is alive")?.id;
        Ok(Self { client, registry, broker, flags: Some(flags.clone()) })
    }
}

/// Calls `send` for some items at a time, with a progress bar, and joins the results.
pub(super) async fn in_steps<'a, I, T>(
    items: &'a [I],
    label: &'static str,
    send: impl AsyncFn(&'a [I]) -> jangbu_client::Result<Vec<T>>,
) -> jangbu_client::Result<Vec<T>> {
    let mut progress = Progress::new(items.len() as u64, Unit::Items(label));
    let (mut results, mut done) = (Vec::new(), 0);
    for some in items.chunks(STEP) {
        results.extend(send(some).await.inspect_err(|_| progress.finish())?);
        done += some.len() as u64;
        if progress.is_due() {
            progress.show(done, 0);
        }
    }
    progress.finish();
    Ok(results)
}

/// As [`in_steps`], but stops at the first item that fails.
pub(super) async fn for_all<'a, I, T>(
    items: &'a [I],
    label: &'static str,
    send: impl AsyncFn(&'a [I]) -> jangbu_client::Result<Vec<jangbu_client::Result<T>>>,
) -> jangbu_client::Result<Vec<T>> {
    in_steps(items, label, async |some| send(some).await?.into_iter().collect()).await
}

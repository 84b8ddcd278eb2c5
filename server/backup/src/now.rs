//! Takes a restore point on request, through any node.

use std::time::Duration;

use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Empty, Finished};
use jangbu_boxed::boxed;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::Backups;
use crate::peer::unexpected;

/// How long rounds may fail without progress, which covers startup and elections.
const PATIENCE: Duration = Duration::from_secs(20);
/// Failures of the store after which a request fails sooner.
const LASTING_FAILURES_MAX: u32 = 3;
/// The round in progress and the next one.
const ROUNDS_TIMEOUT: Duration = Duration::from_secs(600);
/// The pause between attempts doubles from the first to the second.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// A restore point that is in the store.
#[derive(Clone, Copy, Debug)]
pub struct Completed {
    pub time_ms: i64,
    pub manifest: u64,
}

impl Backups {
    /// Returns a point that was cut after the call. Waits for as long as uploads make progress.
    ///
    /// # Errors
    /// Why the last round wrote no point.
    #[boxed]
    pub async fn now(&self) -> Result<Completed, String> {
        self.uploader()?;
        let taken = self.broker.draining.run_until_cancelled(self.take_point()).await;
        taken.ok_or("the node is stopping")?
    }

    async fn take_point(&self) -> Result<Completed, String> {
        let (mut failing_since, mut lasting, mut pause) = (None, 0, BACKOFF.0);
        loop {
            let failed = |error| Finished { error: Some(error), ..Finished::default() };
            let round = self.ask_controller().await.unwrap_or_else(failed);
            let Some(error) = round.error else {
                return Ok(Completed { time_ms: round.time_ms, manifest: round.manifest });
            };
            if round.is_catching_up {
                (failing_since, lasting) = (None, 0);
                continue;
            }
            lasting += u32::from(round.is_lasting);
            let since = failing_since.get_or_insert_with(Instant::now);
            if lasting >= LASTING_FAILURES_MAX || since.elapsed() >= PATIENCE {
                return Err(error);
            }
            sleep(pause).await;
            pause = (2 * pause).min(BACKOFF.1);
        }
    }

    async fn ask_controller(&self) -> Result<Finished, String> {
        self.check_version()?;
        let controller = &self.broker.controller;
        let leader = controller.leader().ok_or("the cluster has no controller")?;
        let replaced = async {
            while controller.leader() == Some(leader) {
                sleep(BACKOFF.0).await;
            }
        };
        tokio::select! {
            biased;
            reply = self.call(leader, Kind::Now(Empty {}), ROUNDS_TIMEOUT) => match reply? {
                Reply::Finished(finished) => Ok(finished),
                _ => Err(unexpected(leader)),
            },
            () = replaced => Err(format!("node {leader} is no longer the controller")),
        }
    }

    /// Starts a round on this node, after the one in progress. Concurrent callers share it.
    pub(crate) async fn next_round(&self) -> Result<Finished, String> {
        if self.uploader.is_none() {
            // Only a node with a store asks.
            self.hand_over_if_cut_off().await;
        }
        self.uploader()?;
        let (sender, finished) = oneshot::channel();
        self.requests.try_send(sender).map_err(|_| "too many backups are requested")?;
        finished.await.map_err(|_| "it is not the controller".to_owned())
    }
}

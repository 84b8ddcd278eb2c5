//! Takes a restore point on request, through any node.

use std::time::Duration;

use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Finished, Now};
use jangbu_boxed::boxed;
use jangbu_remote::points::PointId;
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
    /// Why the last round wrote no point, or what the point lacks.
    #[boxed]
    pub async fn now(&self) -> Result<Completed, String> {
        let Finished { time_ms, manifest, gap, lacking, .. } = self.order(Now::default()).await?;
        let time = PointId { manifest, time_ms }.time();
        if let Some(lacking) = lacking {
            return Err(format!(
                "wrote restore point {time}, but it lacks {lacking}, because of partitions without a leader; see `jangbu cluster health`"
            ));
        }
        gap.map_or(Ok(Completed { time_ms, manifest }), |gap| {
            Err(format!(
                "wrote restore point {time}, but it lacks {gap}, which no broker has; \
                 put the lost objects back, or run `jangbu backup accept-loss`"
            ))
        })
    }

    /// Has the controller carry out `orders` and write a point.
    pub(crate) async fn order(&self, orders: Now) -> Result<Finished, String> {
        self.uploader()?;
        let taken = self.broker.draining.run_until_cancelled(self.take_point(orders)).await;
        taken.ok_or("the node is stopping")?
    }

    async fn take_point(&self, orders: Now) -> Result<Finished, String> {
        let (mut failing_since, mut lasting, mut pause) = (None, 0, BACKOFF.0);
        loop {
            let failed = |error| Finished { error: Some(error), ..Finished::default() };
            let round = self.ask_controller(orders.clone()).await.unwrap_or_else(failed);
            let Some(error) = round.error else { return Ok(round) };
            if round.is_catching_up {
                (failing_since, lasting) = (None, 0);
                continue;
            }
            let is_throttled = error.contains(jangbu_remote::THROTTLED);
            lasting += u32::from(round.is_lasting && !is_throttled);
            let patience = if is_throttled { jangbu_remote::PATIENCE } else { PATIENCE };
            let since = failing_since.get_or_insert_with(Instant::now);
            if lasting >= LASTING_FAILURES_MAX || since.elapsed() >= patience {
                return Err(error);
            }
            sleep(pause).await;
            pause = (2 * pause).min(BACKOFF.1);
        }
    }

    pub(crate) async fn ask_controller(&self, orders: Now) -> Result<Finished, String> {
        let controller = &self.broker.controller;
        let leader = controller.leader().ok_or("the cluster has no controller")?;
        let replaced = async {
            while controller.leader() == Some(leader) {
                sleep(BACKOFF.0).await;
            }
        };
        tokio::select! {
            biased;
            reply = self.call(leader, Kind::Now(orders), ROUNDS_TIMEOUT) => match reply? {
                Reply::Finished(finished) => Ok(finished),
                _ => Err(unexpected(leader)),
            },
            () = replaced => Err(format!("node {leader} is no longer the controller")),
        }
    }

    /// Starts a round on this node, after the one in progress. Concurrent callers share it.
    pub(crate) async fn next_round(&self, orders: Now) -> Result<Finished, String> {
        if self.uploader.is_none() {
            // Only a node with a store asks.
            self.hand_over_if_cut_off().await;
        }
        self.uploader()?;
        let (sender, finished) = oneshot::channel();
        self.requests.try_send((orders, sender)).map_err(|_| "too many backups are requested")?;
        finished.await.map_err(|_| "it is not the controller".to_owned())
    }
}

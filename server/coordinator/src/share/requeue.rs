//! Has a share group receive finished records again, without appending them and so without any other group noticing.

use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_wire::messages::{REQUEUE_FORGET, REQUEUE_ONCE, RequeuedRecord};
use kafka_protocol::ResponseError;
use tokio::time::timeout;
use uuid::Uuid;

use super::partition::{Demand, Inner};
use super::window::UNFINISHED_MAX;
use super::{Deliveries, Ticket};

const LOAD_WAIT: Duration = Duration::from_secs(5);

impl Deliveries {
    /// Returns once the records are stored as undelivered. Those that are unfinished already stay as they are.
    ///
    /// # Errors
    /// If this node does not lead the partition, the group has no state in it, or too many of its records are unfinished.
    #[boxed]
    pub async fn requeue(
        self: &Arc<Self>,
        group: &str,
        (topic, partition): (Uuid, i32),
        records: &[RequeuedRecord],
        mode: i8,
    ) -> Result<(), (ResponseError, String)> {
        let explain = |code| {
            let text = match code {
                ResponseError::GroupIdNotFound => "the group has no offsets in this partition",
                ResponseError::OffsetNotAvailable => "a dead letter is still being written; retry",
                ResponseError::ThrottlingQuotaExceeded => {
                    let text = format!("{UNFINISHED_MAX} records of the partition are unfinished");
                    return (code, text + "; retry when the group's workers have taken some");
                }
                _ => return (code, jangbu_base::protocol::codes::name(code.code())),
            };
            (code, text.to_owned())
        };
        let name = (topic, partition, group.to_owned());
        let (share, _) = self.find_or_start(name, Demand::Upkeep).map_err(explain)?;
        let loaded = share.wait_for(|inner: &Inner| match inner.closed {
            Some(ResponseError::UnknownTopicOrPartition) => {
                Some(Err(ResponseError::GroupIdNotFound))
            }
            Some(_) => Some(Err(ResponseError::NotLeaderOrFollower)),
            None => inner.window.is_some().then_some(Ok(())),
        });
        let loaded = timeout(LOAD_WAIT, loaded).await;
        loaded.unwrap_or(Err(ResponseError::RequestTimedOut)).map_err(explain)?;
        let ticket = {
            let mut inner = share.inner.lock();
            let version = share.update(&mut inner, |window, _| match mode {
                REQUEUE_FORGET => Ok(window.forget_requeued(records)),
                REQUEUE_ONCE => window.requeue_once(records),
                _ => window.requeue(records),
            });
            let version = version.unwrap_or(Err(ResponseError::NotLeaderOrFollower));
            Ticket { version: version.map_err(explain)?, ..inner.stored }
        };
        share.durable(ticket).await.map_err(explain)
    }
}

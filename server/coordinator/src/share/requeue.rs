//! Has a share group receive finished or parked records again, without appending them and so without any other group noticing.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_wire::messages::{REQUEUE_FORGET, REQUEUE_ONCE, REQUEUE_PARKED, RequeueRecordsRequest};
use kafka_protocol::ResponseError;
use tokio::time::timeout;
use uuid::Uuid;

use super::partition::{Demand, Inner};
use super::window::{Unparked, Window};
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
        topic: Uuid,
        request: &RequeueRecordsRequest,
    ) -> Result<Unparked, (ResponseError, String)> {
        let name = (topic, request.partition, request.group_id.clone());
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
        // A request that changes nothing has no write that would reveal a reset or a later leader.
        share.verify().await.map_err(explain)?;
        let log_start = share.log.bounds().log_start.0;
        let damaged = self.broker.repairs().lost(share.log.id()).into_iter();
        let damaged = damaged.map(|fault| fault.offsets.start.0..fault.offsets.end.0);
        let lost: Vec<_> = share.gaps().iter().chain(damaged).collect();
        let (unparked, ticket) = {
            let mut inner = share.inner.lock();
            share.follow_log_start(&mut inner, log_start);
            let applied = share.update(&mut inner, |window, _| {
                apply(window, request, &lost).map(|unparked| (unparked, window.version()))
            });
            let applied = applied.unwrap_or(Err(ResponseError::NotLeaderOrFollower));
            let (unparked, version) = applied.map_err(explain)?;
            (unparked, Ticket { version, ..inner.stored })
        };
        share.durable(ticket).await.map_err(explain)?;
        Ok(unparked)
    }
}

fn apply(
    window: &mut Window,
    request: &RequeueRecordsRequest,
    lost: &[Range<i64>],
) -> Result<Unparked, ResponseError> {
    let records = &request.records;
    let applied = match (request.mode, request.validate_only) {
        (REQUEUE_PARKED, true) => return window.plan_unpark(request.limit.cast_unsigned(), lost),
        (REQUEUE_PARKED, false) => return window.unpark(request.below),
        (_, true) => return Ok(Unparked::default()),
        (REQUEUE_FORGET, _) => Ok(window.forget_requeued(records)),
        (REQUEUE_ONCE, _) => window.requeue_once(records),
        _ => window.requeue(records),
    };
    applied.map(|_| Unparked::default())
}

fn explain(code: ResponseError) -> (ResponseError, String) {
    let text = match code {
        ResponseError::GroupIdNotFound => "the group has no offsets in this partition",
        ResponseError::OffsetNotAvailable => "a dead letter is still being written; retry",
        ResponseError::ThrottlingQuotaExceeded => {
            "too many records of the partition are unfinished; retry when the group's workers have taken some"
        }
        _ => return (code, jangbu_base::protocol::codes::name(code.code())),
    };
    (code, text.to_owned())
}

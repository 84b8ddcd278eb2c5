//! ShareFetch (78), versions 1 and 2: acknowledges records, then acquires others from the partitions of a share session.
//!
//! Invariants:
//! - Records are acquired after the acknowledgements are durable, so other members can use the freed locks during the sync.
//! - Records that do not get into a response are returned without counting as a delivery.
//! - While its quota is overdrawn, a client can acknowledge but gets no records.
//!
//! Not here: sessions (`share_sessions.rs`), acknowledgements (`share_acknowledge.rs`), one partition (`source.rs`), limits and
//! waiting (`acquire.rs`).

mod acquire;
mod source;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep};

use super::fetch_quota::FetchQuota;
use super::share_acknowledge::{self, acknowledge};
use super::share_requests::{Rows, admit, invalid, refuse, respond};
use crate::call::{Call, Refused, Responding, Response};
use crate::share_sessions::{FINAL_EPOCH, INITIAL_EPOCH, Member, Plan};
use acquire::{Fetch, RECORD_LIMIT_MODE, confirm};
use jangbu_base::protocol::extra_versions::share::{self, Failure, Limits, Request};
use jangbu_base::resources::responses::Reserved;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use source::Source;

/// Clients retry at once when there is no capacity for their session, so that error waits for `max_wait_ms`, up to this long.
const LIMIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let arrived = Instant::now();
    let request = call.decode_by(|body| share::decode_fetch(body, call.version))?;
    let admitted = admit(&call, &request);
    let member = match admitted.and_then(|member| validate(&request).map(|()| member)) {
        Ok(member) => member,
        Err(failure) => return refuse(&call, failure),
    };
    if request.epoch == FINAL_EPOCH {
        return share_acknowledge::acknowledge_only(&broker, &call, &member, &request).await;
    }
    let wait = Duration::from_millis(u64::try_from(request.limits.max_wait_ms).unwrap_or(0));
    let plan = match plan(&broker, &call, &member, &request) {
        Ok(plan) => plan,
        Err(failure) => {
            if failure.code == ResponseError::ShareSessionLimitReached {
                sleep(wait.min(LIMIT_WAIT_MAX)).await;
            }
            return refuse(&call, failure);
        }
    };
    let rows = if has_acknowledgements(&request) {
        acknowledge(&broker, &call, &member, &request).await
    } else {
        Rows::new()
    };
    let Request { limits, is_renewal, .. } = request;
    drop(request);
    let response = if is_renewal {
        respond(&broker, &call, &member, rows).await?
    } else {
        let has_failed = rows.values().any(|row| row.acknowledge_error.is_some());
        let wait = if has_failed { Duration::ZERO } else { wait };
        let fetch = Fetch { broker: &broker, call: &call, member: &member, limits, arrived, wait };
        deliver(fetch, &plan, rows).await?
    };
    Ok(Responding::Now(Some(response)))
}

fn has_acknowledgements(request: &Request) -> bool {
    request.partitions.iter().any(|(_, batches)| !batches.is_empty())
}

fn validate(request: &Request) -> Result<(), Failure> {
    let Limits { max_wait_ms, min_bytes, max_bytes, max_records, acquire_mode, .. } =
        request.limits;
    if request.is_renewal && [max_wait_ms, min_bytes, max_bytes, max_records] != [0; 4] {
        return Err(invalid(
            "with IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0",
        ));
    }
    if !(0..=RECORD_LIMIT_MODE).contains(&acquire_mode) {
        return Err(invalid(format!("unknown share acquire mode {acquire_mode}")));
    }
    if request.epoch == INITIAL_EPOCH && has_acknowledgements(request) {
        return Err(invalid("the request that opens a share session cannot acknowledge records"));
    }
    Ok(())
}

fn plan(broker: &Broker, call: &Call, member: &Member, request: &Request) -> Result<Plan, Failure> {
    let sessions = call.share_sessions();
    if request.epoch != INITIAL_EPOCH {
        return sessions.update(member, request);
    }
    let lease = call.origin.share_lease.get_or_init(|| Arc::new(sessions.lease()));
    let sessions_max = broker.controller.image().share_settings(&member.group).sessions_max;
    sessions.open(member, request, lease, sessions_max)
}

/// Adds records and fetch errors to the `rows` of the acknowledgements.
async fn deliver(mut fetch: Fetch<'_>, plan: &Plan, mut rows: Rows) -> Result<Response, Refused> {
    let Fetch { broker, call, member, .. } = fetch;
    let quota = FetchQuota::of(broker, call);
    fetch.limits.max_bytes = quota.limit(fetch.limits.max_bytes);
    let opening =
        plan.partitions.iter().map(|planned| Source::open(broker, call, member, *planned));
    let mut sources = join_all(opening).await;
    if !quota.is_overdrawn() {
        fetch.acquire_or_wait(&mut sources).await;
        fetch.isolate(&mut sources).await;
        confirm(&mut sources, fetch.arrived).await;
    }
    let mut is_allowed = true;
    if let Some(access) = broker.access_if_changed(call.access()) {
        // The acknowledgements were allowed and are reported. The next request gets the group's error.
        is_allowed = access.allows(Operation::Read, Resource::Group(&member.group));
        sources.iter_mut().for_each(|source| source.authorize(broker, &access));
    }
    let charged = quota.charge(sources.iter().map(Source::bytes).sum());
    let is_open = call.share_sessions().conclude(
        member,
        plan,
        sources.iter().filter_map(Source::change),
        sources.iter().filter_map(Source::delivering),
    );
    let mut reserved = Reserved::default();
    for mut source in sources {
        if !is_allowed || !is_open || charged.is_err() {
            source.delivery = None;
        }
        source.report(broker, &mut rows, &mut reserved);
    }
    let (Ok(pause) | Err(pause)) = charged;
    Ok(respond(broker, call, member, rows).await?.holding(reserved).resting(pause))
}

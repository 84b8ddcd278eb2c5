//! Fetch (1), versions 4 to 18: whole batches from many partitions, waiting for more if there are few.
//!
//! Invariants:
//! - An error in any partition completes the fetch at once.
//! - While its quota is overdrawn, a client gets offsets and errors but no records.
//! - A wake-up that ends the wait inspects and reads only the partitions that have records. The others report their offsets from
//!   when the wait began.
//!
//! Not here: sessions (`fetch_sessions.rs`), one partition (`source.rs`), size limits (`read.rs`), the bytes (`encode.rs`),
//! prefetching (`ahead.rs`), aborted transactions (`committed.rs`).

mod ahead;
mod committed;
mod encode;
mod read;
mod source;
mod window;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::fetch_response::NodeEndpoint;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::fetch_quota::FetchQuota;
use super::leaders::Leaders;
use super::metadata::rack;
use crate::call::{Call, Refused, Responding};
use encode::{Body, Row};
use jangbu_base::security::acl::Operation;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::fetch_sessions::{Outcome, PartitionFetch, Topic};
use jangbu_broker::isolation::Isolation;
use jangbu_engine::clock::monotonic_ms;
pub(super) use read::response_bytes_max;
use read::{Read, read_all};
use source::{Notice, Source};

/// A fetch that has nothing to return because of a repair or a remote read waits this long even if its `max_wait_ms` is shorter.
const REPAIR_WAIT: Duration = Duration::from_millis(500);

/// Decodes, reads, waits if need be, and responds.
///
/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let mut request: FetchRequest = call.decode()?;
    let quota = FetchQuota::of(&broker, &call);
    request.max_bytes = quota.limit(request.max_bytes);
    let plan = match broker.sessions.begin(
        &call.caller().principal,
        &request,
        call.version,
        monotonic_ms(),
    ) {
        Ok(plan) => plan,
        Err(error) => return refuse(&call, error.code()),
    };
    let mut sources = find_sources(&broker, call.access(), plan.partitions(), &request);
    let pressed = broker.admission.wanted_of(call.bytes);
    let mut read = if quota.is_overdrawn() {
        sources.iter_mut().for_each(Source::inspect);
        Read::default().with_notices(&sources)
    } else {
        read_or_wait(&broker, &request, &mut sources, pressed).await
    };
    let changed = broker.access_if_changed(call.access());
    if (read.failed && read.waited) || changed.is_some() {
        // Meanwhile a partition was deleted or has moved, or an ACL may have been revoked.
        let access = changed.as_ref().unwrap_or(call.access());
        sources = find_sources(&broker, access, plan.partitions(), &request);
        drop(read);
        read = inspect_and_read(&broker, &request, &mut sources).await;
    }
    let charged = quota.charge(read.bytes);
    if charged.is_err() {
        read = Read::default().with_notices(&sources);
    }
    let (Ok(pause) | Err(pause)) = charged;
    ahead::read_ahead(&read, &sources, request.session_epoch >= 0);
    let outcomes =
        sources.iter().enumerate().map(|(at, source)| outcome(source, read.of(at).is_some()));
    let (session, news) = match broker.sessions.conclude(&plan, outcomes, monotonic_ms()) {
        Ok(concluded) => concluded,
        Err(error) => return refuse(&call, error.code()),
    };
    count(&broker, &read, &sources);
    let row = |position: usize| {
        let Source { fetch, status, .. } = &sources[position];
        Row { topic: &fetch.topic, partition: fetch.partition, position, status, leader: None }
    };
    let mut rows: Vec<_> = news.into_iter().map(row).collect();
    let endpoints = if read.failed { tell_leaders(&broker, &call, &mut rows) } else { Vec::new() };
    let lists_aborted = Isolation::of(request.isolation_level) == Isolation::ReadCommitted;
    let body = Body { version: call.version, session, lists_aborted, rows, endpoints };
    let chunks = body.encode(read.records).map_err(|reason| Refused::Unencodable {
        key: call.key,
        version: call.version,
        reason: reason.to_string(),
    })?;
    let response = call.respond_raw(chunks, call.version)?.with_errors_of(&body);
    Ok(Responding::Now(Some(response.holding(read.reserved).resting(pause))))
}

fn outcome<'a>(source: &Source<'a>, has_records: bool) -> Outcome<'a> {
    let status = &source.status;
    Outcome {
        topic: &source.fetch.topic,
        partition: source.fetch.partition,
        offsets: [status.high_watermark, status.last_stable, status.log_start],
        is_alarming: matches!(status.notice, Some(Notice::Error(_) | Notice::Diverging(_))),
        is_redirected: matches!(status.notice, Some(Notice::Preferred(_))),
        has_records,
    }
}

fn find_topic(broker: &Broker, topic: &Topic) -> Option<Arc<jangbu_controller::Topic>> {
    match topic {
        Topic::Name(name) => broker.topic(name),
        Topic::Id(id) => broker.topic_by_id(*id),
    }
}

/// Adds the records of a response to the counters of the node and of their topics.
fn count(broker: &Broker, read: &Read, sources: &[Source<'_>]) {
    let topic = |position: usize| &sources[position].fetch.topic;
    let mut total = 0;
    for run in read.records.chunk_by(|one, next| topic(one.0) == topic(next.0)) {
        let bytes: usize = run.iter().map(|(_, records)| records.bytes).sum();
        total += bytes;
        if let Some(topic) = find_topic(broker, topic(run[0].0)) {
            topic.traffic.fetched_bytes.add(bytes as u64);
        }
    }
    if let Some(tap) = broker.load.tap() {
        for (position, records) in read.records.iter().filter(|(_, records)| records.bytes > 0) {
            sources[*position].id().inspect(|id| tap.fetched(*id, records.bytes));
        }
    }
    broker
        .metrics
        .fetched(read.records.iter().map(|(_, records)| records.batches.len()).sum(), total);
}

/// Authorizes every partition, including those that only the session remembers.
fn find_sources<'a>(
    broker: &Broker,
    access: &Access,
    wanted: &'a [PartitionFetch],
    request: &FetchRequest,
) -> Vec<Source<'a>> {
    let (rack, isolation) = (request.rack_id.as_str(), Isolation::of(request.isolation_level));
    let mut sources = Vec::with_capacity(wanted.len());
    for run in wanted.chunk_by(|one, next| one.topic == next.topic) {
        let topic = match &run[0].topic {
            Topic::Name(name) => broker.authorized_topic(access, Operation::Read, name),
            Topic::Id(id) => broker.authorized_topic_by_id(access, Operation::Read, *id),
        };
        let topic = topic.as_deref().map_err(|code| *code);
        sources.extend(run.iter().map(|fetch| Source::find(broker, topic, fetch, rack, isolation)));
    }
    sources
}

/// Names the leaders of partitions that are led elsewhere, and where those are.
fn tell_leaders(broker: &Broker, call: &Call, rows: &mut [Row<'_>]) -> Vec<NodeEndpoint> {
    let mut leaders = Leaders::default();
    for run in rows.chunk_by_mut(|one, next| one.topic == next.topic) {
        let topic = find_topic(broker, run[0].topic);
        for row in run {
            row.leader =
                leaders.find(broker, topic.as_deref(), row.partition, row.error_code(call.version));
        }
    }
    let endpoint = |broker: jangbu_controller::Broker| {
        NodeEndpoint::default()
            .with_node_id(broker.id.into())
            .with_rack(rack(&broker))
            .with_port(i32::from(broker.port))
            .with_host(StrBytes::from_string(broker.host))
    };
    leaders.brokers(broker, &call.origin.listener).into_iter().map(endpoint).collect()
}

fn refuse(call: &Call, code: i16) -> Result<Responding, Refused> {
    let response = call.respond(&FetchResponse::default().with_error_code(code))?;
    Ok(Responding::Now(Some(response)))
}

async fn inspect_and_read(
    broker: &Broker,
    request: &FetchRequest,
    sources: &mut [Source<'_>],
) -> Read {
    sources.iter_mut().for_each(Source::inspect);
    read_all(broker, request, sources).await
}

/// Reads as much as is asked for, or what there is when the time is over or `pressed` ends.
async fn read_or_wait(
    broker: &Broker,
    request: &FetchRequest,
    sources: &mut [Source<'_>],
    pressed: impl Future<Output = ()>,
) -> Read {
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let begun = Instant::now();
    let is_blocked = |read: &Read| read.is_repairing && read.bytes == 0;
    // Whole batches fill half of what there is space for at least, unless one is larger than that.
    let enough = usize::try_from(request.min_bytes).unwrap_or(0);
    let done = |read: &Read| {
        let has_enough = read.worth >= enough.min(read.bytes_max.div_ceil(2));
        read.failed || (has_enough && !is_blocked(read))
    };
    if enough == 0
        || wait.is_zero()
        || sources.is_empty()
        || sources.iter().any(Source::has_records)
    {
        let read = inspect_and_read(broker, request, sources).await;
        if done(&read) || sources.is_empty() || (wait.is_zero() && !is_blocked(&read)) {
            return read;
        }
    }
    let notify = Arc::new(Notify::new());
    let mut waiting = Vec::with_capacity(sources.len());
    waiting.extend(
        sources.iter().filter_map(Source::partition).map(|partition| partition.watch(&notify)),
    );
    let mut pressed = pin!(pressed);
    loop {
        // Registered before looking, so that nothing can slip in between.
        let read = inspect_and_read(broker, request, sources).await;
        if done(&read) {
            return Read { waited: true, ..read };
        }
        let deadline = begun + if is_blocked(&read) { wait.max(REPAIR_WAIT) } else { wait };
        let (is_repairing, was_empty) = (read.is_repairing, read.bytes == 0);
        drop(read);
        let timed_out = tokio::select! {
            () = notify.notified() => false,
            () = broker.repairs().progress(), if is_repairing => false,
            () = tokio::time::sleep_until(deadline) => true,
            () = broker.draining.cancelled() => true,
            () = &mut pressed => true,
        };
        if timed_out {
            return inspect_and_read(broker, request, sources).await;
        }
        if was_empty && !is_repairing {
            sources.iter_mut().filter(|source| source.has_records()).for_each(Source::inspect);
            let read = read_all(broker, request, sources).await;
            if done(&read) {
                return Read { waited: true, ..read };
            }
        }
    }
}

//! Fetches the compacted batches that a log has lost, and serves them to other replicas.
//!
//! Not here: which of a donor's records are kept (the engine's `maintenance/compacted.rs`).

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{CompactedRange, Offset, PartitionId, PartitionLog, Result};

use super::{Context, blocking, log_of};
use crate::Broker;
use jangbu_base::protocol::proto::peer::{CompactedRead, OffsetRange, ReadCompacted};
use jangbu_base::resources::disk::Priority;
use jangbu_replication::peer::{Lane, Request, Response};
use jangbu_replication::repair::FaultState;

const TIMEOUT: Duration = Duration::from_secs(20);
/// The size of a response, without its last batch.
const BYTES_MAX: usize = 1 << 20;

fn encode(offsets: Range<Offset>) -> OffsetRange {
    OffsetRange { start: offsets.start.0, end: offsets.end.0 }
}

fn decode(offsets: OffsetRange) -> Range<Offset> {
    Offset(offsets.start)..Offset(offsets.end)
}

/// Repairs what it can, and records the state of the rest.
pub(super) async fn run(cx: &Context, log: &PartitionLog, donors: &[i32]) -> Result<()> {
    let local = log.clone();
    blocking(move || local.narrow_compacted_faults()).await?;
    let faults = log.faults().compacted;
    let (mut offers, mut waiting) = (Vec::new(), Vec::new());
    if let Some(end) = faults.last().map(|last| last.end) {
        for &node in donors {
            let offer = ask(cx, node, log.id(), end..end).await;
            waiting.extend(offer.as_ref().is_none_or(|offer| offer.is_behind).then_some(node));
            offers.extend(offer.map(|offer| (node, offer)));
        }
    }
    // A donor without gaps first: a log that has no key index is best replaced from one replica.
    let compacted = log.settled().map_or(0, |compacted| compacted.next_offset.0);
    let start = log.state().log_start_offset.0;
    let is_whole = |part: &OffsetRange| part.start <= start && compacted <= part.end;
    offers.sort_by_key(|(_, offer)| !offer.available.iter().any(is_whole));
    let mut is_offered = false;
    for (node, offer) in offers {
        let fetched = fetch(cx, log, node, offer.available.into_iter().map(decode).collect()).await;
        is_offered |= fetched.unwrap_or_else(|error| {
            jangbu_log::warn!(%error, log = %log.id(), node, "cannot use a replica's compacted batches; will retry");
            true
        });
    }
    let left = log.faults().compacted;
    if left.is_empty() {
        jangbu_log::info!(log = %log.id(), "repaired all corrupt compacted batches");
    }
    let is_elsewhere = is_offered && left == faults;
    let state = if is_offered || left != faults || left.is_empty() {
        FaultState::Repairing
    } else if waiting.is_empty() {
        FaultState::Lost
    } else {
        FaultState::Waiting(waiting)
    };
    cx.network.repairs.set_compacted(log.id(), state, is_elsewhere);
    cx.network.repairs.notify();
    Ok(())
}

async fn ask(
    cx: &Context,
    node: i32,
    id: PartitionId,
    offsets: Range<Offset>,
) -> Option<CompactedRead> {
    let request =
        Request::ReadCompacted(ReadCompacted { group: id.0, offsets: Some(encode(offsets)) });
    match cx.peers.route(node, Lane::Control, request, Vec::new(), TIMEOUT).await {
        Ok(Response::CompactedRead(read)) => Some(read),
        _ => None,
    }
}

/// One pass with a donor, which ends early without a response or disk space. False if the donor has nothing that is needed.
async fn fetch(
    cx: &Context,
    log: &PartitionLog,
    node: i32,
    available: Vec<Range<Offset>>,
) -> Result<bool> {
    let local = log.clone();
    let Some(mut repair) = blocking(move || local.repair_compacted(&available)).await? else {
        return Ok(false);
    };
    while let Some(wanted) = repair.wanted() {
        let Some(read) = ask(cx, node, log.id(), wanted).await else { break };
        let bytes = payload_bytes(&read);
        cx.network.repairs.received_bytes.add(bytes);
        // Once in the WAL and once in an SST file.
        let Ok(_grant) = cx.disk.admit(Priority::Cleaner, 2 * bytes) else { break };
        let range = CompactedRange {
            offsets: decode(read.offsets.unwrap_or_default()),
            batches: read.batches,
            cleaned_until: Offset(read.cleaned_until),
        };
        let replica = cx.host.running_broker().and_then(|broker| broker.replicas.get(log.id()));
        let committed = replica.map_or(Offset(0), |replica| replica.last_stable());
        repair = blocking(move || repair.accept(&range, committed).map(|()| repair)).await?;
    }
    Ok(true)
}

fn payload_bytes(read: &CompactedRead) -> u64 {
    read.batches.iter().map(|batch| batch.len() as u64).sum()
}

/// Responds to `ReadCompacted`. A replica that does not run offers only what it has compacted.
///
/// # Errors
/// If the batches cannot be read.
#[boxed]
pub async fn serve(
    broker: Arc<Broker>,
    request: ReadCompacted,
) -> std::result::Result<CompactedRead, String> {
    let (id, offsets) = (PartitionId(request.group), decode(request.offsets.unwrap_or_default()));
    let stable = broker.replicas.get(id).map_or(Offset(0), |replica| replica.last_stable());
    let engine = broker.engine.clone();
    let reading = blocking(move || {
        let Some(log) = log_of(&engine, id)? else { return Ok(CompactedRead::default()) };
        let is_behind = stable.max(log.aborted_floor()) < offsets.end.min(log.state().end_offset);
        let range = log.donate_compacted(offsets, stable, BYTES_MAX)?;
        Ok(CompactedRead {
            offsets: Some(encode(range.offsets)),
            batches: range.batches,
            cleaned_until: range.cleaned_until.0,
            available: log.donatable(stable).into_iter().map(encode).collect(),
            is_behind,
        })
    });
    let read = reading.await.map_err(|error| error.to_string())?;
    broker.repairs().sent_bytes.add(payload_bytes(&read));
    Ok(read)
}

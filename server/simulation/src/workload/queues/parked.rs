//! The records that a share group has parked, and their redrive.

use std::collections::BTreeSet;

use jangbu_wire::messages::{REQUEUE_PARKED, RequeueRecordsRequest, RequeueRecordsResponse};

use super::{GROUP, TOPIC, Team, offsets};
use crate::client::{Client, Partition};
use crate::oracle::{Checked, ensure};

fn request(partition: &Partition) -> RequeueRecordsRequest {
    RequeueRecordsRequest {
        group_id: GROUP.to_owned(),
        topic: TOPIC.to_owned(),
        partition: partition.index,
        mode: REQUEUE_PARKED,
        ..RequeueRecordsRequest::default()
    }
}

async fn send(
    client: &mut Client,
    partition: &Partition,
    request: &RequeueRecordsRequest,
) -> RequeueRecordsResponse {
    loop {
        if let Ok(response) = client.requeue(partition, request).await {
            return response;
        }
    }
}

/// The parked offsets. A dry run with a limit names the last that it would return.
pub(super) async fn read(client: &mut Client, partition: &Partition) -> BTreeSet<i64> {
    let mut parked = BTreeSet::new();
    let mut dry_run = RequeueRecordsRequest { validate_only: true, ..request(partition) };
    loop {
        dry_run.limit += 1;
        let plan = send(client, partition, &dry_run).await;
        if plan.records < dry_run.limit {
            return parked;
        }
        parked.insert(plan.below - 1);
    }
}

/// Checks that a redrive makes `parked` unfinished. The workers have stopped, but may still have a fetch waiting.
pub(super) async fn redrive(client: &mut Client, team: &Team, parked: &BTreeSet<i64>) -> Checked {
    let (Some(&first), Some(&last)) = (parked.first(), parked.last()) else { return Ok(()) };
    let partition = &team.partition;
    parked.iter().for_each(|offset| team.queue.borrow_mut().redriven(*offset));
    send(client, partition, &RequeueRecordsRequest { below: last + 1, ..request(partition) }).await;
    let start = offsets::read(client, GROUP, TOPIC, &[partition.index]).await[0];
    let left = read(client, partition).await;
    ensure!(
        start <= first && left.is_disjoint(parked),
        "safety/outcome",
        "after a redrive of {parked:?}, {partition} has start offset {start} and has parked {left:?}"
    );
    Ok(())
}

//! Compares replicas: the leader asks the others for the checksum of a committed range of entries.
//!
//! A replica that has purged the range, or has not applied it yet, abstains. Compacted batches are not compared, because
//! each replica compacts on its own schedule.
//!
//! Invariant: a replica is marked only if a majority of all voters agree on another checksum, and only by its own node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_boxed::boxed;
use jangbu_engine::{Index, PartitionId};

use super::pace;
use super::pass::timed;
use super::replica::Replica;
use crate::Broker;
use crate::state::scrub::Subject;
use jangbu_base::protocol::proto::peer::{Checksum, Checksummed, Sum};
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::peer::{Lane, Request, Response};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest pause that another node can ask for.
const PAUSE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Equal,
    /// A majority has this checksum, and those replicas have another.
    Minority(Sum, Vec<ReplicaId>),
    Undecided,
}

/// How to go on after a comparison.
pub(super) struct Compared {
    pub(super) next: Index,
    /// What the other nodes' rates require.
    pub(super) pause: Duration,
}

/// Whether the leader's pass verifies this replica's entries, so that the local pass need not.
pub(super) fn is_left_to_leader(broker: &Broker, replica: &Replica) -> bool {
    let Some(leader) = replica.leader(broker) else { return false };
    leader != broker.id() && broker.peers.is_direct(leader)
}

/// Compares the entries from `start` on, whose local checksum is `own`, if this replica leads.
pub(super) async fn compare(
    broker: &Broker,
    replica: &Replica,
    start: Index,
    own: Sum,
) -> Compared {
    let (group, members) = (replica.log.id(), replica.members(broker));
    let mut compared = Compared { next: Index(own.end), pause: Duration::ZERO };
    let is_damaged = broker.engine.damaged_beyond_faults().contains(&group);
    if replica.leader(broker) != Some(broker.id()) || members.joint || is_damaged {
        return compared;
    }
    let request =
        Checksum { group: group.0, replica: 0, start: start.0, end: own.end, majority: None };
    let others = members.voters.iter().chain(&members.learners).copied();
    let others: Vec<_> = others.filter(|other| *other != replica.id).collect();
    let responses = join_all(others.iter().map(|other| ask(broker, *other, request))).await;
    let mut sums = vec![(replica.id, own)];
    for (other, response) in others.into_iter().zip(responses) {
        let Some(Checksummed { sum, first, pause_ms }) = response else { continue };
        sums.extend(sum.map(|sum| (other, sum)));
        compared.pause = compared.pause.max(Duration::from_millis(pause_ms).min(PAUSE_MAX));
        if first > start.0 {
            // That replica can take part from there on.
            compared.next = compared.next.min(Index(first));
        }
    }
    let (name, range) = (replica.name(broker), format!("entries {start} to {}", own.end - 1));
    match verdict(&sums, &members.voters) {
        Verdict::Equal => {}
        Verdict::Minority(majority, minority) => {
            broker.scrub.count(|totals| totals.mismatches += 1);
            for odd in minority {
                jangbu_log::error!(
                    broker = odd.broker(),
                    "scrub: a replica of {name} differs from the majority in {range}"
                );
                if odd == replica.id {
                    mark(broker, replica, start);
                } else {
                    ask(broker, odd, Checksum { majority: Some(majority), ..request }).await;
                }
            }
        }
        Verdict::Undecided => {
            let brokers: Vec<_> = sums.iter().map(|(id, _)| id.broker()).collect();
            let text = format!(
                "the replicas of {name} on brokers {brokers:?} differ in {range} and no majority \
                 agrees; compare them with `jangbu inspect` and reassign the partition off the wrong one"
            );
            if broker.scrub.found(
                Subject::Comparison(group, replica.id.epoch()),
                text.clone(),
                true,
            ) {
                jangbu_log::error!("scrub: {text}");
            }
        }
    }
    compared
}

async fn ask(broker: &Broker, to: ReplicaId, request: Checksum) -> Option<Checksummed> {
    let request = Request::Checksum(Checksum { replica: to.0, ..request });
    match broker.peers.call(to.broker(), Lane::Control, request, Vec::new(), TIMEOUT).await {
        Ok(Response::Checksummed(response)) => Some(response),
        _ => None,
    }
}

fn verdict(sums: &[(ReplicaId, Sum)], voters: &[ReplicaId]) -> Verdict {
    if sums.windows(2).all(|pair| pair[0].1 == pair[1].1) {
        return Verdict::Equal;
    }
    let votes = |sum: &Sum| sums.iter().filter(|(id, of)| of == sum && voters.contains(id)).count();
    match sums.iter().map(|(_, sum)| *sum).find(|sum| 2 * votes(sum) > voters.len()) {
        Some(majority) => {
            let minority = sums.iter().filter(|(_, sum)| *sum != majority).map(|(id, _)| *id);
            Verdict::Minority(majority, minority.collect())
        }
        None => Verdict::Undecided,
    }
}

fn mark(broker: &Broker, replica: &Replica, start: Index) {
    let what = "entries (they differ from the majority of the replicas)".to_owned();
    replica.failed(broker, &replica.log.mark_damaged(start, what));
}

/// Verifies the range that a leader asks for and returns its checksum.
///
/// # Errors
/// Why this replica abstains.
#[boxed]
pub async fn serve(broker: Arc<Broker>, request: Checksum) -> Result<Checksummed, String> {
    pace::settings(&broker).ok_or("the scrub is disabled on this broker")?;
    let (group, start, end) =
        (PartitionId(request.group), Index(request.start), Index(request.end));
    let shared = Arc::clone(&broker);
    let read = timed(move || {
        let replica = Replica::find(&shared, group)?;
        let is_ready = replica.id.0 == request.replica && replica.committed_end >= end;
        is_ready.then(|| (replica.checksum(start, end), replica))
    });
    let Some((Some((checksum, replica)), took)) = read.await else {
        return Err("the replica does not run here or has not applied the range".to_owned());
    };
    let checksum = checksum.inspect_err(|error| replica.failed(&broker, error));
    let checksum = checksum.map_err(|error| error.to_string())?;
    let pause = pace::charge(&broker, checksum.map_or(0, |checksum| checksum.bytes), took);
    if broker.engine.damaged_beyond_faults().contains(&group) {
        return Err("the replica is corrupt".to_owned());
    }
    let sum = checksum.map(|checksum| Sum { end: checksum.end.0, crc: checksum.crc });
    if sum.zip(request.majority).is_some_and(|(own, majority)| own != majority) {
        mark(&broker, &replica, start);
    }
    let first = replica.log.state().purged.map_or(0, |purged| purged.index.0 + 1);
    Ok(Checksummed { sum, first, pause_ms: u64::try_from(pause.as_millis()).unwrap_or(u64::MAX) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict on these checksums of replicas 0, 1, ..., of which the first `voters` vote.
    fn of(crcs: &[u32], voters: u64) -> Verdict {
        let sums = (0..).zip(crcs).map(|(id, crc)| (ReplicaId(id), Sum { end: 9, crc: *crc }));
        verdict(&sums.collect::<Vec<_>>(), &(0..voters).map(ReplicaId).collect::<Vec<_>>())
    }

    #[test]
    fn only_a_majority_of_all_voters_condemns_a_replica() {
        let odd = |id| Verdict::Minority(Sum { end: 9, crc: 1 }, vec![ReplicaId(id)]);
        assert_eq!(of(&[1], 3), Verdict::Equal);
        assert_eq!(of(&[1, 1, 1], 3), Verdict::Equal);
        assert_eq!(of(&[2, 1, 1], 3), odd(0));
        assert_eq!(of(&[1, 1, 1, 2], 3), odd(3));
        assert_eq!(of(&[1, 2], 2), Verdict::Undecided);
        assert_eq!(of(&[1, 2, 3], 3), Verdict::Undecided);
        assert_eq!(of(&[1, 1, 2], 5), Verdict::Undecided, "two voters abstain");
        assert_eq!(of(&[1, 2, 1], 2), Verdict::Undecided, "a learner does not vote");
    }
}

//! Applies the commands that begin and finish the renewal of replicas (`renewal.rs`).

use jangbu_engine::PartitionId;

use super::brokers;
use crate::image::{Broker, Data};
use jangbu_base::protocol::proto::metadata::{self as proto, outcome::Error};
use jangbu_replication::consensus::ReplicaId;

/// Registers a broker's new data directory, and renews all of its replicas in the same step.
pub(super) fn renew_broker(data: &mut Data, command: proto::RenewBroker) -> Result<(), Error> {
    let new = command
        .broker
        .and_then(Broker::from_proto)
        .filter(|new| new.id >= 0)
        .ok_or(Error::UnknownBroker)?;
    if data.generation(new.id).checked_add(1) != Some(command.generation) {
        return Err(Error::Stale);
    }
    if data.vacant.remove(&new.id) {
        data.removed.remove(&new.id);
    }
    match data.brokers.get_mut(&new.id) {
        Some(known) => (known.directory, known.peer) = (new.directory, new.peer),
        None => {
            brokers::register(data, new.to_proto())?;
        }
    }
    data.generations.insert(new.id, command.generation);
    let groups: Vec<_> = data.hosted(new.id).map(|placed| placed.group).collect();
    for group in groups {
        renew(data, group, new.id);
    }
    Ok(())
}

pub(super) fn renew_replica(data: &mut Data, command: &proto::RenewReplica) -> Result<(), Error> {
    let (group, replica) = (PartitionId(command.group), ReplicaId(command.replica));
    if !data.is_dispensable(group, replica) {
        return Err(Error::Stale);
    }
    renew(data, group, replica.broker());
    Ok(())
}

fn renew(data: &mut Data, group: PartitionId, broker: i32) {
    data.change_placement(group, |placed| placed.renew(broker));
    data.forget_departed(group);
}

/// Ends the renewal of the given voters, unless they were renewed again meanwhile.
pub(super) fn finish(data: &mut Data, command: &proto::FinishRenewal) -> Result<(), Error> {
    let group = PartitionId(command.group);
    data.placement(group).ok_or(Error::UnknownTopic)?;
    data.change_placement(group, |placed| {
        for voter in command.voters.iter().copied().map(ReplicaId) {
            if placed.replica_of(voter.broker()) == Some(voter) {
                placed.renewing.retain(|broker| *broker != voter.broker());
            }
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::healing::tests::cluster;
    use crate::machine::moves;

    const GROUP: PartitionId = PartitionId(1);

    #[test]
    fn a_stopped_replica_keeps_its_vote_if_the_group_needs_it() {
        let mut data = cluster(3, &[], &[vec![1, 2, 3]]);
        let command =
            |broker| proto::RenewReplica { group: 1, replica: ReplicaId::new(broker, 0).0 };
        assert_eq!(renew_replica(&mut data, &command(1)), Ok(()));
        assert_eq!(renew_replica(&mut data, &command(2)), Err(Error::Stale));
        renew(&mut data, GROUP, 2);
        assert!(data.placement(GROUP).unwrap().lacks_majority());
    }

    #[test]
    fn a_report_about_a_predecessor_finishes_neither_a_renewal_nor_a_reassignment() {
        let mut data = cluster(2, &[], &[vec![1]]);
        data.change_placement(GROUP, |placed| placed.move_to(vec![2]));
        renew(&mut data, GROUP, 2);
        let moved = proto::FinishReassignment { group: 1, reassignment: 1 };
        for (epoch, expected) in [(1, Err(Error::Stale)), (2, Ok(()))] {
            let voters = vec![ReplicaId::new(2, epoch).0];
            finish(&mut data, &proto::FinishRenewal { group: 1, voters }).unwrap();
            assert_eq!(moves::finish(&mut data, &moved), expected);
        }
    }
}

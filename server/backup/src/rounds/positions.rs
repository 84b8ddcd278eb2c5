//! What a node reports about its replicas for a cut. It wakes no quiesced group.

use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::backup::{Class, Position, Positions, Terms, Voters};
use jangbu_broker::Broker;
use jangbu_broker::topics::{OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use jangbu_replication::mutation::{self, Mutation};
use jangbu_replication::partition::Partition;

pub(super) fn class_of(topic: &str) -> Class {
    match topic {
        TRANSACTIONS_TOPIC => Class::Transactions,
        OFFSETS_TOPIC => Class::Groups,
        SCHEMAS_TOPIC => Class::Schemas,
        _ => Class::Data,
    }
}

pub(crate) async fn read(broker: &Broker, class: Class) -> Positions {
    if mutation::is_on(Mutation::CutPerPartition) {
        // Uncoordinated leaders cut at different moments.
        let delay_ms = jangbu_remote::names::new_id(0).nonce % 400;
        tokio::time::sleep(std::time::Duration::from_millis(delay_ms)).await;
    }
    let mut positions = Positions::default();
    let topics: Vec<_> = {
        let image = broker.controller.image();
        // A restored topic has records as soon as it appears.
        for restore in image.restores.pending.values() {
            let count = restore.topic.as_ref().map_or(0, |topic| topic.partitions.len());
            positions.nonempty.extend((restore.first_group..).take(count));
        }
        image.topics().filter(|topic| class_of(&topic.name) == class).cloned().collect()
    };
    let mut unstarted = Vec::new();
    for id in topics.iter().flat_map(|topic| &topic.partitions).map(|placed| placed.group) {
        match broker.replicas.get(id) {
            Some(replica) => {
                positions.led.extend(position(&replica));
                positions.nonempty.extend((replica.end().0 > 0).then_some(id.0));
            }
            None if broker.replicas.is_fenced(id) => positions.nonempty.push(id.0),
            None => unstarted.extend(broker.engine.replica(id).map(|replica| (id, replica))),
        }
    }
    for (id, replica) in unstarted {
        let engine = broker.engine.clone();
        let log = spawn_blocking(move || engine.existing_log(id, replica)).await;
        if !matches!(log, Ok(Ok(Some(log))) if log.state().end_offset.0 == 0) {
            positions.nonempty.push(id.0);
        }
    }
    positions
}

/// A replica leads only once it has applied an entry of its term, so its high watermark covers all earlier terms.
fn position(replica: &Partition) -> Option<Position> {
    let leadership = replica.leadership();
    if !leadership.local {
        return None;
    }
    let stable = replica.last_stable().0;
    let end = replica.bounds().high_watermark.0;
    let sets = replica.voter_sets().into_iter();
    let configs =
        sets.map(|set| Voters { replicas: set.iter().map(|id| id.0).collect() }).collect();
    Some(Position { group: replica.id().0, term: leadership.term.0, end, stable, configs })
}

pub(crate) fn terms(broker: &Broker) -> Terms {
    let mut terms = Terms::default();
    for replica in broker.replicas.all() {
        terms.groups.push(replica.id().0);
        terms.replicas.push(replica.replica().0);
        terms.terms.push(replica.leadership().term.0);
    }
    terms
}

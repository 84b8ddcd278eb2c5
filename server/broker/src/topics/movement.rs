//! Reassignments in the terms that clients see (KIP-455): starting and cancelling one on either port, and who takes part.

use kafka_protocol::ResponseError;

use crate::Broker;
use crate::access::Access;
use crate::topics::{self, Refusal};
use jangbu_boxed::boxed;
use jangbu_controller::{Error, TopicPartition};

/// Changes that meet another one are looked at again so many times.
const TRIES: usize = 3;

/// The brokers that take part in a partition's reassignment.
#[derive(Debug)]
pub struct Movement {
    /// As in Kafka: the target replicas, followed by those being removed.
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl Movement {
    pub fn of(placed: &TopicPartition) -> Self {
        let adding = placed.target.iter().filter(|id| !placed.brokers.contains(id)).copied();
        let given_up = placed.leaving.iter().map(|(broker, _)| *broker);
        let mut removing: Vec<i32> = Vec::new();
        for id in placed.brokers.iter().copied().chain(given_up) {
            if !placed.target.contains(&id) && !removing.contains(&id) {
                removing.push(id);
            }
        }
        let replicas = placed.target.iter().chain(&removing).copied().collect();
        Self { replicas, adding: adding.collect(), removing }
    }
}

/// A request to move a partition, or to cancel its move.
#[derive(Debug, Clone, Copy)]
pub struct Move<'a> {
    pub topic: &'a str,
    pub index: i32,
    /// `None` cancels.
    pub replicas: Option<&'a [i32]>,
    pub may_change_factor: bool,
    /// The partition as the caller has checked it. The request is refused if it has since been replaced or redirected.
    pub seen: Option<&'a TopicPartition>,
}

/// Starts to move a partition to `replicas`, or cancels its move, and audits that. The caller authorizes.
///
/// # Errors
/// Those of AlterPartitionReassignments.
#[boxed]
pub async fn reassign(broker: &Broker, access: &Access, asked: Move<'_>) -> Result<(), Refusal> {
    alter(broker, asked).await?;
    let Move { topic: name, index, replicas, .. } = asked;
    let detail = replicas.map_or("cancelled".to_owned(), |ids| format!("replicas={ids:?}"));
    access.changed("reassign_partition", name, &format!("partition={index}, {detail}"));
    Ok(())
}

async fn alter(broker: &Broker, asked: Move<'_>) -> Result<(), Refusal> {
    let Move { topic: name, index, replicas, may_change_factor, seen } = asked;
    let mut tries = 0;
    loop {
        let placed = find(broker, name, index)?;
        if seen.is_some_and(|it| it.group != placed.group || it.heading() != placed.heading()) {
            return Err(refused(&Error::Stale));
        }
        if replicas.is_none() && placed.is_returning() {
            return Ok(());
        }
        let target = target(broker, &placed, replicas, may_change_factor)?;
        if placed.stays_on(&target) && placed.restore_to == 0 {
            return Ok(());
        }
        tries += 1;
        let (controller, group, seen) = (&broker.controller, placed.group, placed.brokers);
        let started = match may_change_factor || replicas.is_none() {
            true => controller.reassign(group, seen, target).await,
            false => controller.reassign_keeping_factor(group, seen, target).await,
        };
        match started {
            Ok(()) => return Ok(()),
            // It moved meanwhile.
            Err(Error::Stale) if tries < TRIES => topics::catch_up(broker).await,
            Err(error) => return Err(refused(&error)),
        }
    }
}

fn refused(error: &Error) -> Refusal {
    let code = match error {
        Error::Stale => ResponseError::ReassignmentInProgress,
        Error::UnknownBroker => ResponseError::InvalidReplicaAssignment,
        error => crate::error_codes::controller_code(error),
    };
    Refusal::new(code, error.to_string())
}

fn find(broker: &Broker, name: &str, index: i32) -> Result<TopicPartition, Refusal> {
    let missing = |text: String| Refusal::new(ResponseError::UnknownTopicOrPartition, text);
    let topic = broker.topic(name);
    let topic = topic.ok_or_else(|| missing(format!("Unable to find a topic named {name}.")))?;
    let placed = topic.partition(index);
    placed.cloned().ok_or_else(|| missing(format!("Unable to find partition {name}:{index}.")))
}

/// Where the partition is to move; nowhere in particular when the move is to be turned back.
fn target(
    broker: &Broker,
    placed: &TopicPartition,
    replicas: Option<&[i32]>,
    may_change_factor: bool,
) -> Result<Vec<i32>, Refusal> {
    let Some(replicas) = replicas else {
        if placed.is_moving() {
            return Ok(Vec::new());
        }
        let text = "No partition reassignment is in progress.";
        return Err(Refusal::new(ResponseError::NoReassignmentInProgress, text));
    };
    let target = replicas.to_vec();
    if placed.stays_on(&target) {
        return Ok(target);
    }
    let holders = [placed.brokers.as_slice(), placed.heading()].concat();
    topics::check_assignments(broker, std::slice::from_ref(&target), None, &holders)?;
    let headed = placed.heading();
    if !may_change_factor && target.len() != headed.len() {
        let (from, to) = (headed.len(), target.len());
        let text = format!("The replication factor is changed from {from} to {to}");
        return Err(Refusal::new(ResponseError::InvalidReplicationFactor, text));
    }
    Ok(target)
}

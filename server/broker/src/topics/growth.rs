//! Adds partitions to a topic (KIP-195), for both ports.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::Broker;
use crate::access::Access;
use crate::topics::quota::MutationQuota;
use crate::topics::{self, OFFSETS_TOPIC, Refusal, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use jangbu_base::config::PARTITIONS_MAX;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_controller::Topic;

/// A new partition count for a topic.
#[derive(Debug)]
pub struct Growth<'a> {
    pub name: &'a str,
    /// Includes the existing partitions.
    pub count: i32,
    /// The brokers of each new partition; `None` for automatic placement.
    pub assignments: Option<Vec<Vec<i32>>>,
    /// The topic as the caller has checked it. The controller refuses the change if its id or partition count is outdated.
    pub seen: Option<Arc<Topic>>,
}

/// Authorizes, adds and audits the partitions, and waits for their leaders. Needs Alter on the topic.
///
/// # Errors
/// Kafka's code and message for the first check that fails.
#[boxed]
pub async fn add_partitions(
    broker: &Broker,
    access: &Access,
    asked: &Growth<'_>,
    validate_only: bool,
    quota: &mut MutationQuota<'_>,
) -> Result<(), Refusal> {
    access.check(Operation::Alter, Resource::Topic(asked.name)).map_err(Refusal::denied)?;
    let missing = || {
        let code = ResponseError::UnknownTopicOrPartition;
        Refusal::new(code, format!("topic {} does not exist", asked.name))
    };
    let topic = asked.seen.clone().or_else(|| broker.topic(asked.name)).ok_or_else(missing)?;
    topics::mirror::check_writable(&topic)?;
    let existing = topic.partitions.len();
    let partitions = new_partitions(broker, &topic, asked)?;
    if validate_only {
        return Ok(());
    }
    topics::check_space(broker, &topic.name, &partitions)?;
    quota.charge(partitions.len())?;
    let existing = u32::try_from(existing).unwrap_or(u32::MAX);
    let replication_factor = partitions.first().map_or(0, Vec::len);
    broker.controller.create_partitions(topic.id, existing, partitions).await?;
    access.changed("create_partitions", &topic.name, &format!("partitions={}", asked.count));
    topics::factor::log_warning(&topic.name, replication_factor);
    topics::wait_until_ready(broker, topic.id).await;
    Ok(())
}

fn new_partitions(
    broker: &Broker,
    topic: &Topic,
    asked: &Growth<'_>,
) -> Result<Vec<Vec<i32>>, Refusal> {
    let existing = topic.partitions.len();
    let count = usize::try_from(asked.count).unwrap_or(0);
    let invalid = |text: String| Refusal::new(ResponseError::InvalidPartitions, text);
    if topic.name == OFFSETS_TOPIC {
        // Groups are found by the hash of their name: most would be looked for where they are not.
        let text = "The number of partitions for the offsets topic cannot be changed.";
        return Err(invalid(text.to_owned()));
    }
    if topic.name == TRANSACTIONS_TOPIC {
        let text = "The number of partitions for the transaction state topic cannot be changed.";
        return Err(invalid(text.to_owned()));
    }
    if topic.name == SCHEMAS_TOPIC {
        return Err(invalid(format!("{SCHEMAS_TOPIC} must have one partition")));
    }
    if count <= existing {
        return Err(invalid(format!(
            "The topic {} currently has {existing} partition(s); {} would not be an increase.",
            topic.name, asked.count
        )));
    }
    if asked.count.unsigned_abs() > PARTITIONS_MAX {
        return Err(invalid(format!("a topic can have at most {PARTITIONS_MAX} partitions")));
    }
    // The final replicas count: a partition has fewer while a damaged replica is rebuilt, or after a recovery.
    let factor = topic.partitions.first().map_or(1, |p| p.heading().len().max(p.restore_to));
    let Some(lists) = asked.assignments.clone() else {
        return topics::assign(broker, factor, &topic.partitions, count - existing);
    };
    if lists.len() != count - existing {
        let text = format!(
            "Attempted to add {} additional partition(s), but only {} assignment(s) were specified.",
            count - existing,
            lists.len()
        );
        return Err(Refusal::new(ResponseError::InvalidReplicaAssignment, text));
    }
    topics::check_assignments(broker, &lists, Some(factor), &[])?;
    Ok(lists)
}

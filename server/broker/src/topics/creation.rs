//! Explicit creation of a topic on either port: authorization, Kafka's checks and messages, and the audit event.
//!
//! Not here: automatic creation (`server/coordinator/src/auto_create.rs`).

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use uuid::Uuid;

use crate::Broker;
use crate::access::Access;
use crate::configs::{RESOURCE_TOPIC, audit_entry};
use crate::ignored_configs::warn_of_change;
use crate::topics::quota::MutationQuota;
use crate::topics::{self, Refusal, factor};
use jangbu_base::config::PARTITIONS_MAX;
use jangbu_base::config::kafka::{self as configs, Scope};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;

/// A topic as a client asks for it.
#[derive(Debug)]
pub struct Spec<'a> {
    pub name: &'a str,
    /// `None` is the broker's default.
    pub partitions: Option<i32>,
    /// `None` is the broker's default.
    pub replication_factor: Option<i16>,
    /// The brokers of each partition; empty for automatic placement.
    pub assignments: Vec<(i32, Vec<i32>)>,
    pub configs: Vec<(&'a str, Option<&'a str>)>,
}

impl Spec<'_> {
    /// The number of brokers that the topic asks for.
    pub fn wanted_factor(&self, broker: &Broker) -> usize {
        match (self.assignments.first(), self.replication_factor) {
            (Some((_, brokers)), _) => brokers.len(),
            (None, None) => factor::configured(&broker.config),
            (None, Some(given)) => usize::try_from(given).unwrap_or(0),
        }
    }
}

/// What was created.
#[derive(Debug)]
pub struct Created {
    /// Nil if the topic was only validated.
    pub id: Uuid,
    pub partitions: usize,
    pub replication_factor: usize,
    pub configs: BTreeMap<String, String>,
}

impl Created {
    fn audit_detail(&self) -> String {
        let shape = [
            format!("partitions={}", self.partitions),
            format!("replication_factor={}", self.replication_factor),
        ];
        let configs =
            self.configs.iter().map(|(name, value)| audit_entry(RESOURCE_TOPIC, name, Some(value)));
        shape.into_iter().chain(configs).collect::<Vec<_>>().join(", ")
    }
}

/// Needs Create on the cluster or on the topic.
///
/// # Errors
/// TOPIC_AUTHORIZATION_FAILED.
pub fn authorize(access: &Access, name: &str) -> Result<(), Refusal> {
    if access.allows(Operation::Create, Resource::Cluster) {
        return Ok(());
    }
    let allowed = access.check(Operation::Create, Resource::Topic(name));
    allowed.map_err(|code| Refusal::new(code, "Authorization failed."))
}

/// Validates, creates and audits a topic that [`authorize`] has allowed. Its partitions may have no leaders yet.
///
/// # Errors
/// Kafka's code and message for the first check that fails.
#[boxed]
pub async fn create(
    broker: &Broker,
    access: &Access,
    topic: &Spec<'_>,
    validate_only: bool,
    quota: &mut MutationQuota<'_>,
) -> Result<Created, Refusal> {
    if broker.topic(topic.name).is_some() {
        // It may have been deleted through another broker a moment ago.
        topics::catch_up(broker).await;
    }
    topics::check_name(broker, topic.name)?;
    if topic.name.replace('.', "_") == topics::SCHEMAS_TOPIC {
        let text = format!("{} is created by the schema registry", topics::SCHEMAS_TOPIC);
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    if topic.name.replace('.', "_") == topics::TRANSACTIONS_TOPIC {
        let text = format!("{} is created by the broker", topics::TRANSACTIONS_TOPIC);
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    configs::validate_topic_configs(topic.configs.iter().copied())
        .map_err(|e| Refusal::new(ResponseError::InvalidConfig, e.to_string()))?;
    let configs: BTreeMap<String, String> = topic
        .configs
        .iter()
        .filter_map(|&(name, value)| Some((name.to_owned(), value?.to_owned())))
        .collect();
    let configs = configs::normal(Scope::Topic, configs);
    crate::configs::check_tiering(broker, topic.name, &BTreeMap::new(), &configs)?;
    crate::tables::check_change(broker, access, topic.name, &BTreeMap::new(), &configs)?;
    let partitions = assignments(broker, topic)?;
    let replication_factor = partitions.first().map_or(0, Vec::len);
    let count = partitions.len();
    let id = if validate_only {
        Uuid::nil()
    } else {
        quota.charge(count)?;
        topics::create(broker, topic.name.to_owned(), partitions, configs.clone()).await?
    };
    let created = Created { id, partitions: count, replication_factor, configs };
    if !validate_only {
        access.changed("create_topic", topic.name, &created.audit_detail());
        warn_of_change(Scope::Topic, topic.name, &BTreeMap::new(), &created.configs);
    }
    Ok(created)
}

fn assignments(broker: &Broker, topic: &Spec<'_>) -> Result<Vec<Vec<i32>>, Refusal> {
    if !topic.assignments.is_empty() {
        return manual_assignments(broker, topic);
    }
    let count = match topic.partitions {
        None => broker.config.num_partitions,
        Some(given) => u32::try_from(given).unwrap_or(0),
    };
    if count == 0 {
        let text = "Number of partitions was set to an invalid non-positive value.";
        return Err(Refusal::new(ResponseError::InvalidPartitions, text));
    }
    check_count(count)?;
    let factor = match topic.replication_factor {
        None => factor::resolve_default(broker)?,
        Some(given) => usize::try_from(given).unwrap_or(0),
    };
    if factor == 0 {
        let text = "Replication factor must be larger than 0, or -1 to use the default value.";
        return Err(Refusal::new(ResponseError::InvalidReplicationFactor, text));
    }
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    topics::assign(broker, factor, &[], count)
}

fn check_count(count: u32) -> Result<(), Refusal> {
    if count <= PARTITIONS_MAX {
        return Ok(());
    }
    let text =
        format!("requested {count} partitions, but a topic can have at most {PARTITIONS_MAX}");
    Err(Refusal::new(ResponseError::InvalidPartitions, text))
}

fn manual_assignments(broker: &Broker, topic: &Spec<'_>) -> Result<Vec<Vec<i32>>, Refusal> {
    let invalid = |text: String| Refusal::new(ResponseError::InvalidReplicaAssignment, text);
    if topic.partitions.is_some() || topic.replication_factor.is_some() {
        let text = "Both numPartitions or replicationFactor and replicasAssignments were set. Both \
                    cannot be used at the same time.";
        return Err(Refusal::new(ResponseError::InvalidRequest, text));
    }
    check_count(u32::try_from(topic.assignments.len()).unwrap_or(u32::MAX))?;
    let mut by_index = BTreeMap::new();
    for (index, brokers) in &topic.assignments {
        if by_index.insert(*index, brokers.clone()).is_some() {
            let text = format!("Found multiple manual partition assignments for partition {index}");
            return Err(invalid(text));
        }
    }
    let consecutive = by_index.keys().copied().eq(0..i32::try_from(by_index.len()).unwrap_or(0));
    let lists: Vec<Vec<i32>> = by_index.into_values().collect();
    topics::check_assignments(broker, &lists, None, &[])?;
    if !consecutive {
        let text = "partitions should be a consecutive 0-based integer sequence";
        return Err(invalid(text.to_owned()));
    }
    Ok(lists)
}

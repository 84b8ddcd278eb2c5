//! CreateTopics (19), versions 0 to 7: each topic by itself, with Kafka's checks and messages.
//!
//! A topic with two replicas is created with error code 0 and a warning in `error_message`.
//!
//! Needs Create on the cluster or the topic. The response describes a new topic only with DescribeConfigs on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::config_resources::{RESOURCE_TOPIC, audit_entry};
use super::topics::each_once;
use crate::api::kafka::call::{Answer, Call, Refused};
use crate::broker::Broker;
use crate::broker::access::Access;
use crate::broker::topics::{self, Refusal, factor};
use crate::config::PARTITIONS_MAX;
use crate::config::kafka::{self as configs, Ask, Scope};
use crate::protocol::legacy::topics::{
    CreateVersion, decode_create_request as decode_legacy, encode_create_response as encode_legacy,
};
use crate::security::acl::{Operation, Resource};

/// Decodes, creates and answers.
///
/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Answer, Refused> {
    let legacy = match call.version {
        0 => Some(CreateVersion::V0),
        1 => Some(CreateVersion::V1),
        _ => None,
    };
    let request = match legacy {
        Some(version) => {
            decode_legacy(&mut call.body.clone(), version).map_err(|e| call.malformed(e))?
        }
        None => call.decode()?,
    };
    let response = create_all(&broker, call.access(), request).await;
    let response = match legacy {
        Some(version) => {
            let mut body = BytesMut::new();
            encode_legacy(&response, version, &mut body).map_err(|e| call.malformed(e))?;
            call.respond_raw([body.freeze()], call.version)?.with_errors_of(&response)
        }
        None => call.respond(&response)?,
    };
    Ok(Answer::Now(Some(response)))
}

async fn create_all(
    broker: &Broker,
    access: &Access,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let admitted: Vec<_> = each_once(request.topics, |topic| topic.name.clone())
        .into_iter()
        .map(|(topic, twice)| (admit(access, &topic.name, twice), topic))
        .collect();
    let wanted = admitted.iter().filter(|(admitted, _)| admitted.is_ok());
    let largest = wanted.map(|(_, topic)| wanted_factor(broker, topic)).max();
    factor::wait_for_registrations(broker, largest.unwrap_or(0)).await;
    let mut done = Vec::with_capacity(admitted.len());
    for (admitted, topic) in admitted {
        let result = match admitted {
            Ok(()) => create(broker, &topic, request.validate_only).await,
            Err(refusal) => Err(refusal),
        };
        if let Ok(created) = &result
            && !request.validate_only
        {
            access.changed("create_topic", &topic.name, &created.audit_detail());
        }
        done.push((topic, result));
    }
    // For all together: each takes a moment.
    let created = done.iter().filter_map(|(_, result)| result.as_ref().ok());
    let ids = created.map(|created| created.id).filter(|id| !id.is_nil());
    join_all(ids.map(|id| topics::wait_until_ready(broker, id))).await;
    let results = done.into_iter().map(|(topic, result)| answer(broker, access, topic, result));
    CreateTopicsResponse::default().with_topics(results.collect())
}

/// The checks that come before any look at the metadata.
fn admit(access: &Access, name: &str, is_duplicate: bool) -> Result<(), Refusal> {
    if is_duplicate {
        let text = "Create topics request from client contains multiple entries for this topic";
        return Err(Refusal::new(ResponseError::InvalidRequest, text));
    }
    if access.allows(Operation::Create, Resource::Cluster) {
        return Ok(());
    }
    let allowed = access.check(Operation::Create, Resource::Topic(name));
    allowed.map_err(|code| Refusal::new(code, "Authorization failed."))
}

/// The number of brokers that a topic asks for.
fn wanted_factor(broker: &Broker, topic: &CreatableTopic) -> usize {
    match (topic.assignments.first(), topic.replication_factor) {
        (Some(assignment), _) => assignment.broker_ids.len(),
        (None, -1) => factor::configured(&broker.config),
        (None, given) => usize::try_from(given).unwrap_or(0),
    }
}

/// What was created.
struct Created {
    id: Uuid,
    partitions: usize,
    replication_factor: usize,
    configs: BTreeMap<String, String>,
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

async fn create(
    broker: &Broker,
    topic: &CreatableTopic,
    validate_only: bool,
) -> Result<Created, Refusal> {
    if broker.topic(&topic.name).is_some() {
        // It may have been deleted through another broker a moment ago.
        topics::catch_up(broker).await;
    }
    topics::check_name(broker, &topic.name)?;
    if topic.name.replace('.', "_") == topics::SCHEMAS_TOPIC {
        let text = format!("{} is created by the schema registry", topics::SCHEMAS_TOPIC);
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    if topic.name.replace('.', "_") == topics::TRANSACTIONS_TOPIC {
        let text = format!("{} is created by the broker", topics::TRANSACTIONS_TOPIC);
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    let pairs = topic.configs.iter().map(|c| (c.name.as_str(), c.value.as_deref()));
    configs::validate_topic_configs(pairs)
        .map_err(|e| Refusal::new(ResponseError::InvalidConfig, e.to_string()))?;
    let configs: BTreeMap<String, String> = topic
        .configs
        .iter()
        .filter_map(|c| Some((c.name.to_string(), c.value.as_ref()?.to_string())))
        .collect();
    let configs = configs::normal(Scope::Topic, configs);
    broker.check_known_to_all(&configs)?;
    let partitions = assignments(broker, topic)?;
    let replication_factor = partitions.first().map_or(0, Vec::len);
    let count = partitions.len();
    let id = if validate_only {
        Uuid::nil()
    } else {
        topics::create(broker, topic.name.to_string(), partitions, configs.clone()).await?
    };
    Ok(Created { id, partitions: count, replication_factor, configs })
}

fn assignments(broker: &Broker, topic: &CreatableTopic) -> Result<Vec<Vec<i32>>, Refusal> {
    if !topic.assignments.is_empty() {
        return manual_assignments(broker, topic);
    }
    // -1 stands for the broker's default (KIP-464), in old versions too: KafkaJS asks for it with version 3.
    let count = match topic.num_partitions {
        -1 => broker.config.num_partitions,
        given => u32::try_from(given).unwrap_or(0),
    };
    if count == 0 {
        let text = "Number of partitions was set to an invalid non-positive value.";
        return Err(Refusal::new(ResponseError::InvalidPartitions, text));
    }
    check_count(count)?;
    let factor = match topic.replication_factor {
        -1 => factor::resolve_default(broker)?,
        given => usize::try_from(given).unwrap_or(0),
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

fn manual_assignments(broker: &Broker, topic: &CreatableTopic) -> Result<Vec<Vec<i32>>, Refusal> {
    let invalid = |text: String| Refusal::new(ResponseError::InvalidReplicaAssignment, text);
    if topic.num_partitions != -1 || topic.replication_factor != -1 {
        let text = "Both numPartitions or replicationFactor and replicasAssignments were set. Both \
                    cannot be used at the same time.";
        return Err(Refusal::new(ResponseError::InvalidRequest, text));
    }
    check_count(u32::try_from(topic.assignments.len()).unwrap_or(u32::MAX))?;
    let mut by_index = BTreeMap::new();
    for assignment in &topic.assignments {
        let brokers: Vec<i32> = assignment.broker_ids.iter().map(|id| id.0).collect();
        if by_index.insert(assignment.partition_index, brokers).is_some() {
            let index = assignment.partition_index;
            let text = format!("Found multiple manual partition assignments for partition {index}");
            return Err(invalid(text));
        }
    }
    let consecutive = by_index.keys().copied().eq(0..i32::try_from(by_index.len()).unwrap_or(0));
    let lists: Vec<Vec<i32>> = by_index.into_values().collect();
    topics::check_assignments(broker, &lists, None)?;
    if !consecutive {
        let text = "partitions should be a consecutive 0-based integer sequence";
        return Err(invalid(text.to_owned()));
    }
    Ok(lists)
}

fn answer(
    broker: &Broker,
    access: &Access,
    topic: CreatableTopic,
    result: Result<Created, Refusal>,
) -> CreatableTopicResult {
    let may_describe = access.allows(Operation::DescribeConfigs, Resource::Topic(&topic.name));
    let entry = CreatableTopicResult::default().with_name(topic.name);
    match result {
        Ok(created) if !may_describe => entry
            .with_topic_id(created.id)
            .with_topic_config_error_code(ResponseError::TopicAuthorizationFailed.code()),
        Ok(created) => {
            let ask = Ask { keys: None, synonyms: false, documentation: false };
            let image = broker.controller.image();
            let rows = configs::describe_topic(&created.configs, image.own_configs(), &ask);
            let config = |row: configs::Row| {
                CreatableTopicConfigs::default()
                    .with_name(StrBytes::from_static_str(row.name))
                    .with_read_only(row.read_only)
                    .with_config_source(row.source.code())
                    .with_is_sensitive(row.sensitive)
                    .with_value(row.value.map(StrBytes::from_string))
            };
            let entry = match factor::warning(created.replication_factor) {
                Some(warning) => entry.with_error_message(Some(StrBytes::from_static_str(warning))),
                None => entry,
            };
            entry
                .with_topic_id(created.id)
                .with_num_partitions(i32::try_from(created.partitions).unwrap_or(i32::MAX))
                .with_replication_factor(
                    i16::try_from(created.replication_factor).unwrap_or(i16::MAX),
                )
                .with_configs(Some(rows.into_iter().map(config).collect()))
        }
        Err(refusal) => entry
            .with_error_code(refusal.code.code())
            .with_error_message(Some(StrBytes::from_string(refusal.message)))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_configs(Some(Vec::new())),
    }
}

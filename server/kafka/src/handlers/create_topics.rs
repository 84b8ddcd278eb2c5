//! CreateTopics (19), versions 0 to 7: each topic by itself, with Kafka's checks and messages.
//!
//! A topic with two replicas is created with error code 0 and a warning in `error_message`.
//!
//! Needs Create on the cluster or the topic. The response describes a new topic only with DescribeConfigs on it.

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

use super::topics::each_once;
use crate::call::{Call, Refused, Responding};
use jangbu_base::config::kafka::{self as configs, Ask};
use jangbu_base::protocol::extra_versions::topics::{
    CreateVersion, decode_create_request as decode_legacy, encode_create_response as encode_legacy,
};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::topics::creation::{self, Created, Spec};
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::topics::{self, Refusal, factor};

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const VERSION_STRICT_QUOTA: i16 = 6;

/// Decodes, creates and responds.
///
/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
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
    let mut quota =
        MutationQuota::new(&broker, call.quota_client(), call.version >= VERSION_STRICT_QUOTA);
    let response = create_all(&broker, call.access(), request, &mut quota).await;
    let response = match legacy {
        Some(version) => {
            let mut body = BytesMut::new();
            encode_legacy(&response, version, &mut body).map_err(|e| call.malformed(e))?;
            call.respond_raw([body.freeze()], call.version)?.with_errors_of(&response)
        }
        None => call.respond(&response)?,
    };
    Ok(Responding::Now(Some(response.resting(quota.pause()))))
}

async fn create_all(
    broker: &Broker,
    access: &Access,
    request: CreateTopicsRequest,
    quota: &mut MutationQuota<'_>,
) -> CreateTopicsResponse {
    let admitted: Vec<_> = each_once(request.topics, |topic| topic.name.clone())
        .into_iter()
        .map(|(topic, twice)| (admit(access, &topic.name, twice), topic))
        .collect();
    let wanted = admitted.iter().filter(|(admitted, _)| admitted.is_ok());
    let largest = wanted.map(|(_, topic)| spec(topic).wanted_factor(broker)).max();
    factor::wait_for_registrations(broker, largest.unwrap_or(0)).await;
    let mut done = Vec::with_capacity(admitted.len());
    for (admitted, topic) in admitted {
        let result = match admitted {
            Ok(()) => {
                creation::create(broker, access, &spec(&topic), request.validate_only, quota).await
            }
            Err(refusal) => Err(refusal),
        };
        done.push((topic, result));
    }
    // For all together: each takes a moment.
    let created = done.iter().filter_map(|(_, result)| result.as_ref().ok());
    let ids = created.map(|created| created.id).filter(|id| !id.is_nil());
    join_all(ids.map(|id| topics::wait_until_ready(broker, id))).await;
    let results =
        done.into_iter().map(|(topic, result)| topic_response(broker, access, topic, result));
    CreateTopicsResponse::default().with_topics(results.collect())
}

/// The checks that come before any look at the metadata.
fn admit(access: &Access, name: &str, is_duplicate: bool) -> Result<(), Refusal> {
    if is_duplicate {
        let text = "Create topics request from client contains multiple entries for this topic";
        return Err(Refusal::new(ResponseError::InvalidRequest, text));
    }
    creation::authorize(access, name)
}

/// -1 stands for the broker's default (KIP-464), in old versions too: KafkaJS sends it with version 3.
fn spec(topic: &CreatableTopic) -> Spec<'_> {
    let assignments = topic.assignments.iter().map(|assignment| {
        (assignment.partition_index, assignment.broker_ids.iter().map(|id| id.0).collect())
    });
    Spec {
        name: topic.name.as_str(),
        partitions: Some(topic.num_partitions).filter(|count| *count != -1),
        replication_factor: Some(topic.replication_factor).filter(|factor| *factor != -1),
        assignments: assignments.collect(),
        configs: topic.configs.iter().map(|c| (c.name.as_str(), c.value.as_deref())).collect(),
    }
}

fn topic_response(
    broker: &Broker,
    access: &Access,
    topic: CreatableTopic,
    result: Result<Created, Refusal>,
) -> CreatableTopicResult {
    let may_describe = access.allows(Operation::DescribeConfigs, Resource::Topic(&topic.name));
    let entry = CreatableTopicResult::default().with_name(topic.name).with_error_message(None);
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

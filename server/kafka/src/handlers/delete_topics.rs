//! DeleteTopics (20), versions 0 to 6: by name, or by id from version 6 on.
//!
//! Needs Delete on the cluster or the topic. Without Describe, the response reveals neither whether a name exists nor the
//! name of an id.

use std::sync::Arc;

use bytes::BytesMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::topics::each_once;
use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::extra_versions::topics::{
    decode_delete_request_v0 as decode_legacy, encode_delete_response_v0 as encode_legacy,
};
use jangbu_base::security::acl::Operation;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::topics::deletion::{self, authorize, may_describe};
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::topics::{Refusal, catch_up};

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const VERSION_STRICT_QUOTA: i16 = 5;

/// Decodes, deletes and responds.
///
/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request = match call.version {
        0 => decode_legacy(&mut call.body.clone()).map_err(|e| call.malformed(e))?,
        _ => call.decode()?,
    };
    let mut quota =
        MutationQuota::new(&broker, call.quota_client(), call.version >= VERSION_STRICT_QUOTA);
    let response = delete_all(&broker, call.access(), request, &mut quota).await;
    let response = match call.version {
        0 => {
            let mut body = BytesMut::new();
            encode_legacy(&response, &mut body).map_err(|e| call.malformed(e))?;
            call.respond_raw([body.freeze()], 0)?.with_errors_of(&response)
        }
        _ => call.respond(&response)?,
    };
    Ok(Responding::Now(Some(response.resting(quota.pause()))))
}

async fn delete_all(
    broker: &Broker,
    access: &Access,
    request: DeleteTopicsRequest,
    quota: &mut MutationQuota<'_>,
) -> DeleteTopicsResponse {
    let named = request
        .topic_names
        .into_iter()
        .map(|name| DeleteTopicState::default().with_name(Some(name)));
    let asked = named.chain(request.topics);
    // Another broker may have acknowledged a topic that is not seen here yet.
    catch_up(broker).await;
    let mut responses = Vec::new();
    // One topic may be named by its name and by its id. Only a caller who may describe it learns that they are the same.
    let meant = |asked: &DeleteTopicState| {
        let name = asked.name.as_ref().filter(|_| asked.topic_id.is_nil());
        let name = name.filter(|name| may_describe(access, name));
        let known = name.and_then(|name| broker.topic(name));
        known.map_or_else(|| (asked.name.clone(), asked.topic_id), |topic| (None, topic.id))
    };
    for (topic, twice) in each_once(asked, meant) {
        responses.push(if twice {
            let result = DeletableTopicResult::default().with_name(topic.name);
            refuse(result.with_topic_id(topic.topic_id), ResponseError::InvalidRequest)
        } else {
            delete(broker, access, &topic, quota).await
        });
    }
    DeleteTopicsResponse::default().with_responses(responses)
}

fn refuse(result: DeletableTopicResult, code: ResponseError) -> DeletableTopicResult {
    let message = StrBytes::from_string(code.to_string());
    result.with_error_code(code.code()).with_error_message(Some(message))
}

fn deny(result: DeletableTopicResult, code: ResponseError) -> DeletableTopicResult {
    let message = StrBytes::from_string(Refusal::denied(code).message);
    result.with_error_code(code.code()).with_error_message(Some(message))
}

async fn delete(
    broker: &Broker,
    access: &Access,
    asked: &DeleteTopicState,
    quota: &mut MutationQuota<'_>,
) -> DeletableTopicResult {
    let result = DeletableTopicResult::default().with_name(asked.name.clone());
    if asked.name.is_some() != asked.topic_id.is_nil() {
        return refuse(result.with_topic_id(asked.topic_id), ResponseError::InvalidRequest);
    }
    let topic = match &asked.name {
        Some(name) => match deletion::find(broker, access, name) {
            Ok(found) => found,
            Err(code) => return deny(result, code),
        },
        None => broker.topic_by_id(asked.topic_id),
    };
    let Some(topic) = topic else {
        let code = match asked.name {
            Some(_) => ResponseError::UnknownTopicOrPartition,
            None => ResponseError::UnknownTopicId,
        };
        return refuse(result.with_topic_id(asked.topic_id), code);
    };
    let name = Some(TopicName(StrBytes::from_string(topic.name.clone())));
    if let Err(code) = authorize(access, Operation::Delete, &topic.name) {
        let name = name.filter(|name| may_describe(access, name));
        return deny(result.with_name(name).with_topic_id(asked.topic_id), code);
    }
    let result = result.with_topic_id(topic.id).with_name(name);
    match deletion::delete(broker, access, &topic, quota).await {
        Ok(()) => result,
        Err(refusal) => result
            .with_error_code(refusal.code.code())
            .with_error_message(Some(StrBytes::from_string(refusal.message))),
    }
}

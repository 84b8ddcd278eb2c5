//! CreatePartitions (37), versions 0 to 3: more partitions for a topic (KIP-195). Every topic gets
//! a result. Needs Alter on the topic.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use kafka_protocol::protocol::StrBytes;

use super::topics::each_once;
use crate::call::{Call, Refused, Responding};
use jangbu_broker::Broker;
use jangbu_broker::topics::growth::{Growth, add_partitions};
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::topics::{self, Refusal};

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const VERSION_STRICT_QUOTA: i16 = 3;

pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request: CreatePartitionsRequest = call.decode()?;
    let mut quota =
        MutationQuota::new(&broker, call.quota_client(), call.version >= VERSION_STRICT_QUOTA);
    // Another broker may have acknowledged some that are not seen here yet.
    topics::catch_up(&broker).await;
    let mut results = Vec::with_capacity(request.topics.len());
    for (asked, twice) in each_once(request.topics, |topic| topic.name.clone()) {
        let result = if twice {
            Err(Refusal::new(ResponseError::InvalidRequest, "Duplicate topic name."))
        } else {
            add_partitions(
                &broker,
                call.access(),
                &growth(&asked),
                request.validate_only,
                &mut quota,
            )
            .await
        };
        let entry = CreatePartitionsTopicResult::default().with_name(asked.name);
        results.push(match result {
            Ok(()) => entry,
            Err(refusal) => entry
                .with_error_code(refusal.code.code())
                .with_error_message(Some(StrBytes::from_string(refusal.message))),
        });
    }
    let response = call.respond(&CreatePartitionsResponse::default().with_results(results))?;
    Ok(Responding::Now(Some(response.resting(quota.pause()))))
}

fn growth(asked: &CreatePartitionsTopic) -> Growth<'_> {
    let assignments = asked.assignments.as_ref().map(|assignments| {
        assignments.iter().map(|a| a.broker_ids.iter().map(|id| id.0).collect()).collect()
    });
    Growth { name: asked.name.as_str(), count: asked.count, assignments, seen: None }
}

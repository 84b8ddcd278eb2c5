//! Creates a topic when a client first uses it (`auto.create.topics.enable`), on either port.
//!
//! It is in this layer because the group coordinator creates `__consumer_offsets`.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::groups::find_or_create;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::topics::{
    OFFSETS_TOPIC, Refusal, assign, check_name, create, factor, is_internal, is_valid_name,
    wait_until_ready,
};
use jangbu_controller::Topic;

/// Creates a topic that does not exist, or says why not.
///
/// # Errors
/// TOPIC_AUTHORIZATION_FAILED, INVALID_TOPIC_EXCEPTION, UNKNOWN_TOPIC_OR_PARTITION unless `may_create`, or as [`auto_create`].
#[boxed]
pub async fn auto_create_missing(
    broker: &Broker,
    access: &Access,
    name: &str,
    may_create: bool,
    quota: &mut MutationQuota<'_>,
) -> Result<Arc<Topic>, ResponseError> {
    if may_create && !access.allows(Operation::Create, Resource::Cluster) {
        access.check(Operation::Create, Resource::Topic(name))?;
    }
    if !is_valid_name(name) {
        return Err(ResponseError::InvalidTopicException);
    }
    if !may_create {
        return Err(ResponseError::UnknownTopicOrPartition);
    }
    auto_create(broker, access, name, quota).await.map_err(|refusal| refusal.code)
}

/// Creates a missing topic because a client asked for it, as `auto.create.topics.enable` says. The caller has checked that the
/// client may create it.
///
/// # Errors
/// Of the name or the quota, or as the controller reports it.
#[boxed]
pub async fn auto_create(
    broker: &Broker,
    access: &Access,
    name: &str,
    quota: &mut MutationQuota<'_>,
) -> Result<Arc<Topic>, Refusal> {
    if name == OFFSETS_TOPIC {
        return find_or_create(broker).await.map_err(|code| Refusal::new(code, ""));
    }
    if is_internal(name) {
        return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, ""));
    }
    check_name(broker, name)?;
    let count = usize::try_from(broker.config.num_partitions).unwrap_or(1);
    // Clients retry this code, and the brokers of a new cluster register within moments.
    let not_yet =
        |refusal: Refusal| Refusal::new(ResponseError::LeaderNotAvailable, refusal.message);
    let replication_factor = factor::resolve_default(broker).map_err(not_yet)?;
    let partitions = assign(broker, replication_factor, &[], count)?;
    quota.charge(count)?;
    match create(broker, name.to_owned(), partitions, BTreeMap::new()).await {
        Ok(id) => {
            let detail =
                format!("automatic, partitions={count}, replication_factor={replication_factor}");
            access.changed("create_topic", name, &detail);
            wait_until_ready(broker, id).await;
        }
        // Somebody else was faster.
        Err(refusal) if refusal.code == ResponseError::TopicAlreadyExists => {}
        Err(refusal) => return Err(refusal),
    }
    let missing = || {
        let code = ResponseError::UnknownTopicOrPartition;
        Refusal::new(code, "the topic was deleted concurrently")
    };
    broker.topic(name).ok_or_else(missing)
}

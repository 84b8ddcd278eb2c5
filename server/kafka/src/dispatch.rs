//! The one table of what this node serves: API key, versions, authorization rule, handler.
//!
//! ApiVersions' response and `docs/reference/generated/api-versions.md` are made from it. To add an API: a file in
//! `handlers`, a line in [`APIS`], a run of `scripts/kafka-messages`, a test.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::protocol::Decodable;

use super::access::Rule;
use super::call::{Call, Format, Refused, Responding};
use super::handlers;
use jangbu_base::protocol::Key;
use jangbu_base::security::acl::Operation::{
    Alter, AlterConfigs, ClusterAction, Delete, Describe, DescribeConfigs, Read,
};
use jangbu_broker::Broker;

/// One API this node serves.
#[derive(Debug)]
pub struct Api {
    pub key: Key,
    /// The versions whose requests are served.
    pub min: i16,
    pub max: i16,
    /// The smallest version that ApiVersions tells; see `handlers::produce` for the one difference.
    pub(crate) advertised_min: i16,
    rule: Rule,
    handler: Handler,
}

type Handler = fn(Arc<Broker>, Call, Rule) -> BoxFuture<'static, Result<Responding, Refused>>;

/// One line of the table: key, versions, [`Rule`] and handler. A handler takes and gives kafka-protocol's types; a `raw` one
/// takes the call and makes its response itself. A number after the versions is the smallest one advertised.
macro_rules! api {
    (own $key:ident, $min:literal ..= $max:literal, $($rest:tt)+) => {
        api!(@row Key::$key, $min, $max, $min, $($rest)+)
    };
    ($key:ident, $min:literal ..= $max:literal, advertised $advertised:literal, $($rest:tt)+) => {
        api!(@row Key::Kafka(ApiKey::$key), $min, $max, $advertised, $($rest)+)
    };
    ($key:ident, $min:literal ..= $max:literal, $($rest:tt)+) => {
        api!(@row Key::Kafka(ApiKey::$key), $min, $max, $min, $($rest)+)
    };
    (
        @row $key:expr, $min:literal, $max:literal, $advertised:literal,
        $rule:ident $(($($needs:expr),+))? => $($handler:tt)+
    ) => {
        Api {
            key: $key,
            min: $min,
            max: $max,
            advertised_min: $advertised,
            rule: Rule::$rule $(($($needs),+))?,
            handler: handler!($rule, $($handler)+),
        }
    };
}

/// The [`Handler`] for a kind of rule. Every rule but `Open` and `Handler` is enforced before the handler is called, which needs
/// the decoded request: such a rule does not compile with a `raw` handler.
macro_rules! handler {
    (Handler, raw $handler:path) => {
        |broker, call, _| Box::pin($handler(broker, call))
    };
    (Open, raw $handler:path) => {
        handler!(Handler, raw $handler)
    };
    (Open, $handler:path) => {
        handler!(Handler, $handler)
    };
    (Handler, $handler:path) => {
        |broker, mut call, _| {
            Box::pin(async move {
                let request = take_request(&mut call)?;
                let response = $handler(&broker, &call, request).await;
                call.respond_now(&response)
            })
        }
    };
    ($enforced:ident, $handler:path) => {
        |broker, mut call, rule| {
            Box::pin(async move {
                let request = take_request(&mut call)?;
                let response = match rule.admit(call.access(), call.version, request) {
                    Ok(request) => $handler(&broker, &call, request).await,
                    Err(denied) => denied,
                };
                call.respond_now(&response)
            })
        }
    };
}

/// Decodes the body and releases it: what of it is kept is up to the handler.
fn take_request<T: Decodable>(call: &mut Call) -> Result<T, Refused> {
    let request = call.decode()?;
    call.body = Bytes::new();
    Ok(request)
}

/// What this node serves, by API key.
pub static APIS: &[Api] = &[
    api!(Produce, 3..=13, advertised 0, Handler("Write on each topic and on the transactional id")
        => raw handlers::produce::begin),
    api!(Fetch, 4..=18, Handler("Read on each topic") => raw handlers::fetch::handle),
    api!(ListOffsets, 0..=11, Handler("Describe on each topic")
        => raw handlers::list_offsets::handle),
    api!(Metadata, 0..=13, Handler("Describe on each topic; Create to auto-create it")
        => handlers::metadata::handle),
    api!(OffsetCommit, 1..=10, Handler("Read on the group and on each topic")
        => raw handlers::offset_commit::handle),
    api!(OffsetFetch, 1..=10, Handler("Describe on each group and topic")
        => raw handlers::offset_fetch::handle),
    api!(FindCoordinator, 0..=6, Handler("Describe on each group or transactional id")
        => handlers::find_coordinator::handle),
    api!(JoinGroup, 0..=9, Group(Read) => handlers::join_group::handle),
    api!(Heartbeat, 0..=4, Group(Read) => handlers::heartbeat::handle),
    api!(LeaveGroup, 0..=5, Group(Read) => handlers::leave_group::handle),
    api!(SyncGroup, 0..=5, Group(Read) => handlers::sync_group::handle),
    api!(DescribeGroups, 0..=6, Handler("Describe on each group")
        => handlers::describe_groups::handle),
    api!(ListGroups, 0..=5, Handler("Describe on the cluster or on each group")
        => handlers::list_groups::handle),
    api!(SaslHandshake, 0..=1, Open => handlers::sasl_handshake::handle),
    api!(ApiVersions, 0..=5, Open => raw api_versions),
    api!(CreateTopics, 0..=7, Handler("Create on the cluster or on each topic")
        => raw handlers::create_topics::handle),
    api!(DeleteTopics, 0..=6, Handler("Delete on the cluster or on each topic")
        => raw handlers::delete_topics::handle),
    api!(DeleteRecords, 0..=2, Handler("Delete on each topic") => handlers::delete_records::handle),
    api!(InitProducerId, 0..=5, Handler("Write on the transactional id; without one, Write on any topic or IdempotentWrite")
        => handlers::init_producer_id::handle),
    api!(OffsetForLeaderEpoch, 2..=4, Handler("ClusterAction, or Describe on each topic")
        => handlers::offset_for_leader_epoch::handle),
    api!(AddPartitionsToTxn, 0..=5, Handler("Write on the transactional id and on each topic; from version 4 ClusterAction")
        => handlers::add_partitions_to_txn::handle),
    api!(AddOffsetsToTxn, 0..=4, Transaction => handlers::add_offsets_to_txn::handle),
    api!(EndTxn, 0..=5, Transaction => handlers::end_txn::handle),
    api!(WriteTxnMarkers, 1..=1, ClusterEither(Alter, ClusterAction)
        => handlers::write_txn_markers::handle),
    api!(TxnOffsetCommit, 0..=6, Handler("Write on the transactional id; Read on the group and on each topic")
        => raw handlers::txn_offset_commit::handle),
    api!(DescribeAcls, 1..=3, Cluster(Describe) => handlers::describe_acls::handle),
    api!(CreateAcls, 1..=3, Cluster(Alter) => handlers::create_acls::handle),
    api!(DeleteAcls, 1..=3, Cluster(Alter) => handlers::delete_acls::handle),
    api!(DescribeConfigs, 1..=4, Handler("DescribeConfigs on each resource")
        => handlers::describe_configs::handle),
    api!(AlterConfigs, 0..=2, Handler("AlterConfigs on each resource")
        => handlers::alter_configs::handle),
    api!(AlterReplicaLogDirs, 1..=2, Cluster(Alter) => handlers::alter_replica_log_dirs::handle),
    api!(DescribeLogDirs, 1..=5, Handler("Describe on the cluster")
        => handlers::describe_log_dirs::handle),
    api!(SaslAuthenticate, 0..=2, Open => handlers::sasl_authenticate::handle),
    api!(CreatePartitions, 0..=3, Handler("Alter on each topic")
        => raw handlers::create_partitions::handle),
    api!(DeleteGroups, 0..=3, Handler("Delete on each group") => raw handlers::delete_groups::handle),
    api!(OffsetDelete, 0..=0, Group(Delete) => handlers::offset_delete::handle),
    api!(ElectLeaders, 0..=2, Cluster(Alter) => handlers::elect_leaders::handle),
    api!(IncrementalAlterConfigs, 0..=1, Handler("AlterConfigs on each resource")
        => handlers::incremental_alter_configs::handle),
    api!(AlterPartitionReassignments, 0..=1, Cluster(Alter)
        => handlers::alter_partition_reassignments::handle),
    api!(ListPartitionReassignments, 0..=0, Cluster(Describe)
        => handlers::list_partition_reassignments::handle),
    api!(DescribeClientQuotas, 0..=1, Cluster(DescribeConfigs)
        => handlers::describe_client_quotas::handle),
    api!(AlterClientQuotas, 0..=1, Cluster(AlterConfigs) => handlers::alter_client_quotas::handle),
    api!(DescribeUserScramCredentials, 0..=0, Cluster(Describe)
        => handlers::describe_user_scram_credentials::handle),
    api!(AlterUserScramCredentials, 0..=0, Cluster(Alter)
        => handlers::alter_user_scram_credentials::handle),
    api!(DescribeQuorum, 0..=2, Cluster(Describe) => handlers::describe_quorum::handle),
    api!(UpdateFeatures, 0..=2, Cluster(Alter) => handlers::update_features::handle),
    api!(DescribeProducers, 0..=0, Handler("Read on each topic")
        => handlers::describe_producers::handle),
    api!(ListConfigResources, 0..=1, Cluster(DescribeConfigs)
        => handlers::list_config_resources::handle),
    api!(DescribeCluster, 0..=2, Open => handlers::describe_cluster::handle),
    api!(UnregisterBroker, 0..=0, Cluster(Alter) => handlers::unregister_broker::handle),
    api!(DescribeTransactions, 0..=0, Handler("Describe on each transactional id")
        => handlers::describe_transactions::handle),
    api!(ListTransactions, 0..=2, Handler("Describe on each transactional id")
        => handlers::list_transactions::handle),
    api!(ConsumerGroupHeartbeat, 0..=1, Group(Read) => handlers::consumer_group_heartbeat::handle),
    api!(ConsumerGroupDescribe, 0..=1, Handler("Describe on each group and on its topics")
        => handlers::consumer_group_describe::handle),
    api!(GetTelemetrySubscriptions, 0..=0, Open => handlers::get_telemetry_subscriptions::handle),
    api!(PushTelemetry, 0..=0, Open => handlers::push_telemetry::handle),
    api!(DescribeTopicPartitions, 0..=0, Handler("Describe on each topic")
        => handlers::describe_topic_partitions::handle),
    api!(ShareGroupHeartbeat, 1..=1, Group(Read) => handlers::share_group_heartbeat::handle),
    api!(ShareGroupDescribe, 1..=1, Handler("Describe on each group and on its topics")
        => handlers::share_group_describe::handle),
    api!(ShareFetch, 1..=2, Handler("Read on the group and on each topic")
        => raw handlers::share_fetch::handle),
    api!(ShareAcknowledge, 1..=2, Handler("Read on the group and on each topic")
        => raw handlers::share_acknowledge::handle),
    api!(own StreamsGroupHeartbeat, 0..=1, Handler("Read on the group; Describe on its topics, and Create on missing internal ones")
        => raw handlers::streams_group_heartbeat::handle),
    api!(own StreamsGroupDescribe, 0..=1, Handler("Describe on each group and on its topics")
        => raw handlers::streams_group_describe::handle),
    api!(DescribeShareGroupOffsets, 0..=1, Handler("Describe on each group and topic")
        => raw handlers::describe_share_group_offsets::handle),
    api!(AlterShareGroupOffsets, 0..=0, Group(Read) => handlers::alter_share_group_offsets::handle),
    api!(DeleteShareGroupOffsets, 0..=0, Group(Delete)
        => handlers::delete_share_group_offsets::handle),
    api!(own GetKeys, 0..=0, Handler("Read on the topic") => raw handlers::get_keys::handle),
    api!(own DescribeHealth, 0..=0, Handler("Describe on the cluster")
        => raw handlers::describe_health::handle),
    api!(own DiscardLost, 0..=0, Handler("Alter on the cluster")
        => raw handlers::discard_lost::handle),
    api!(own ManageBackup, 0..=0, Handler("Alter on the cluster; to restore, Read on the topic and Create on the new one")
        => raw handlers::manage_backup::handle),
    api!(own ManageConflict, 0..=0, Handler("Alter on the cluster; to read, also Read on the topic")
        => raw handlers::manage_conflict::handle),
    api!(own ManageLinks, 0..=0, Handler("Describe on the cluster; to change a link, Alter on the cluster")
        => raw handlers::manage_links::handle),
    api!(own RequeueRecords, 0..=0, Handler("Read on the group and on the topic")
        => raw handlers::requeue_records::handle),
    api!(own Diagnose, 0..=0, Handler("Describe on each group and topic; for the load, on the cluster, and Read for keys")
        => raw handlers::diagnose::handle),
];

/// Looks up the API and version that a request frame names.
///
/// # Errors
/// [`Refused::Header`], [`Refused::Unsupported`].
pub(super) fn format_of(frame: &[u8]) -> Result<Format, Refused> {
    let word = |at: usize| frame.get(at..at + 2).map(|b| i16::from_be_bytes([b[0], b[1]]));
    let too_short = || Refused::Header("too short".to_owned());
    let (raw_key, version) = (word(0).ok_or_else(too_short)?, word(2).ok_or_else(too_short)?);
    let unsupported = Refused::Unsupported { key: raw_key, version };
    let Some(key) = Key::find(raw_key) else { return Err(unsupported) };
    let Some(api) = find(key) else { return Err(unsupported) };
    let supported = (api.min..=api.max).contains(&version);
    // A client may ask for any version of ApiVersions and learns from the response which to use.
    let header_version = match (key, supported) {
        (Key::Kafka(ApiKey::ApiVersions), false) => key.request_header_version(api.max),
        (_, true) => key.request_header_version(version),
        (_, false) => return Err(unsupported),
    };
    Ok(Format { key, version, header_version })
}

/// The version ranges that ApiVersions advertises.
///
/// The telemetry APIs are always served, but advertised only while a subscription exists, as Kafka advertises them only
/// with a metrics plugin. Otherwise every librdkafka client would ask for an instance id and log it.
fn advertised(broker: &Broker) -> Vec<ApiVersion> {
    let has_subscriptions = !broker.controller.image().subscriptions.is_empty();
    let is_shown = |api: &&Api| match api.key {
        Key::Kafka(ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry) => has_subscriptions,
        _ => true,
    };
    let entry = |api: &Api| {
        ApiVersion::default()
            .with_api_key(api.key.number())
            .with_min_version(api.advertised_min)
            .with_max_version(api.max)
    };
    APIS.iter().filter(is_shown).map(entry).collect()
}

async fn api_versions(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    handlers::api_versions::handle(&broker, &call, advertised(&broker))
}

fn find(key: Key) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key)
}

/// Begins to respond to a request.
///
/// # Errors
/// [`Refused`] ends the connection.
pub fn begin(broker: &Arc<Broker>, call: Call) -> BoxFuture<'static, Result<Responding, Refused>> {
    let Some(api) = find(call.key) else {
        let refused = Refused::Unsupported { key: call.key.number(), version: call.version };
        return Box::pin(ready(Err(refused)));
    };
    if call.version < api.min || call.version > api.max {
        return Box::pin(ready(handlers::api_versions::unsupported(&call, advertised(broker))));
    }
    (api.handler)(Arc::clone(broker), call, api.rule)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::protocol::layouts;

    #[test]
    fn every_api_stands_in_the_table_once() {
        let mut keys: Vec<i16> = APIS.iter().map(|api| api.key.number()).collect();
        keys.sort_unstable();
        keys.dedup();
        assert_eq!(keys.len(), APIS.len());
    }

    /// `server/tests/node/authorization_rules.rs` sends every other API as a user without ACLs.
    #[test]
    fn only_the_apis_that_kafka_leaves_open_need_no_acl() {
        let open = APIS.iter().filter(|api| api.rule == Rule::Open);
        assert_eq!(open.map(|api| api.key.number()).collect::<Vec<_>>(), [17, 18, 36, 60, 71, 72]);
    }

    #[test]
    fn every_supported_request_has_a_layout() {
        // The bodies of jangbu's own APIs are messages of another kind.
        for api in APIS.iter().filter(|api| api.key.number() < 10_000) {
            for version in api.min..=api.max {
                assert!(layouts::has_layout(api.key, version), "{:?} {version}", api.key);
            }
        }
    }

    #[test]
    fn headers_that_do_not_decode_are_refused() {
        for frame in [&b""[..], b"\0", b"\0\x12\0", b"\0\x12\0\x03\0\0\0", b"\x7f\xff\0\0\0\0\0\0"]
        {
            let header = format_of(frame).and_then(|format| {
                super::super::call::take_header(&mut frame.to_vec().into(), format.header_version)
            });
            assert!(header.is_err(), "{frame:?}");
        }
    }
}

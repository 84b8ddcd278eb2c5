//! DescribeCluster (60), versions 0 to 2: the brokers and the controller (KIP-700, KIP-919); from version 2 on also
//! brokers that are dead, which Kafka calls fenced (KIP-1073).
//!
//! A tagged field that is jangbu's own stands with each broker that is being emptied; clients that do not know it pass it
//! over.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use super::metadata::rack;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;

/// Brokers are what a client port tells about; controllers (2) have no port of their own.
const ENDPOINT_BROKERS: i8 = 1;
const ENDPOINT_CONTROLLERS: i8 = 2;

/// Brokers are said to be fenced from this version on.
const VERSION_FENCED: i16 = 2;

/// The tag of a broker that is being emptied; one byte, 1.
const TAG_DRAINING: i32 = 27_234;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    if call.version >= 1 && request.endpoint_type != ENDPOINT_BROKERS {
        let message = "this listener supports only broker endpoints (endpoint type 1)";
        let error = match request.endpoint_type {
            ENDPOINT_CONTROLLERS => ResponseError::MismatchedEndpointType,
            _ => ResponseError::UnsupportedEndpointType,
        };
        return DescribeClusterResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_static_str(message)))
            .with_endpoint_type(ENDPOINT_BROKERS);
    }
    let cluster_id = broker.controller.image().cluster_id.clone();
    let entry = |b: &jangbu_controller::Broker| {
        let entry = DescribeClusterBroker::default()
            .with_broker_id(b.id.into())
            .with_host(StrBytes::from_string(b.host.clone()))
            .with_port(i32::from(b.port))
            .with_rack(rack(b))
            // This one is not, whatever the metadata says of it yet; older versions do not know the field.
            .with_is_fenced(call.version >= VERSION_FENCED && b.dead && b.id != broker.id());
        if b.draining {
            entry.with_unknown_tagged_field(TAG_DRAINING, Bytes::from_static(&[1]))
        } else {
            entry
        }
    };
    let brokers: Vec<_> = if request.include_fenced_brokers {
        broker.controller.image().brokers.values().cloned().collect()
    } else {
        broker.live_brokers()
    };
    let brokers = broker.on_listener(&call.origin.listener, brokers);
    let response = DescribeClusterResponse::default()
        .with_endpoint_type(ENDPOINT_BROKERS)
        .with_cluster_id(StrBytes::from_string(cluster_id))
        .with_controller_id(broker.controller_on(&call.origin.listener).into())
        .with_brokers(brokers.iter().map(entry).collect());
    if request.include_cluster_authorized_operations {
        let access = call.access();
        let may_describe = access.allows(Operation::Describe, Resource::Cluster);
        let operations = if may_describe { access.operations(Resource::Cluster) } else { 0 };
        response.with_cluster_authorized_operations(operations)
    } else {
        response
    }
}

//! ListConfigResources (74), versions 0 and 1: what has configs, by type (KIP-1142). Version 0 lists only client metrics
//! subscriptions.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_broker::configs::{
    RESOURCE_BROKER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_LOGGER, RESOURCE_TOPIC,
};

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let kinds =
        if call.version == 0 { vec![RESOURCE_CLIENT_METRICS] } else { request.resource_types };
    let known =
        [RESOURCE_TOPIC, RESOURCE_BROKER, RESOURCE_LOGGER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP];
    if !kinds.iter().all(|kind| known.contains(kind)) {
        return ListConfigResourcesResponse::default()
            .with_error_code(ResponseError::UnsupportedVersion.code());
    }
    let asked = |kind: i8| kinds.is_empty() || kinds.contains(&kind);
    let resource = |kind: i8, name: String| {
        ConfigResource::default()
            .with_resource_type(kind)
            .with_resource_name(StrBytes::from_string(name))
    };
    let image = broker.controller.image();
    let mut resources = Vec::new();
    if asked(RESOURCE_TOPIC) {
        resources.extend(image.topics().map(|topic| resource(RESOURCE_TOPIC, topic.name.clone())));
    }
    if asked(RESOURCE_BROKER) {
        resources.extend(image.brokers.keys().map(|id| resource(RESOURCE_BROKER, id.to_string())));
    }
    if asked(RESOURCE_CLIENT_METRICS) {
        let names = image.subscriptions.keys();
        resources.extend(names.map(|name| resource(RESOURCE_CLIENT_METRICS, name.clone())));
    }
    if asked(RESOURCE_GROUP) {
        // As in Kafka, those of which something was set.
        let groups = image.group_configs().keys();
        resources.extend(groups.map(|group| resource(RESOURCE_GROUP, group.clone())));
    }
    ListConfigResourcesResponse::default().with_config_resources(resources)
}

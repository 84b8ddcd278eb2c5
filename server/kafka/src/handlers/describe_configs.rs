//! DescribeConfigs (32), versions 1 to 4: every config a topic, a broker, a group or a client metrics subscription has, with its
//! default and where its value comes from.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;

use super::topics::each_once;
use crate::call::Call;
use jangbu_base::config::kafka::{self as configs, Ask};
use jangbu_base::security::acl::Operation;
use jangbu_broker::Broker;
use jangbu_broker::configs::{
    RESOURCE_BROKER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC, authorize,
};
use jangbu_broker::topics::Refusal;
use jangbu_coordinator::configs::{existing_topic, named_broker, named_group, no_configs};
use jangbu_external::topic_status::LINK_CLIENT_ID;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    // A number can be written in many ways, and a broker has many configs.
    let number = |one: &DescribeConfigsResource| match one.resource_type {
        RESOURCE_BROKER => one.resource_name.parse::<i32>().ok(),
        _ => None,
    };
    let key = |one: &DescribeConfigsResource| {
        let number = number(one);
        let name = number.is_none().then(|| one.resource_name.clone());
        (one.resource_type, number, name)
    };
    let resources = each_once(request.resources, key).into_iter();
    let results = resources.map(|(resource, _)| {
        let ask = Ask {
            keys: resource.configuration_keys.as_deref(),
            synonyms: request.include_synonyms,
            documentation: request.include_documentation,
        };
        let (kind, name) = (resource.resource_type, resource.resource_name.as_str());
        let allowed = authorize(call.access(), Operation::DescribeConfigs, kind, name);
        let rows = allowed.and_then(|()| describe(broker, call, &resource, &ask));
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        match rows {
            Ok(rows) => result.with_configs(rows),
            Err(refusal) => result
                .with_error_code(refusal.code.code())
                .with_error_message(Some(StrBytes::from_string(refusal.message))),
        }
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

fn describe(
    broker: &Broker,
    call: &Call,
    resource: &DescribeConfigsResource,
    ask: &Ask<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    let name = resource.resource_name.as_str();
    let rows = match resource.resource_type {
        RESOURCE_TOPIC => {
            let topic = existing_topic(broker, name)?;
            let hosts = call.linked_hosts();
            if call.client_id.as_deref() == Some(LINK_CLIENT_ID) {
                hosts.see(broker, topic.id, call.client_host.trim_start_matches('/'));
            }
            let names: BTreeSet<_> = ask.keys.into_iter().flatten().collect();
            let status = names.into_iter().filter_map(|name| hosts.status(&topic, name));
            let rows = configs::describe_topic(
                &topic.configs,
                broker.controller.image().own_configs(),
                ask,
            );
            return Ok(rows.into_iter().map(Into::into).chain(status).collect());
        }
        RESOURCE_BROKER => {
            let every = named_broker(broker, name)?.is_none();
            let image = broker.controller.image();
            match every {
                true => configs::describe_every_broker(image.own_configs(), ask),
                false => configs::describe_broker(image.own_configs(), ask),
            }
        }
        RESOURCE_GROUP => {
            let image = broker.controller.image();
            let own = image.set_for_group(named_group(name)?);
            configs::describe_group(&own, image.own_configs(), ask)
        }
        RESOURCE_CLIENT_METRICS if name.is_empty() => {
            let text = "Client metrics subscription name must not be empty";
            return Err(Refusal::new(ResponseError::InvalidRequest, text));
        }
        RESOURCE_CLIENT_METRICS => {
            let own = broker.controller.image().subscription_configs(name);
            return Ok(configs::describe_subscription(&own, ask));
        }
        other => return Err(no_configs(other)),
    };
    Ok(rows.into_iter().filter_map(configs::Row::listed).map(Into::into).collect())
}

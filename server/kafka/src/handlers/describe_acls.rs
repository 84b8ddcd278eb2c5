//! DescribeAcls (29), versions 1 to 3: the ACLs that a filter selects, grouped by resource pattern (KIP-140, KIP-290).

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use jangbu_base::security::acl::{AclSet, Codes, Filter};
use jangbu_broker::Broker;
use jangbu_broker::acls::check_enabled;
use jangbu_broker::topics::{Refusal, catch_up};

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let response = DescribeAclsResponse::default();
    match check_enabled(call.access()).and_then(|()| filter(&request)) {
        Ok(filter) => {
            catch_up(broker).await;
            let acls = Arc::clone(&broker.controller.image().acls);
            response.with_resources(resources(&acls, &filter))
        }
        Err(refusal) => response
            .with_error_code(refusal.code.code())
            .with_error_message(Some(StrBytes::from_string(refusal.message))),
    }
}

pub(super) fn invalid(message: String) -> Refusal {
    Refusal::new(ResponseError::InvalidRequest, message)
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn filter(request: &DescribeAclsRequest) -> Result<Filter, Refusal> {
    let codes = Codes {
        resource_type: request.resource_type_filter,
        name: request.resource_name_filter.as_deref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission: request.permission_type,
    };
    Filter::new(codes).map_err(invalid)
}

fn resources(acls: &AclSet, filter: &Filter) -> Vec<DescribeAclsResource> {
    let mut by_pattern = BTreeMap::<(i8, &str, i8), Vec<AclDescription>>::new();
    for acl in acls.iter().filter(|acl| filter.matches(acl)) {
        let acl = acl.codes();
        let entry = AclDescription::default()
            .with_principal(text(acl.principal))
            .with_host(text(acl.host))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission);
        by_pattern.entry((acl.resource_type, acl.name, acl.pattern_type)).or_default().push(entry);
    }
    let resources = by_pattern.into_iter().map(|((resource_type, name, pattern_type), entries)| {
        DescribeAclsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(text(name))
            .with_pattern_type(pattern_type)
            .with_acls(entries)
    });
    resources.collect()
}

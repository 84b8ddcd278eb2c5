//! DeleteAcls (31), versions 1 to 3: deletes the ACLs that filters select, and returns them (KIP-140, KIP-290).
//!
//! The filters are evaluated against the current metadata, never a stale copy, and one metadata command deletes what they select.
//! An ACL that several filters select is listed for each.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};

use super::create_acls::check_entries;
use super::describe_acls::{invalid, text};
use crate::call::Call;
use jangbu_base::security::acl::{ACLS_MAX, Acl, AclSet, Codes, Filter};
use jangbu_broker::Broker;
use jangbu_broker::topics::Refusal;

/// ACLs in one response: enough to delete every ACL, but not to list all of them once per filter.
const MATCHES_MAX: usize = 2 * ACLS_MAX;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DeleteAclsRequest,
) -> DeleteAclsResponse {
    let results = delete(broker, call, &request.filters).await;
    let results = results.unwrap_or_else(|refusal| vec![refused(&refusal); request.filters.len()]);
    DeleteAclsResponse::default().with_filter_results(results)
}

async fn delete(
    broker: &Broker,
    call: &Call,
    filters: &[DeleteAclsFilter],
) -> Result<Vec<DeleteAclsFilterResult>, Refusal> {
    jangbu_broker::acls::check_enabled(call.access())?;
    check_entries(filters.len())?;
    broker.controller.linearize().await.map_err(jangbu_controller::Error::from)?;
    let acls = Arc::clone(&broker.controller.image().acls);
    let (mut results, mut selected, mut matches) = (Vec::new(), BTreeSet::new(), 0);
    for filter in filters {
        let found = select(&acls, filter);
        matches += found.as_ref().map_or(0, Vec::len);
        if matches > MATCHES_MAX {
            return Err(invalid(format!("the filters have more than {MATCHES_MAX} matches")));
        }
        results.push(found.as_deref().map_or_else(refused, matched));
        selected.extend(found.into_iter().flatten());
        // Each filter may scan every ACL.
        tokio::task::yield_now().await;
    }
    // Otherwise the command would have to copy the set.
    drop(acls);
    let selected: Vec<&Acl> = selected.iter().collect();
    jangbu_broker::acls::delete(broker, call.access(), &selected).await?;
    Ok(results)
}

fn select(acls: &AclSet, filter: &DeleteAclsFilter) -> Result<Vec<Acl>, Refusal> {
    if let Some(acl) = exact(filter) {
        return Ok(acls.contains(&acl).then_some(acl).into_iter().collect());
    }
    let codes = Codes {
        resource_type: filter.resource_type_filter,
        name: filter.resource_name_filter.as_deref(),
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: filter.operation,
        permission: filter.permission_type,
    };
    let filter = Filter::new(codes).map_err(invalid)?;
    Ok(acls.iter().filter(|acl| filter.matches(acl)).cloned().collect())
}

/// The one ACL that a filter without wildcards names, which needs no scan.
fn exact(filter: &DeleteAclsFilter) -> Option<Acl> {
    let codes = Codes {
        resource_type: filter.resource_type_filter,
        name: filter.resource_name_filter.as_deref()?,
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref()?,
        host: filter.host_filter.as_deref()?,
        operation: filter.operation,
        permission: filter.permission_type,
    };
    Acl::new(codes).ok()
}

fn matched(acls: &[Acl]) -> DeleteAclsFilterResult {
    let entry = |acl: &Acl| {
        let acl = acl.codes();
        DeleteAclsMatchingAcl::default()
            .with_error_message(None)
            .with_resource_type(acl.resource_type)
            .with_resource_name(text(acl.name))
            .with_pattern_type(acl.pattern_type)
            .with_principal(text(acl.principal))
            .with_host(text(acl.host))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission)
    };
    DeleteAclsFilterResult::default()
        .with_error_message(None)
        .with_matching_acls(acls.iter().map(entry).collect())
}

fn refused(refusal: &Refusal) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default()
        .with_error_code(refusal.code.code())
        .with_error_message(Some(text(&refusal.message)))
}

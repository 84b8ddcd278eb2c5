//! Creates, lists and deletes ACLs (KIP-140).
//!
//! Not here: the types (`acls/model.rs`).

pub(crate) mod model;

use jangbu_wire::acl::{ANY, AclOperation, AclPattern, AclPermission, AclResourceType};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::DeleteAclsMatchingAcl;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;

use crate::{Client, Error, Result};
use model::{Acl, AclFilter, AclResource};

/// ACLs in one request. Kafka refuses more than 10,000.
const CREATIONS_MAX: usize = 5000;

impl Client {
    /// Creates ACLs. One that exists already is not an error.
    ///
    /// # Errors
    /// [`Error::Broker`] for the first ACL that is refused; others may have been created. The code is `SecurityDisabled` if
    /// the broker has no authorizer, and `ClusterAuthorizationFailed` without Alter on the cluster.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<()> {
        for acls in acls.chunks(CREATIONS_MAX) {
            let request =
                CreateAclsRequest::default().with_creations(acls.iter().map(creation).collect());
            let about = || "create ACLs";
            self.retry(about, async || {
                let response = self.cluster().controller().await?.call(&request).await?;
                check_count(response.results.len(), acls.len())?;
                response.results.iter().zip(acls).try_for_each(|(result, acl)| {
                    let about = || format!("create ACL ({acl})");
                    Error::check(result.error_code, result.error_message.as_deref(), about)
                })
            })
            .await?;
        }
        Ok(())
    }

    /// The ACLs that a filter selects, sorted by resource and principal.
    ///
    /// # Errors
    /// [`Error::Broker`] with `SecurityDisabled`, or with `ClusterAuthorizationFailed` without Describe on the cluster.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>> {
        let filter = encode_filter(filter);
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(filter.resource_type_filter)
            .with_resource_name_filter(filter.resource_name_filter)
            .with_pattern_type_filter(filter.pattern_type_filter)
            .with_principal_filter(filter.principal_filter)
            .with_host_filter(filter.host_filter)
            .with_operation(filter.operation)
            .with_permission_type(filter.permission_type);
        let about = || "describe ACLs";
        let resources = self
            .retry(about, async || {
                let response = self.cluster().controller().await?.call(&request).await?;
                Error::check(response.error_code, response.error_message.as_deref(), about)?;
                Ok(response.resources)
            })
            .await?;
        let mut acls = Vec::new();
        for resource in &resources {
            acls.extend(resource.acls.iter().map(|entry| described(resource, entry)));
        }
        acls.sort();
        Ok(acls)
    }

    /// Deletes the ACLs that any of the filters selects, and returns them, sorted. If a response is lost and the request is
    /// repeated, the ACLs that the first attempt deleted are missing from the result.
    ///
    /// # Errors
    /// As [`Client::create_acls`].
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<Vec<Acl>> {
        let request =
            DeleteAclsRequest::default().with_filters(filters.iter().map(encode_filter).collect());
        let about = || "delete ACLs";
        let mut acls = self
            .retry(about, async || {
                let response = self.cluster().controller().await?.call(&request).await?;
                check_count(response.filter_results.len(), filters.len())?;
                let mut acls = Vec::new();
                for result in &response.filter_results {
                    Error::check(result.error_code, result.error_message.as_deref(), about)?;
                    for acl in &result.matching_acls {
                        Error::check(acl.error_code, acl.error_message.as_deref(), about)?;
                        acls.push(deleted(acl));
                    }
                }
                Ok(acls)
            })
            .await?;
        acls.sort();
        acls.dedup();
        Ok(acls)
    }
}

/// A missing result must not pass for a success.
pub(super) fn check_count(results: usize, expected: usize) -> Result<()> {
    if results == expected {
        return Ok(());
    }
    Err(Error::malformed("a response", format!("expected {expected} results, found {results}")))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn creation(acl: &Acl) -> AclCreation {
    AclCreation::default()
        .with_resource_type(acl.resource.kind.code())
        .with_resource_name(text(&acl.resource.name))
        .with_resource_pattern_type(acl.resource.pattern.code())
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code())
}

fn encode_filter(filter: &AclFilter) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(filter.kind.map_or(ANY, AclResourceType::code))
        .with_resource_name_filter(filter.name.as_deref().map(text))
        .with_pattern_type_filter(filter.pattern.map_or(ANY, AclPattern::code))
        .with_principal_filter(filter.principal.as_deref().map(text))
        .with_host_filter(filter.host.as_deref().map(text))
        .with_operation(filter.operation.map_or(ANY, AclOperation::code))
        .with_permission_type(filter.permission.map_or(ANY, AclPermission::code))
}

fn resource(kind: i8, name: &str, pattern: i8) -> AclResource {
    AclResource::new(AclResourceType::from_code(kind), name)
        .with_pattern(AclPattern::from_code(pattern))
}

fn described(of: &DescribeAclsResource, entry: &AclDescription) -> Acl {
    Acl {
        resource: resource(of.resource_type, &of.resource_name, of.pattern_type),
        principal: entry.principal.to_string(),
        host: entry.host.to_string(),
        operation: AclOperation::from_code(entry.operation),
        permission: AclPermission::from_code(entry.permission_type),
    }
}

fn deleted(acl: &DeleteAclsMatchingAcl) -> Acl {
    Acl {
        resource: resource(acl.resource_type, &acl.resource_name, acl.pattern_type),
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: AclOperation::from_code(acl.operation),
        permission: AclPermission::from_code(acl.permission_type),
    }
}

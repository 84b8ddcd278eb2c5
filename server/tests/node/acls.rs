//! CreateAcls, DescribeAcls and DeleteAcls: what they store, select and refuse, on one node and on three.
//!
//! Not here: what ACLs allow (`authorization_*.rs`).

use jangbu_server::Config;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;

use crate::forming::{Plan, stop_all};
use crate::harness::{Client, security, start, start_cluster_with, start_with};

const ANY: i8 = 1;
const MATCH: i8 = 2;
pub(crate) const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

/// Enforces ACLs, with every client a super user.
pub(crate) fn authorizing() -> Config {
    let mut settings = security(&["PLAINTEXT"]);
    settings.authorize = true;
    settings.super_users = vec!["User:ANONYMOUS".to_owned()];
    settings
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Allows alice to read a topic.
pub(crate) fn reading(topic: &str, pattern: i8) -> AclCreation {
    AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_resource_pattern_type(pattern)
        .with_principal(text("User:alice"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3)
}

fn filter(name: Option<&str>, pattern: i8) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(name.map(text))
        .with_pattern_type_filter(pattern)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

pub(crate) async fn create(
    client: &mut Client,
    creations: Vec<AclCreation>,
    version: i16,
) -> Vec<i16> {
    let response =
        client.ask(&CreateAclsRequest::default().with_creations(creations), version).await;
    response.results.iter().map(|result| result.error_code).collect()
}

/// The name of each resource and its number of ACLs, or the error code.
pub(crate) async fn describe(
    client: &mut Client,
    name: Option<&str>,
    pattern: i8,
    version: i16,
) -> Result<Vec<String>, i16> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(name.map(text))
        .with_pattern_type_filter(pattern)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response = client.ask(&request, version).await;
    let resources = response.resources.iter();
    match response.error_code {
        0 => Ok(resources.map(|one| format!("{} {}", one.resource_name, one.acls.len())).collect()),
        code => Err(code),
    }
}

/// The error code and the number of matches of each filter.
async fn delete(
    client: &mut Client,
    filters: Vec<DeleteAclsFilter>,
    version: i16,
) -> Vec<(i16, usize)> {
    let response = client.ask(&DeleteAclsRequest::default().with_filters(filters), version).await;
    response.filter_results.iter().map(|one| (one.error_code, one.matching_acls.len())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_are_created_selected_and_deleted_in_every_version() {
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), authorizing()).await;
    let client = &mut Client::connect(&node).await;
    for version in 1..=3 {
        let acls = vec![
            reading("orders", LITERAL),
            reading("orders", LITERAL),
            reading("orders", LITERAL).with_principal(text("User:bob")),
            reading("ord", PREFIXED),
            reading("*", LITERAL),
            reading("other", LITERAL),
        ];
        assert_eq!(create(client, acls, version).await, [0; 6]);
        let found = describe(client, Some("orders"), MATCH, version).await;
        assert_eq!(found.unwrap(), ["* 1", "ord 1", "orders 2"]);
        assert_eq!(describe(client, Some("ord"), ANY, version).await.unwrap(), ["ord 1"]);
        assert_eq!(describe(client, None, 9, version).await, Err(42));

        let exact = filter(Some("orders"), LITERAL)
            .with_resource_type_filter(2)
            .with_principal_filter(Some(text("User:bob")))
            .with_host_filter(Some(text("*")))
            .with_operation(3)
            .with_permission_type(3);
        let filters = vec![exact.clone(), filter(Some("orders"), MATCH), filter(None, 0)];
        assert_eq!(delete(client, filters, version).await, [(0, 1), (0, 4), (42, 0)]);
        assert_eq!(delete(client, vec![exact], version).await, [(0, 0)]);
        assert_eq!(describe(client, None, ANY, version).await.unwrap(), ["other 1"]);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_grant_fails_alone_and_a_useless_denial_or_an_oversized_request_changes_nothing()
{
    let dir = tempdir().unwrap();
    let node = start_with(dir.path(), authorizing()).await;
    let client = &mut Client::connect(&node).await;
    let valid = || reading("valid", LITERAL);
    let acls = vec![
        reading("", LITERAL),
        reading("t", MATCH),
        reading(&"t".repeat(2000), LITERAL),
        valid(),
        valid().with_resource_type(4),
        valid().with_principal(text("alice")),
        valid().with_operation(ANY),
    ];
    assert_eq!(create(client, acls, 3).await, [42, 42, 42, 0, 42, 42, 42]);
    let useless = reading("t", LITERAL).with_host(text("localhost")).with_permission_type(2);
    assert_eq!(create(client, vec![reading("t", LITERAL), useless], 3).await, [42, 42]);
    assert_eq!(create(client, vec![reading("t", LITERAL); 10_001], 3).await, [44; 10_001]);
    assert_eq!(describe(client, None, ANY, 3).await.unwrap(), ["valid 1"]);

    let many = (0..1000).map(|number| reading(&number.to_string(), LITERAL)).collect();
    assert_eq!(create(client, many, 3).await, [0; 1000]);
    assert_eq!(delete(client, vec![filter(None, ANY); 200], 3).await, [(42, 0); 200]);
    assert_eq!(delete(client, vec![filter(None, ANY)], 3).await, [(0, 1001)]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_authorizer_the_acl_apis_are_disabled() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let client = &mut Client::connect(&node).await;
    assert_eq!(create(client, vec![reading("t", LITERAL); 2], 3).await, [54, 54]);
    assert_eq!(describe(client, None, ANY, 3).await, Err(54));
    assert_eq!(delete(client, vec![filter(None, ANY)], 3).await, [(54, 0)]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_broker_sees_an_acknowledged_change_at_once_and_after_a_restart() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &authorizing()).await;
    for (at, name) in ["a", "b", "c"].into_iter().enumerate() {
        let one = &mut Client::connect(&nodes[at]).await;
        let next = &mut Client::connect(&nodes[(at + 1) % 3]).await;
        let acls = vec![reading(name, LITERAL), reading("deleted", LITERAL)];
        assert_eq!(create(one, acls, 3).await, [0, 0]);
        assert_eq!(delete(next, vec![filter(Some("deleted"), ANY)], 3).await, [(0, 1)]);
        assert_eq!(describe(one, None, ANY, 3).await.unwrap().len(), at + 1);
    }
    stop_all(nodes).await;
    let nodes = start_cluster_with(&plan, &authorizing()).await;
    for node in &nodes {
        let found = describe(&mut Client::connect(node).await, None, ANY, 3).await;
        assert_eq!(found.unwrap(), ["a 1", "b 1", "c 1"]);
    }
    stop_all(nodes).await;
}

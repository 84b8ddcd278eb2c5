//! AlterUserScramCredentials and DescribeUserScramCredentials: what they store and refuse, and which connections they end.
//!
//! Not here: logging in (`sasl.rs`).

use std::time::Duration;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;

use crate::forming::{Plan, stop_all};
use crate::harness::{Client, address, fetch_request, security, start, start_cluster_with};
use crate::sasl_client::{login, set_password};

const SHA_256: i8 = 1;
const SHA_512: i8 = 2;

fn set(name: &str, mechanism: i8) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion::default()
        .with_name(StrBytes::from_string(name.to_owned()))
        .with_mechanism(mechanism)
        .with_iterations(4096)
        .with_salt(vec![1; 16].into())
        .with_salted_password(vec![2; if mechanism == SHA_256 { 32 } else { 64 }].into())
}

fn unset(name: &str, mechanism: i8) -> ScramCredentialDeletion {
    ScramCredentialDeletion::default()
        .with_name(StrBytes::from_string(name.to_owned()))
        .with_mechanism(mechanism)
}

/// The error codes, in the order of the users' names.
async fn alter(
    client: &mut Client,
    deletions: Vec<ScramCredentialDeletion>,
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Vec<i16> {
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(deletions)
        .with_upsertions(upsertions);
    client.ask(&request, 0).await.results.iter().map(|result| result.error_code).collect()
}

/// Each user's name, error code, mechanisms and iterations; all users if none is named.
async fn describe(client: &mut Client, names: &[&'static str]) -> Vec<String> {
    let names = names.iter().map(|name| UserName::default().with_name((*name).into()));
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(names.collect()));
    let results = client.ask(&request, 0).await.results;
    let lines = results.iter().map(|user| {
        let infos = user.credential_infos.iter().map(|info| (info.mechanism, info.iterations));
        format!("{} {} {:?}", user.user, user.error_code, infos.collect::<Vec<_>>())
    });
    lines.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_exists_from_its_first_credential_to_its_last_across_restarts() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let client = &mut Client::connect(&node).await;
    assert_eq!(alter(client, vec![], vec![set("a", SHA_256), set("b", SHA_256)]).await, [0, 0]);
    let stronger = set("a", SHA_512).with_iterations(16_384);
    assert_eq!(alter(client, vec![unset("b", SHA_256)], vec![stronger]).await, [0, 0]);
    node.shutdown().await;

    let node = start(dir.path()).await;
    let client = &mut Client::connect(&node).await;
    let expected = ["a 0 [(1, 4096), (2, 16384)]", "b 91 []"];
    assert_eq!(describe(client, &["a", "b"]).await, expected);
    assert_eq!(describe(client, &["a", "a"]).await, ["a 92 []"]);
    assert_eq!(alter(client, vec![unset("a", SHA_256)], vec![]).await, [0]);
    assert_eq!(describe(client, &[]).await, ["a 0 [(2, 16384)]"]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_change_gets_kafkas_error_and_fails_alone() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let client = &mut Client::connect(&node).await;
    let user = || set("u", SHA_256);
    for (invalid, code) in [
        (vec![set("", SHA_256)], 93),
        (vec![set(&"u".repeat(256), SHA_256)], 93),
        (vec![set("u", 0)], 33),
        (vec![user().with_iterations(4095)], 93),
        (vec![user().with_iterations(16_385)], 93),
        (vec![user().with_iterations(-1)], 93),
        (vec![user().with_salt(Vec::new().into())], 93),
        (vec![user().with_salt(vec![1; 129].into())], 93),
        (vec![user().with_salted_password(Vec::new().into())], 93),
        (vec![user(), set("u", SHA_512)], 92),
    ] {
        let upsertions = [invalid.clone(), vec![set("valid", SHA_256)]].concat();
        assert_eq!(alter(client, vec![], upsertions).await, [code, 0], "{invalid:?}");
    }
    let missing = vec![unset("u", SHA_256), unset("valid", SHA_512)];
    assert_eq!(alter(client, missing, vec![]).await, [91, 91]);
    assert_eq!(
        alter(client, vec![unset("valid", SHA_256)], vec![set("valid", SHA_512)]).await,
        [92]
    );
    assert_eq!(alter(client, vec![], vec![user(); 10_001]).await, [44]);
    assert_eq!(describe(client, &[]).await, ["valid 0 [(1, 4096)]"]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credential_set_through_one_broker_can_be_deleted_at_once_through_another() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &security(&["PLAINTEXT"])).await;
    for at in 0..3 {
        let one = &mut Client::connect(&nodes[at]).await;
        let next = &mut Client::connect(&nodes[(at + 1) % 3]).await;
        assert_eq!(alter(one, vec![], vec![set("a", SHA_512)]).await, [0]);
        assert_eq!(alter(next, vec![unset("a", SHA_512)], vec![]).await, [0]);
        assert_eq!(describe(one, &["a"]).await, ["a 91 []"]);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_change_counts_the_connections_of_all_brokers_and_a_deletion_ends_them() {
    const TAG_CONNECTIONS: i32 = 27_234;
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &security(&["PLAINTEXT", "SASL_PLAINTEXT"])).await;
    let admin = &mut Client::connect_to(address(&nodes[0], "PLAINTEXT")).await;
    admin.create_topic("t", 1).await;
    set_password(admin, "a", "old").await;
    let mut open = Vec::new();
    for node in &nodes {
        // The broker catches up with the controller before it responds.
        describe(&mut Client::connect_to(address(node, "PLAINTEXT")).await, &["a"]).await;
        open.push(login(address(node, "SASL_PLAINTEXT"), "a", "old").await);
    }
    set_password(admin, "a", "new").await;
    let request = AlterUserScramCredentialsRequest::default()
        .with_unknown_tagged_field(TAG_CONNECTIONS, "a".into());
    let counted = admin.ask(&request, 0).await.unknown_tagged_fields;
    assert_eq!(counted[&TAG_CONNECTIONS][..], 3_u64.to_be_bytes());

    // The leader's connection waits for records, and the others are idle after their errors.
    for client in &mut open {
        client.send(&fetch_request("t", 0, 1, Duration::from_secs(3600)), 12).await;
    }
    assert_eq!(alter(admin, vec![unset("a", SHA_512)], vec![]).await, [0]);
    set_password(admin, "a", "old").await;
    for mut client in open {
        let closed = async { while client.receive_frame().await.is_some() {} };
        tokio::time::timeout(Duration::from_secs(30), closed).await.expect("the connection ends");
    }
    stop_all(nodes).await;
}

//! Client quotas: they are kept, told, and held to by rests that responses announce.

use std::time::{Duration, Instant};

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest, MetadataRequest,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;

use super::harness::{
    Client, FETCH_VERSION, NO_SEQUENCE, PRODUCE_VERSION, batch, fetch_request, http_get,
    produce_request, start,
};

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Sets a quota of an entity, or takes it away; the error code.
pub(crate) async fn alter(
    client: &mut Client,
    of: &[(&str, Option<&str>)],
    key: &str,
    limit: Option<f64>,
) -> i16 {
    try_alter(client, of, key, limit).await.0
}

/// The same, with the error message.
pub(crate) async fn try_alter(
    client: &mut Client,
    of: &[(&str, Option<&str>)],
    key: &str,
    limit: Option<f64>,
) -> (i16, String) {
    let part = |(kind, name): &(&str, Option<&str>)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
    };
    let op = OpData::default()
        .with_key(text(key))
        .with_value(limit.unwrap_or_default())
        .with_remove(limit.is_none());
    let entry = EntryData::default().with_entity(of.iter().map(part).collect()).with_ops(vec![op]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let entry = client.ask(&request, 1).await.entries.remove(0);
    (entry.error_code, entry.error_message.unwrap_or_default().to_string())
}

/// All quotas: entity and limits as text.
pub(crate) async fn told(client: &mut Client) -> Vec<String> {
    let response = client.ask(&DescribeClientQuotasRequest::default(), 1).await;
    assert_eq!(response.error_code, 0);
    let shown = response.entries.unwrap().into_iter().map(|entry| {
        let parts = entry.entity.iter().map(|part| {
            let name = part.entity_name.as_deref().unwrap_or("<default>");
            format!("{}={name}", &*part.entity_type)
        });
        let values = entry.values.iter().map(|value| format!("{}:{}", &*value.key, value.value));
        parts.chain(values).collect::<Vec<_>>().join(" ")
    });
    let mut shown: Vec<String> = shown.collect();
    shown.sort_unstable();
    shown
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_are_kept_over_a_restart_and_told() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let named = [("client-id", Some("c"))];
    let both = [("user", None), ("client-id", Some("c"))];
    assert_eq!(alter(&mut client, &named, "producer_byte_rate", Some(1024.0)).await, 0);
    assert_eq!(alter(&mut client, &named, "request_percentage", Some(12.5)).await, 0);
    assert_eq!(alter(&mut client, &both, "consumer_byte_rate", Some(5.0)).await, 0);
    assert_eq!(alter(&mut client, &both, "producer_byte_rate", None).await, 0, "it had none");
    assert_eq!(alter(&mut client, &[("ip", None)], "connection_creation_rate", Some(9.0)).await, 0);
    assert_eq!(alter(&mut client, &named, "producer_byte_rate", Some(-1.0)).await, 42);
    assert_eq!(alter(&mut client, &named, "controller_mutation_rate", None).await, 0);
    let expected = [
        "client-id=c producer_byte_rate:1024 request_percentage:12.5",
        "ip=<default> connection_creation_rate:9",
        "user=<default> client-id=c consumer_byte_rate:5",
    ];
    assert_eq!(told(&mut client).await, expected);
    node.shutdown().await;

    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    assert_eq!(told(&mut client).await, expected);
    let any =
        ComponentData::default().with_entity_type(text("user")).with_match_type(2).with_match(None);
    let request = DescribeClientQuotasRequest::default().with_components(vec![any]);
    assert_eq!(client.ask(&request, 0).await.entries.unwrap().len(), 1);
    assert_eq!(alter(&mut client, &both, "consumer_byte_rate", None).await, 0);
    assert_eq!(told(&mut client).await, expected[..2]);
    node.shutdown().await;
}

/// Takes some more than 900 bytes again and again by `take`, which returns for how long it has to rest, of a quota of 1000 bytes a
/// second: the first pause, and when what it is for was asked.
async fn until_told_to_rest(mut take: impl AsyncFnMut() -> i32) -> (u64, Instant) {
    let (begun, mut taken) = (Instant::now(), 0);
    loop {
        let asked = Instant::now();
        let pause = u64::try_from(take().await).unwrap();
        taken += 1;
        if pause > 0 {
            assert!(
                taken >= 10,
                "{taken} times are no ten seconds' worth, which is allowed at once"
            );
            assert!(pause < 2_100, "{pause} ms");
            return (pause, asked);
        }
        // While time goes on, more is allowed.
        let allowed = 10_000 + begun.elapsed().as_millis();
        assert!(taken * 900 <= allowed, "{taken} times without a rest");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_beyond_its_quota_is_told_to_rest_and_is_not_read_meanwhile() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    // Ten seconds of it are allowed at once.
    assert_eq!(
        alter(&mut client, &[("client-id", Some("test"))], "producer_byte_rate", Some(1000.0))
            .await,
        0
    );
    let value = "x".repeat(900);
    let request = produce_request("t", 0, batch(&[&value], NO_SEQUENCE));
    let (pause, begun) = until_told_to_rest(async || {
        let response = client.ask(&request, PRODUCE_VERSION).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "it is stored");
        response.throttle_time_ms
    })
    .await;
    client.ask(&MetadataRequest::default(), 9).await;
    assert!(begun.elapsed() >= Duration::from_millis(pause), "it rested");
    let (_, page) = http_get(&node, "/metrics").await;
    assert!(page.contains("jangbu_quota_throttled_total{quota=\"produce\"} 1\n"), "{page}");
    assert_eq!(
        alter(&mut client, &[("client-id", Some("test"))], "producer_byte_rate", None).await,
        0
    );
    assert_eq!(client.ask(&request, PRODUCE_VERSION).await.throttle_time_ms, 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_beyond_its_quota_gets_its_records_and_is_told_to_rest() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    let value = "x".repeat(900);
    client.produce("t", 0, batch(&[&value], NO_SEQUENCE)).await;
    assert_eq!(
        alter(&mut client, &[("user", Some("ANONYMOUS"))], "consumer_byte_rate", Some(1000.0))
            .await,
        0
    );
    let request = fetch_request("t", 0, 1, Duration::ZERO);
    until_told_to_rest(async || {
        let response = client.ask(&request, FETCH_VERSION).await;
        let records = response.responses[0].partitions[0].records.as_ref().map_or(0, |r| r.len());
        assert!(records > 900, "records come all the same");
        response.throttle_time_ms
    })
    .await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn time_is_counted_against_the_quota_of_requests_and_responses_tell_the_rest() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    assert_eq!(
        alter(&mut client, &[("client-id", None)], "request_percentage", Some(0.000_001)).await,
        0
    );
    let request = produce_request("t", 0, batch(&["x"], NO_SEQUENCE));
    let begun = Instant::now();
    // Any request takes more than that, and a second is the most.
    assert_eq!(client.ask(&MetadataRequest::default(), 9).await.throttle_time_ms, 1_000);
    let produced = client.ask(&request, PRODUCE_VERSION).await;
    assert_eq!(produced.throttle_time_ms, 1_000, "it does not stand first there");
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0, "it is stored");
    assert!(begun.elapsed() >= Duration::from_secs(1), "it rested");
    let (_, page) = http_get(&node, "/metrics").await;
    assert!(!page.contains("jangbu_quota_throttled_total{quota=\"request\"} 0\n"), "{page}");
    node.shutdown().await;
}

//! Client metrics (KIP-714): subscriptions as configs, the two telemetry APIs, and pushed metrics on `/metrics`.
//!
//! The rules that depend on the clock are unit tests of `server/broker/src/telemetry.rs`; real clients are in `clients/java/tools.sh`.

use jangbu_engine::records::codec::{Compression, compress, number};
use jangbu_server::Node;
use kafka_protocol::messages::{
    ApiVersionsRequest, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
    ListConfigResourcesRequest, PushTelemetryRequest,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;
use uuid::Uuid;

use super::configs::{BROKER, SET, described, edit, set};
use super::forming::{Plan, stop_all};
use super::harness::{Client, start};
use super::metrics::{series, whole_samples};
use super::replication::until;

const CLIENT_METRICS: i8 = 16;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;
const UNSUPPORTED_COMPRESSION_TYPE: i16 = 76;
const INVALID_RECORD: i16 = 87;
const THROTTLING_QUOTA_EXCEEDED: i16 = 89;
const UNKNOWN_SUBSCRIPTION_ID: i16 = 117;
const TELEMETRY_TOO_LARGE: i16 = 118;

/// Sets configs of a subscription.
async fn subscribe(client: &mut Client, name: &str, configs: &[(&str, &str)]) {
    let edits: Vec<_> = configs.iter().map(|(name, value)| (*name, SET, *value)).collect();
    assert_eq!(edit(client, CLIENT_METRICS, name, &edits).await, (0, String::new()));
}

async fn listed(client: &mut Client) -> Vec<String> {
    let response = client.ask(&ListConfigResourcesRequest::default(), 0).await;
    response.config_resources.iter().map(|found| found.resource_name.to_string()).collect()
}

async fn get(client: &mut Client, instance: Uuid) -> GetTelemetrySubscriptionsResponse {
    let request = GetTelemetrySubscriptionsRequest::default().with_client_instance_id(instance);
    client.ask(&request, 0).await
}

fn requested(response: &GetTelemetrySubscriptionsResponse) -> (Vec<&str>, i32) {
    (
        response.requested_metrics.iter().map(|name| name.as_str()).collect(),
        response.push_interval_ms,
    )
}

/// The first push of a new instance.
async fn first_push(client: &mut Client, payload: Vec<u8>) -> PushTelemetryRequest {
    let terms = get(client, Uuid::nil()).await;
    PushTelemetryRequest::default()
        .with_client_instance_id(terms.client_instance_id)
        .with_subscription_id(terms.subscription_id)
        .with_metrics(payload.into())
}

async fn push(client: &mut Client, request: &PushTelemetryRequest) -> i16 {
    client.ask(request, 0).await.error_code
}

fn nested(field: u32, parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::bytes::encode(field, &parts.concat(), &mut bytes);
    bytes
}

/// An OTLP message with one data point: of a monotonic delta sum if the name ends with `.total`, else of a gauge.
fn metric(name: &str, topic: &str, value: f64) -> Vec<u8> {
    let text = nested(2, &[&nested(1, &[topic.as_bytes()])]);
    let attribute = nested(7, &[&nested(1, &[b"topic"]), &text]);
    let point = nested(1, &[&[0x21], &value.to_le_bytes(), &attribute]);
    let data = match name.ends_with(".total") {
        true => nested(7, &[&point, &[0x10, 1, 0x18, 1]]),
        false => nested(5, &[&point]),
    };
    nested(1, &[&nested(2, &[&nested(2, &[&nested(1, &[name.as_bytes()]), &data])])])
}

/// The pushed series, without their random instance ID.
async fn pushed(node: &Node) -> Vec<String> {
    let without_id = |line: String| {
        let (before, after) = line.split_once("client_instance_id=\"").unwrap();
        format!("{before}{}", &after[24..])
    };
    series(node, "jangbu_client_metric_").await.into_iter().map(without_id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_is_validated_stored_described_and_deleted() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    subscribe(&mut client, "s", &[("metrics", "a. , b.")]).await;
    for (name, change, code, message) in [
        ("", ("metrics", SET, "a"), INVALID_REQUEST, "Subscription name can't be empty"),
        ("s", ("foo", SET, "1"), INVALID_REQUEST, "Unknown client metrics configuration: foo"),
        ("s", ("interval.ms", SET, "99"), INVALID_REQUEST, "must be between 100 and 3600000"),
        ("s", ("interval.ms", SET, "3600001"), INVALID_REQUEST, "must be between 100 and"),
        ("s", ("interval.ms", SET, "soon"), INVALID_CONFIG, "Not a number of type INT"),
        ("s", ("interval.ms", APPEND, "100"), INVALID_CONFIG, "its type is not LIST"),
        ("s", ("metrics", SET, "a,,b"), INVALID_CONFIG, "values must not be empty"),
        ("s", ("match", SET, "client_id=a=b"), INVALID_CONFIG, "Illegal client matching pattern"),
    ] {
        let response = edit(&mut client, CLIENT_METRICS, name, &[change]).await;
        assert!(response.0 == code && response.1.contains(message), "{change:?}: {response:?}");
    }
    assert_eq!(edit(&mut client, CLIENT_METRICS, "s", &[("metrics", APPEND, "c.")]).await.0, 0);
    node.shutdown().await;

    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    assert_eq!(listed(&mut client).await, ["s"]);
    assert_eq!(described(&mut client, CLIENT_METRICS, "s", "metrics").await, "a.,b.,c./7");
    assert_eq!(described(&mut client, CLIENT_METRICS, "s", "interval.ms").await, "300000/5");
    assert_eq!(edit(&mut client, CLIENT_METRICS, "s", &[("metrics", DELETE, "")]).await.0, 0);
    assert_eq!(listed(&mut client).await, [""; 0]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_gets_the_union_of_the_subscriptions_that_match_it() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let hello = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("lib"))
        .with_client_software_version(StrBytes::from_static_str("2.1"));
    client.ask(&hello, 3).await;
    let first = get(&mut client, Uuid::nil()).await;
    let instance = first.client_instance_id;
    assert_eq!((requested(&first), instance.is_nil()), ((vec![], 300_000), false));
    assert_eq!(get(&mut client, instance).await.error_code, THROTTLING_QUOTA_EXCEEDED);

    let software = "client_software_name=lib,client_software_version=2\\..*";
    subscribe(&mut client, "a", &[("metrics", "a."), ("match", software)]).await;
    let source = "client_id=te.t,client_source_address=127.0.0.1,client_source_port=\\d+";
    let configs = [("metrics", "b."), ("match", source), ("interval.ms", "200000")];
    subscribe(&mut client, "b", &configs).await;
    let configs = [("metrics", "c."), ("match", "client_id=tes"), ("interval.ms", "100")];
    subscribe(&mut client, "c", &configs).await;
    assert_eq!(requested(&get(&mut client, instance).await), (vec!["a.", "b."], 200_000));
    let unnamed = get(&mut Client::connect(&node).await, Uuid::nil()).await;
    assert_eq!(requested(&unnamed), (vec!["b."], 200_000));

    let only_one = "client_instance_id=AAAAAAAAAAAAAAAAAAAABw";
    subscribe(&mut client, "d", &[("metrics", "*"), ("match", only_one)]).await;
    assert_eq!(requested(&get(&mut client, Uuid::from_u128(7)).await).0, ["*"]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_pushes_get_kafkas_error_codes_and_leave_no_series() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let client = &mut Client::connect(&node).await;
    subscribe(client, "s", &[("metrics", "*")]).await;
    let good = || metric("m", "t", 1.0);
    let request = first_push(client, good()).await.with_client_instance_id(Uuid::nil());
    assert_eq!(push(client, &request).await, INVALID_REQUEST);
    let mut request = first_push(client, good()).await;
    request.subscription_id ^= 1;
    assert_eq!(push(client, &request).await, UNKNOWN_SUBSCRIPTION_ID);
    assert_eq!(get(client, request.client_instance_id).await.error_code, 0, "not throttled");
    for (codec, payload, code) in [
        (9, good(), UNSUPPORTED_COMPRESSION_TYPE),
        (1, good(), INVALID_RECORD),
        (0, [good(), vec![0xff]].concat(), INVALID_RECORD),
        (0, vec![0; (1 << 20) + 1], TELEMETRY_TOO_LARGE),
    ] {
        let request = first_push(client, payload).await.with_compression_type(codec);
        assert_eq!(push(client, &request).await, code);
    }
    let request = first_push(client, Vec::new()).await;
    assert_eq!(push(client, &request).await, 0);
    assert_eq!(push(client, &request).await, THROTTLING_QUOTA_EXCEEDED);
    let last = request.with_terminating(true);
    assert_eq!((push(client, &last).await, push(client, &last).await), (0, INVALID_REQUEST));
    assert_eq!(pushed(&node).await, [""; 0]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_codec_is_accepted_up_to_the_decompressed_limit() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let client = &mut Client::connect(&node).await;
    subscribe(client, "s", &[("metrics", "*")]).await;
    let (gzip, lz4) = (Compression::Gzip { level: 1 }, Compression::Lz4 { level: 1 });
    for codec in [gzip, Compression::Snappy, lz4, Compression::Zstd { level: 1 }] {
        for (plain, code) in [(metric("m", "t", 1.0), 0), (vec![0; 2 << 20], TELEMETRY_TOO_LARGE)] {
            let mut payload = Vec::new();
            compress(codec, &plain, &mut payload).unwrap();
            let mut request = first_push(client, payload).await;
            request.compression_type = number(codec).unwrap().cast_signed();
            assert_eq!(push(client, &request).await, code, "{codec:?}");
        }
    }
    assert_eq!(pushed(&node).await.len(), 4);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requested_metrics_are_exported_up_to_the_series_limit() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let client = &mut Client::connect(&node).await;
    subscribe(client, "s", &[("metrics", "a.")]).await;
    let payload = |rate, sent| {
        let unwanted = [metric("b.rate", "t", 1.0), metric("a.empty", "t", f64::NAN)].concat();
        [metric("a.rate", "\"\n", rate), metric("a.total", "t", sent), unwanted].concat()
    };
    let request = first_push(client, payload(9.0, 3.0)).await;
    assert_eq!(push(client, &request).await, 0);
    let last = request.with_metrics(payload(0.5, 4.0).into()).with_terminating(true);
    assert_eq!(push(client, &last).await, 0);
    assert_eq!(
        pushed(&node).await,
        [
            r#"jangbu_client_metric_total{name="a.total",client_id="test",topic="t"} 7"#,
            r#"jangbu_client_metric_value{name="a.rate",client_id="test",topic="\"\n"} 0.5"#,
        ]
    );
    set(client, BROKER, "", "jangbu.metrics.max.series", "3").await;
    let request = first_push(client, payload(1.0, 1.0)).await;
    assert_eq!(push(client, &request).await, 0);
    for (limit, shown) in [("3", 3), ("1", 1)] {
        set(client, BROKER, "", "jangbu.metrics.max.series", limit).await;
        let omitted = whole_samples(&node).await["jangbu_metrics_series_omitted{kind=\"client\"}"];
        assert_eq!((i64::try_from(pushed(&node).await.len()), omitted), (Ok(shown), 4 - shown));
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_and_its_id_are_valid_on_every_node() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    let client = &mut Client::connect(&nodes[1]).await;
    subscribe(client, "s", &[("metrics", "*")]).await;
    let request = first_push(client, metric("m", "t", 1.0)).await;
    for node in &nodes {
        let client = &mut Client::connect(node).await;
        until("the subscription", async || (listed(client).await == ["s"]).then_some(())).await;
        assert_eq!((push(client, &request).await, pushed(node).await.len()), (0, 1));
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_telemetry_apis_are_advertised_only_while_a_subscription_exists() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    let advertised = async |client: &mut Client| {
        let apis = client.ask(&ApiVersionsRequest::default(), 0).await.api_keys;
        apis.iter().filter(|api| matches!(api.api_key, 71 | 72)).count()
    };
    assert_eq!(advertised(&mut client).await, 0);
    subscribe(&mut client, "s", &[("metrics", "*")]).await;
    assert_eq!(advertised(&mut client).await, 2);
    assert_eq!(edit(&mut client, CLIENT_METRICS, "s", &[("metrics", DELETE, "")]).await.0, 0);
    assert_eq!(advertised(&mut client).await, 0);
    assert_eq!(get(&mut client, Uuid::nil()).await.error_code, 0, "connected clients still ask");
    node.shutdown().await;
}

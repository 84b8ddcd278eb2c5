//! What is added to sent records, and the parent of a received record's span, with the OpenTelemetry SDK.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use opentelemetry::trace::{SpanKind, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanProcessor};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::{DefaultGuard, set_default};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Identity, SubscriberExt};

use super::*;
use crate::mock::Mock;
use crate::{Client, Config, ProducerConfig};

const FOREIGN: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

#[derive(Debug, Clone, Default)]
struct Ended(Arc<Mutex<Vec<SpanData>>>);

impl SpanProcessor for Ended {
    fn on_start(&self, _: &mut opentelemetry_sdk::trace::Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.0.lock().unwrap().push(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// A subscriber that has all spans, and whose OpenTelemetry layer has those from `INFO` on.
fn install() -> (DefaultGuard, Ended) {
    let ended = Ended::default();
    let tracer =
        SdkTracerProvider::builder().with_span_processor(ended.clone()).build().tracer("t");
    let layer = tracing_opentelemetry::layer().with_tracer(tracer).with_filter(LevelFilter::INFO);
    let others = Identity::new().with_filter(LevelFilter::TRACE);
    (set_default(Registry::default().with(layer).with(others)), ended)
}

fn sent(record: Record) -> Record {
    inject(&[record])[0].clone()
}

fn received(record: Record) -> Received {
    Received { topic: "orders".into(), partition: 1, offset: 2, record }
}

#[test]
fn the_span_of_a_received_record_is_a_child_of_its_senders() {
    let (_guard, ended) = install();
    let upstream = Record::default().with_header(PARENT, FOREIGN).with_header(STATE, "a=b");
    let record = received(upstream).span().in_scope(|| {
        // The layer does not have this span.
        logging::debug_span!("detail").in_scope(|| sent(Record::default()))
    });
    assert_eq!(text(&record, STATE), Some("a=b"));
    logging::info_span!("unrelated").in_scope(|| received(record).span().in_scope(|| ()));

    let [sender, child, _] = &ended.0.lock().unwrap().clone()[..] else { panic!("{ended:?}") };
    assert_eq!(sender.parent_span_id.to_string(), "00f067aa0ba902b7");
    assert_eq!(child.parent_span_id, sender.span_context.span_id());
    assert_eq!(child.span_context.trace_id().to_string(), "4bf92f3577b34da6a3ce929d0e0e4736");
    assert_eq!((&*child.name, &child.span_kind), ("process orders", &SpanKind::Consumer));
}

#[test]
fn nothing_is_added_without_a_span_or_without_the_layer() {
    let is_untouched = || matches!(inject(&[Record::default()]), Cow::Borrowed(_));
    let _guard = install();
    assert!(is_untouched());
    let _guard = set_default(Registry::default());
    let _active = Record::default().with_header(PARENT, FOREIGN).trace_context().unwrap().attach();
    assert!(logging::info_span!("copy").in_scope(is_untouched));
}

#[test]
fn a_valid_parent_is_kept_and_a_malformed_one_is_ignored() {
    let _guard = install();
    let _span = logging::info_span!("forward").entered();
    let with = |parent: &[u8]| {
        Record::default().with_header(PARENT, parent.to_vec()).with_header(STATE, "=,\u{0}é")
    };
    for parent in [FOREIGN.to_owned(), FOREIGN.replacen("00", "01", 1) + "-more"] {
        let record = with(parent.as_bytes());
        assert!(record.trace_context().is_some());
        assert_eq!(sent(record.clone()), record);
    }
    let malformed = [
        FOREIGN.to_uppercase(),
        FOREIGN.to_owned() + "-more",
        FOREIGN.replacen("00", "ff", 1),
        FOREIGN.replace("-4b", "-+b"),
        FOREIGN.replace("00f067aa0ba902b7", "0000000000000000"),
    ];
    let truncated = (0..FOREIGN.len()).map(|end| &FOREIGN.as_bytes()[..end]);
    for parent in malformed.iter().map(String::as_bytes).chain(truncated).chain([&[0xff][..]]) {
        assert!(with(parent).trace_context().is_none(), "{parent:?}");
        assert_eq!(sent(with(parent)), sent(Record::default()));
    }
}

#[tokio::test]
async fn single_and_batched_sends_carry_the_header() {
    let [broker] = Mock::cluster().await;
    let client = Client::connect(Config::for_brokers(&broker.address())).await.unwrap();
    let _guard = install();
    let mut sizes = Vec::new();
    for (span, is_batch) in [Span::none(), logging::info_span!("send")]
        .into_iter()
        .flat_map(|span| [(span.clone(), false), (span, true)])
    {
        let producer = client.producer(ProducerConfig::default());
        let sending = async {
            match is_batch {
                true => drop(producer.send_batch("t", None, &[Record::default()]).await.unwrap()),
                false => drop(producer.send("t", Record::default()).await.unwrap()),
            }
        };
        tracing::Instrument::instrument(sending, span).await;
        let _ = producer.close().await;
        sizes.push(producer.stats().bytes);
    }
    let added = (PARENT.len() + FOREIGN.len()) as u64;
    assert!(sizes[2] > sizes[0] + added && sizes[3] > sizes[1] + added, "{sizes:?}");
}

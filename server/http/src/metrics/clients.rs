//! The metrics that clients have pushed to this node (KIP-714).
//!
//! The client's metric name is a label, so that a client can neither add a metric family nor imitate one of the broker's.

use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;

use super::Sources;
use super::families::{Family, counter, gauge};
use super::page::Page;
use jangbu_broker::Broker;
use jangbu_broker::telemetry::{Samples, instance_name};

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_client_instances",
        "Client instances in this node's telemetry cache, with or without a subscription.",
        |from, page| page.value(from.clients.instances.len() as u64),
    ),
    gauge(
        "jangbu_client_metric_value",
        "Last value of a gauge or non-monotonic sum pushed by a client, by name, client_id, \
         client_instance_id and the metric's own attributes.",
        |from, page| each(from, page, false),
    )
    .labels(&["name", "client_id", "client_instance_id"]),
    counter(
        "jangbu_client_metric_total",
        "Running total of a monotonic sum pushed by a client, with the same labels.",
        |from, page| each(from, page, true),
    )
    .labels(&["name", "client_id", "client_instance_id"]),
];

/// The client instances of one scrape.
pub(super) struct Clients {
    instances: Vec<(Uuid, Arc<Samples>)>,
    /// Series that exceeded a limit.
    pub(super) omitted: usize,
}

impl Clients {
    pub(super) fn read(broker: &Broker, series_max: usize) -> Self {
        let instances = broker.telemetry.samples(Instant::now());
        let stored: usize = instances.iter().map(|(_, samples)| samples.values.len()).sum();
        let dropped: usize = instances.iter().map(|(_, samples)| samples.omitted).sum();
        // More are stored than allowed after the limit was lowered.
        Self { instances, omitted: dropped + stored.saturating_sub(series_max) }
    }
}

fn each(from: &Sources<'_>, page: &mut Page, is_counter: bool) {
    let mut series_left = from.series_max;
    for (id, samples) in from.clients.instances.iter().filter(|(_, s)| !s.values.is_empty()) {
        let instance = instance_name(*id);
        let shown = samples.values.iter().take(series_left);
        series_left -= shown.len();
        for (series, value) in shown.filter(|(series, _)| series.is_counter == is_counter) {
            let labels = [series.name.as_str(), samples.client_id.as_str(), instance.as_str()];
            let attributes: Vec<_> =
                series.labels.iter().map(|(key, text)| (key.as_str(), text.as_str())).collect();
            page.sample("", &labels, &attributes, value);
        }
    }
}

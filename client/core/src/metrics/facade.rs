//! Labelled metrics for the recorder of the `metrics` crate. `client/README.md` lists them.
//!
//! Invariant: a label is a client id, a broker's address, an API, a group, a topic or a partition; never a key or an error.

use std::collections::BTreeMap;

use metrics::{Gauge, Label, counter, gauge, histogram};

use super::{Count, Event, Subject};
use crate::{ConsumerStatus, TopicPartition};

fn label(name: &'static str, value: &str) -> Label {
    Label::new(name, value.to_owned())
}

fn labels(client_id: &str, subject: Subject<'_>) -> Vec<Label> {
    let own = match subject {
        Subject::Broker(address) => label("broker", address),
        Subject::Topic(topic) => label("topic", topic),
        Subject::Group(group) => label("group", group),
    };
    vec![label("client_id", client_id), own]
}

pub(super) fn record(client_id: &str, subject: Subject<'_>, event: Event) {
    let mut labels = labels(client_id, subject);
    match event {
        Event::Count(what, by) => counter!(full_name(what), labels).increment(by),
        Event::Response { api, took } => {
            labels.push(Label::from_static_parts("api", api));
            histogram!("jangbu_client_request_duration_seconds", labels).record(took);
        }
        Event::Delivered(took) => {
            histogram!("jangbu_client_delivery_duration_seconds", labels).record(took);
        }
        Event::Rebalanced(took) => {
            histogram!("jangbu_client_rebalance_duration_seconds", labels).record(took);
        }
    }
}

fn full_name(what: Count) -> String {
    format!("jangbu_client_{}", what.name())
}

pub(crate) fn connected(client_id: &str, is_connected: bool) {
    let labels = vec![label("client_id", client_id)];
    gauge!("jangbu_client_connected", labels).set(u8::from(is_connected));
}

/// The gauges of one consumer's partitions. Those of a partition that it no longer has are set to zero.
#[derive(Debug, Default)]
pub(crate) struct PartitionGauges(BTreeMap<TopicPartition, Gauges>);

#[derive(Debug)]
struct Gauges {
    assigned: Gauge,
    lag: Gauge,
    held: Gauge,
}

impl Drop for Gauges {
    fn drop(&mut self) {
        [&self.assigned, &self.lag, &self.held].into_iter().for_each(|gauge| gauge.set(0));
    }
}

impl PartitionGauges {
    #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
    pub(crate) fn update(&mut self, client_id: &str, group: &str, status: &ConsumerStatus) {
        self.0.retain(|place, _| status.partition(&place.topic, place.partition).is_some());
        for partition in &status.partitions {
            let place = &partition.partition;
            let gauges = self.0.entry(place.clone()).or_insert_with(|| {
                let mut labels = labels(client_id, Subject::Group(group));
                labels.push(label("topic", &place.topic));
                labels.push(Label::new("partition", place.partition.to_string()));
                Gauges {
                    assigned: gauge!("jangbu_client_partition_assigned", labels.clone()),
                    lag: gauge!("jangbu_client_consumer_lag_records", labels.clone()),
                    held: gauge!("jangbu_client_commit_held_seconds", labels),
                }
            });
            gauges.assigned.set(1);
            gauges.lag.set(partition.lag.unwrap_or(0) as f64);
            gauges.held.set(partition.commit_held_for);
        }
    }
}

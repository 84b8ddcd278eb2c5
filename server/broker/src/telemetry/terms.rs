//! What one client instance is asked to push: the union of the subscriptions that match it.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use uuid::Uuid;

use jangbu_base::config::kafka::{ALL_METRICS, INTERVAL_MS_DEFAULT, Selectors};
use jangbu_base::protocol::bytes_in_json::base64;
use jangbu_controller::Subscriptions;

/// The metrics and the push interval of one client instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms {
    pub instance: Uuid,
    pub subscription_id: i32,
    pub interval_ms: u32,
    /// Prefixes of metric names, or only [`ALL_METRICS`].
    pub metrics: BTreeSet<String>,
}

impl Terms {
    /// Combines the subscriptions that match `client`. As in Kafka, the interval is never above the default.
    pub fn new(instance: Uuid, client: &Selectors<'_>, all: &Subscriptions) -> Self {
        let (mut metrics, mut interval_ms) = (BTreeSet::new(), INTERVAL_MS_DEFAULT);
        for subscription in all.values().filter(|subscription| subscription.matches(client)) {
            metrics.extend(subscription.metrics().map(str::to_owned));
            interval_ms = interval_ms.min(subscription.interval_ms());
        }
        if metrics.contains(ALL_METRICS) {
            metrics.retain(|prefix| prefix == ALL_METRICS);
        }
        let mut crc = crc32c::crc32c(instance.as_bytes());
        crc = crc32c::crc32c_append(crc, &interval_ms.to_be_bytes());
        for prefix in &metrics {
            crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, prefix.as_bytes()), b",");
        }
        Self { instance, subscription_id: crc.cast_signed(), interval_ms, metrics }
    }

    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.into())
    }

    /// Whether the metric `name` was requested. Takes a few lookups, however many prefixes there are.
    pub(super) fn requests(&self, name: &str) -> bool {
        let mut head = name;
        // A prefix of the name is the last entry up to `head`, or a prefix of what the two have in common.
        while let Some(entry) =
            self.metrics.range::<str, _>((Bound::Unbounded, Bound::Included(head))).next_back()
        {
            if head.starts_with(entry.as_str()) {
                return true;
            }
            let common = head.chars().zip(entry.chars()).take_while(|(a, b)| a == b);
            head = &head[..common.map(|(letter, _)| letter.len_utf8()).sum()];
        }
        self.metrics.contains(ALL_METRICS)
    }
}

/// An instance ID as Kafka prints it: URL-safe base64 without padding.
pub fn instance_name(id: Uuid) -> String {
    base64(id.as_bytes()).trim_end_matches('=').replace('+', "-").replace('/', "_")
}

//! The client instances that use KIP-714 telemetry on this node, and the metrics they pushed last.
//!
//! The rules and error codes are those of Kafka's `ClientMetricsManager`. The time is an argument, and there is no I/O.
//!
//! Invariants:
//! - At most [`INSTANCES_MAX`] instances are kept; the least recently used one is evicted.
//! - A subscription ID depends only on the instance ID and what it subscribes to, so every node accepts it.
//! - No push adds a series beyond the limit that comes with it.

mod samples;
mod terms;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use uuid::Uuid;

pub use samples::{Push, Samples};
pub use terms::{Terms, instance_name};

/// As in Kafka.
pub(crate) const INSTANCES_MAX: usize = 16_384;
/// An instance expires after three push intervals without a request, but no sooner than this.
const EXPIRY_MIN: Duration = Duration::from_secs(60);

/// The cache of client instances.
#[derive(Debug, Default)]
pub struct Telemetry(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    instances: BTreeMap<Uuid, Instance>,
    /// The instances by [`Instance::used`].
    recency: BTreeMap<u64, Uuid>,
    requests: u64,
    /// Series of all instances.
    series: usize,
}

#[derive(Debug)]
struct Instance {
    subscription_id: i32,
    /// The number of its last request.
    used: u64,
    expires: Instant,
    /// When a request was last accepted.
    accepted: Option<Instant>,
    /// Whether a request may come before the interval is over: clients jitter their first push.
    may_push_early: bool,
    /// Set by the errors after which clients fetch their subscription again.
    may_subscribe_early: bool,
    is_terminating: bool,
    samples: Arc<Samples>,
}

/// The fields of a PushTelemetry request that decide whether its payload is read.
#[derive(Debug, Clone, Copy)]
pub struct PushHeader {
    pub subscription_id: i32,
    pub is_terminating: bool,
    pub is_codec_supported: bool,
}

impl Telemetry {
    /// Admits a GetTelemetrySubscriptions request.
    ///
    /// # Errors
    /// THROTTLING_QUOTA_EXCEEDED within the push interval of an unchanged subscription.
    pub fn subscribe(&self, terms: &Terms, now: Instant) -> Result<(), ResponseError> {
        let mut cache = self.0.lock();
        let instance = cache.touch(terms, now);
        if !instance.is_due(terms, now) && !instance.may_subscribe_early {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        instance.accepted = Some(now);
        (instance.may_push_early, instance.may_subscribe_early) = (true, false);
        Ok(())
    }

    /// Admits a PushTelemetry request.
    ///
    /// # Errors
    /// INVALID_REQUEST after a terminating push, THROTTLING_QUOTA_EXCEEDED, UNKNOWN_SUBSCRIPTION_ID,
    /// UNSUPPORTED_COMPRESSION_TYPE.
    pub fn admit_push(
        &self,
        terms: &Terms,
        header: PushHeader,
        now: Instant,
    ) -> Result<(), ResponseError> {
        let mut cache = self.0.lock();
        let instance = cache.touch(terms, now);
        let was_terminating = instance.is_terminating;
        instance.is_terminating |= header.is_terminating;
        if instance.is_terminating {
            instance.expires = now + EXPIRY_MIN;
        }
        if was_terminating {
            return Err(ResponseError::InvalidRequest);
        }
        if !(instance.may_push_early || header.is_terminating || instance.is_due(terms, now)) {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        let result = if header.subscription_id != terms.subscription_id {
            Err(ResponseError::UnknownSubscriptionId)
        } else if header.is_codec_supported {
            Ok(())
        } else {
            Err(ResponseError::UnsupportedCompressionType)
        };
        instance.accepted = Some(now);
        (instance.may_push_early, instance.may_subscribe_early) = (false, result.is_err());
        result
    }

    /// Stores an admitted push, so that all instances together have at most `series_max` series.
    pub fn store(&self, instance: Uuid, push: Push, series_max: usize) {
        let mut cache = self.0.lock();
        let Cache { instances, series, .. } = &mut *cache;
        let Some(instance) = instances.get_mut(&instance) else { return };
        let others = *series - instance.samples.values.len();
        Arc::make_mut(&mut instance.samples).merge(push, series_max.saturating_sub(others));
        *series = others + instance.samples.values.len();
    }

    /// Drops expired instances and returns the samples of all others, by instance ID.
    pub fn samples(&self, now: Instant) -> Vec<(Uuid, Arc<Samples>)> {
        let mut cache = self.0.lock();
        let expired = cache.instances.iter().filter(|(_, instance)| instance.expires <= now);
        for id in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
            cache.remove(id);
        }
        cache.instances.iter().map(|(id, instance)| (*id, Arc::clone(&instance.samples))).collect()
    }
}

impl Cache {
    /// The instance that sent a request. It starts afresh if it expired or its subscription changed.
    fn touch(&mut self, terms: &Terms, now: Instant) -> &mut Instance {
        let id = terms.instance;
        let is_current = |known: &Instance| {
            known.subscription_id == terms.subscription_id && now < known.expires
        };
        if !self.instances.get(&id).is_some_and(is_current) {
            self.remove(id);
            if self.instances.len() >= INSTANCES_MAX
                && let Some((_, oldest)) = self.recency.pop_first()
            {
                self.remove(oldest);
            }
        }
        self.requests += 1;
        let instance = self.instances.entry(id).or_insert_with(|| Instance {
            subscription_id: terms.subscription_id,
            used: 0,
            expires: now,
            accepted: None,
            may_push_early: false,
            may_subscribe_early: false,
            is_terminating: false,
            samples: Arc::default(),
        });
        self.recency.remove(&instance.used);
        self.recency.insert(self.requests, id);
        instance.used = self.requests;
        instance.expires = now + EXPIRY_MIN.max(3 * terms.interval());
        instance
    }

    fn remove(&mut self, id: Uuid) {
        if let Some(instance) = self.instances.remove(&id) {
            self.recency.remove(&instance.used);
            self.series -= instance.samples.values.len();
        }
    }
}

impl Instance {
    fn is_due(&self, terms: &Terms, now: Instant) -> bool {
        self.accepted.is_none_or(|at| now.duration_since(at) >= terms.interval())
    }
}

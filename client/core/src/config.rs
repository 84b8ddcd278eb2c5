//! How a client behaves towards its brokers. Plain data, every field with its default and unit.

use std::sync::Arc;
use std::time::Duration;

use crate::metrics::{Metrics, Silent};
use crate::setters::{Reserved, setters};

/// The settings that the producers, consumers and admin calls of one [`crate::Client`] share.
#[derive(Debug, Clone)]
pub struct Config {
    /// `bootstrap.servers`: addresses (`host:port`), of which one must respond. Default: `127.0.0.1:9092`.
    pub bootstrap: Vec<String>,
    /// `client.id`: the name in brokers' logs and quotas. Default: `jangbu-client`.
    pub client_id: String,
    /// `socket.connection.setup.timeout.ms`: the time for a connection to one address, with its TLS handshake, version
    /// negotiation and login. Resolving the name may take `request_timeout` before that. Default: 5 s.
    pub connect_timeout: Duration,
    /// `request.timeout.ms`: the time for one request, counted from the end of any quota throttle. A connection that exceeds it
    /// is closed. Default: 30 s.
    pub request_timeout: Duration,
    /// librdkafka's `receive.message.max.bytes`: the largest response. A larger one closes its connection. Default: 128 MiB.
    pub frame_bytes_max: usize,
    /// `metadata.max.age.ms`: how long cached metadata is used. Running producers and groups notice added partitions within
    /// this time. Default: 5 min.
    pub metadata_age_max: Duration,
    /// `retry.backoff.ms`: the first backoff before a retry; it doubles up to `backoff_max`. Default: 50 ms.
    pub backoff_min: Duration,
    /// `retry.backoff.max.ms`: the longest backoff. Default: 1 s.
    pub backoff_max: Duration,
    /// The deadline of a consumer's `close`, and how long a producer's `close` waits without an acknowledgement. Default: 12 s,
    /// so that both fit into the 30 s that Kubernetes allows.
    pub close_timeout: Duration,
    /// The receiver of the client's counters and timings, besides the `metrics` crate. Default: none.
    pub metrics: Arc<dyn Metrics>,
    #[doc(hidden)]
    pub reserved: Reserved,
}

/// Nobody waits for longer: a moment so much later can be told, which it cannot with [`Duration::MAX`].
pub(crate) const LONGEST: Duration = Duration::from_secs(365 * 24 * 3600);

impl Default for Config {
    fn default() -> Self {
        Self {
            bootstrap: vec!["127.0.0.1:9092".into()],
            client_id: "jangbu-client".into(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            frame_bytes_max: 128 << 20,
            metadata_age_max: Duration::from_secs(300),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(1),
            close_timeout: Duration::from_secs(12),
            metrics: Arc::new(Silent),
            reserved: Reserved(()),
        }
    }
}

setters! { Config:
    field with_client_id client_id: String,
    field with_connect_timeout connect_timeout: Duration,
    field with_request_timeout request_timeout: Duration,
    field with_close_timeout close_timeout: Duration,
    size with_frame_bytes_max frame_bytes_max: usize,
    field with_metadata_age_max metadata_age_max: Duration,
    field with_backoff_min backoff_min: Duration,
    field with_backoff_max backoff_max: Duration,
}

impl Config {
    /// The same with another [`Config::metrics`].
    #[must_use]
    pub fn with_metrics(mut self, metrics: Arc<dyn Metrics>) -> Self {
        self.metrics = metrics;
        self
    }

    /// Defaults, with the brokers of a comma separated list.
    pub fn for_brokers(list: &str) -> Self {
        let bootstrap = list.split(',').map(str::trim).filter(|part| !part.is_empty());
        Self { bootstrap: bootstrap.map(str::to_owned).collect(), ..Self::default() }
    }

    /// The pause before attempt `failures + 1`: doubling, bounded, with up to a quarter taken off
    /// so that clients which failed together do not come back together.
    pub(crate) fn backoff(&self, failures: u32) -> Duration {
        let factor = 1_u32 << failures.saturating_sub(1).min(16);
        let pause = self.backoff_min.saturating_mul(factor).min(self.backoff_max);
        pause - pause.mul_f64(0.25 * f64::from(random()) / f64::from(u32::MAX))
    }
}

/// A number that differs from call to call; `RandomState` is seeded by the system.
pub(crate) fn random() -> u32 {
    use std::hash::BuildHasher;
    u32::try_from(std::hash::RandomState::new().hash_one(0_u8) >> 32).expect("32 bits fit")
}

#[cfg(test)]
mod tests {
    use super::Config;

    #[test]
    fn backoff_doubles_and_stays_bounded() {
        let config = Config::default();
        for failures in 1..100 {
            let pause = config.backoff(failures);
            assert!(pause <= config.backoff_max, "{pause:?} after {failures} failures");
            assert!(pause >= config.backoff_min.mul_f64(0.75), "{pause:?}");
        }
        assert!(config.backoff(10) > config.backoff(1));
    }

    #[test]
    fn a_broker_list_is_split_at_commas() {
        let config = Config::for_brokers("a:1, b:2,,");
        assert_eq!(config.bootstrap, ["a:1", "b:2"]);
    }
}

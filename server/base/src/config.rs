//! What a node is started with: plain data, checked once.
//!
//! Precedence is the caller's (`tools`): flag, environment, file, default.
//!
//! The fields are in `config/settings.rs`, and `config/file.rs` reads them. Beside them in this layer: Kafka's topic, broker and
//! group configs (`config/kafka.rs`) and the memory budget (`config/memory.rs`).

mod address;
mod cgroup;
mod cluster;
mod file;
pub mod http;
pub mod kafka;
pub mod links;
pub mod memory;
mod object_store;
pub mod security;
mod settings;
pub mod spelling;
mod tables;
pub mod timestamp;
mod units;
pub mod values;

pub use address::{all_interfaces, is_all_interfaces, parse_listen_address};
pub use cluster::{Role, parse_nodes, voter_count, write_nodes};
pub use settings::Config;
pub use units::{format_duration_ms, parse_bytes, parse_duration_ms};

/// A topic may not have more partitions than this on one node: each is a Raft group.
pub const PARTITIONS_MAX: u32 = 10_000;

const DAY_MS: u64 = 86_400_000;

/// Why a configuration is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The file has a key that does not exist.
    #[error("unknown key `{key}`; did you mean `{nearest}`?")]
    UnknownKey {
        /// The key in the file.
        key: String,
        /// The known key that is spelled most like it.
        nearest: &'static str,
    },
    /// The file is not TOML, or a value has the wrong type.
    #[error("{0}")]
    Syntax(String),
    /// A value is out of its bounds.
    #[error("`{key}` is {value}, but must be {bounds}")]
    OutOfBounds {
        /// The key.
        key: &'static str,
        /// Its value.
        value: String,
        /// What is allowed.
        bounds: &'static str,
    },
    /// What is said about the cluster contradicts itself.
    #[error("{0}")]
    Cluster(String),
}

impl Config {
    /// The least memory a node runs with.
    pub const MEMORY_MIN: usize = 32 << 20;

    /// Checks the node's limits and its place in the cluster. Listeners, HTTP and the object store have their own checks.
    ///
    /// # Errors
    /// [`Error::OutOfBounds`] names the first value that is out of its bounds, [`Error::Cluster`] says what
    /// contradicts itself.
    pub fn validate(&self) -> Result<(), Error> {
        let node = self.node.unwrap_or(1);
        check(node >= 0, "node", &node, "at least 0")?;
        check(self.connections_max >= 1, "connections_max", &self.connections_max, "at least 1")?;
        let request_bytes = (1 << 20)..=(1 << 30);
        check(
            request_bytes.contains(&self.request_bytes_max),
            "request_bytes_max",
            &self.request_bytes_max,
            "between 1 MiB and 1 GiB",
        )?;
        check(
            self.memory.is_none_or(|bytes| (Self::MEMORY_MIN..=(1 << 40)).contains(&bytes)),
            "memory",
            &self.memory.unwrap_or_default(),
            "between 32 MiB and 1 TiB",
        )?;
        check(
            self.produce_bytes_max.is_none_or(|bytes| ((1 << 20)..=(4 << 30)).contains(&bytes)),
            "produce_bytes_max",
            &self.produce_bytes_max.unwrap_or_default(),
            "between 1 MiB and 4 GiB",
        )?;
        check(
            self.key_cache_bytes.is_none_or(|bytes| ((1 << 20)..=(1 << 40)).contains(&bytes)),
            "key_cache_bytes",
            &self.key_cache_bytes.unwrap_or_default(),
            "between 1 MiB and 1 TiB",
        )?;
        check(
            (1..=3_600_000).contains(&self.request_arrival_ms),
            "request_arrival_ms",
            &self.request_arrival_ms,
            "between 1 ms and 1 h",
        )?;
        for (key, ms) in
            [("connection_idle_ms", self.connection_idle_ms), ("idle_ms", self.idle_ms)]
        {
            check((1..=86_400_000).contains(&ms), key, &ms, "between 1 ms and 1 day")?;
        }
        check(
            (1..=PARTITIONS_MAX).contains(&self.num_partitions),
            "num_partitions",
            &self.num_partitions,
            "between 1 and 10,000",
        )?;
        check(
            (1..=100).contains(&self.default_replication_factor),
            "default_replication_factor",
            &self.default_replication_factor,
            "between 1 and 100",
        )?;
        check(
            (1..=86_400_000).contains(&self.retention_check_ms),
            "retention_check_ms",
            &self.retention_check_ms,
            "between 1 ms and 1 day",
        )?;
        let ms = self.erase_deadline_ms;
        let is_valid = (1_000..=3_650 * DAY_MS).contains(&ms);
        check(is_valid, "erase_deadline_ms", &ms, "between 1 s and 3,650 days")?;
        self.validate_moving()?;
        if let Some(address) = &self.peer_advertise {
            check(parse_host_port(address).is_some(), "peer_advertise", address, "HOST:PORT")?;
        }
        self.role().map(|_| ())
    }

    /// What concerns replicas that are rebuilt and moved.
    fn validate_moving(&self) -> Result<(), Error> {
        check(
            self.heal_after_ms <= 2_592_000_000,
            "heal_after_ms",
            &self.heal_after_ms,
            "at most 30 days",
        )?;
        check(
            (1..=86_400_000).contains(&self.replica_lag_max_ms),
            "replica_lag_max_ms",
            &self.replica_lag_max_ms,
            "between 1 ms and 1 day",
        )?;
        check(
            (1024..=1 << 40).contains(&self.catch_up_rate_bytes),
            "catch_up_rate_bytes",
            &self.catch_up_rate_bytes,
            "between 1 KiB and 1 TiB",
        )
    }
}

/// Splits `HOST:PORT`; an IPv6 host stands in brackets.
pub fn parse_host_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = port.parse().ok()?;
    (!host.is_empty()).then(|| (host.to_owned(), port))
}

fn check(
    ok: bool,
    key: &'static str,
    value: &dyn ToString,
    bounds: &'static str,
) -> Result<(), Error> {
    if ok { Ok(()) } else { Err(Error::OutOfBounds { key, value: value.to_string(), bounds }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_out_of_bounds_name_their_key() {
        let config = Config { node: Some(-1), ..Config::default() };
        assert!(config.validate().unwrap_err().to_string().contains("`node`"));
        let config = Config { num_partitions: PARTITIONS_MAX + 1, ..Config::default() };
        assert!(config.validate().unwrap_err().to_string().contains("`num_partitions`"));
        let config = Config { peer_advertise: Some("nowhere".into()), ..Config::default() };
        assert!(config.validate().unwrap_err().to_string().contains("`peer_advertise`"));
    }

    #[test]
    fn the_erasure_deadline_takes_units_and_has_bounds() {
        let read = |value| Config::from_toml(&format!("erase_deadline_ms = {value}")).unwrap();
        assert_eq!(read("'7d'").erase_deadline_ms, Config::default().erase_deadline_ms);
        for (value, is_valid) in [("999", false), ("1000", true), ("'3651d'", false)] {
            assert_eq!(read(value).validate().is_ok(), is_valid, "{value}");
        }
    }

    #[test]
    fn host_and_port_are_split_at_the_last_colon() {
        assert_eq!(parse_host_port("[::1]:9092"), Some(("::1".into(), 9092)));
        assert_eq!(parse_host_port("broker:9092"), Some(("broker".into(), 9092)));
        assert_eq!(parse_host_port(":9092"), None);
    }
}

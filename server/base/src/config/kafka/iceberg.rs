//! The topic configs that make the brokers keep a topic as an Iceberg table.
//!
//! Not here: who may set them (`server/broker/src/tables.rs`), where tables are (`config/tables.rs`).

use std::collections::BTreeMap;

use super::topic::topic_config;

const MODE: &str = "jangbu.table";

/// Whether this topic config concerns the table.
pub fn is_table_config(name: &str) -> bool {
    name.strip_prefix(MODE).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// What a topic's configs say about its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableConfig {
    /// One row per key instead of one per record.
    pub is_latest: bool,
    pub interval_ms: u64,
    /// `None` keeps all rows.
    pub retention_ms: Option<u64>,
}

impl TableConfig {
    /// Its value is the token of the stop or gap to resume from.
    pub const RESUME: &str = "jangbu.table.resume";

    /// `None` if the topic has no table. `topic` holds validated values.
    pub fn of(topic: &BTreeMap<String, String>) -> Option<Self> {
        let number = |name: &str| {
            let own = topic.get(name).map(String::as_str);
            own.or_else(|| topic_config(name)?.default)?.parse::<u64>().ok()
        };
        let mode = topic.get(MODE).filter(|mode| *mode != "none")?;
        Some(Self {
            is_latest: mode == "latest",
            interval_ms: number("jangbu.table.interval.ms")?,
            retention_ms: number("jangbu.table.retention.ms"),
        })
    }

    /// The value of `jangbu.table`.
    pub fn mode(self) -> &'static str {
        if self.is_latest { "latest" } else { "append" }
    }
}

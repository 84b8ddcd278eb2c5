//! What a topic and a broker can be configured with: names, kinds, defaults, bounds, meaning.
//!
//! The set is that of Apache Kafka 4.4.0, so that every tool finds the names it asks for.
//!
//! Invariants:
//! - Data and pure functions: no I/O, no clock, no state.
//! - A value that promises behaviour jangbu does not have is refused, or stored with a warning (`ignored.rs`).
//!
//! Not here: where topic values are stored (group 0), the node's own settings file, error codes.

mod broker;
mod change;
mod client_metrics;
pub mod connections;
mod describe;
mod effective;
pub mod fate;
mod group;
mod iceberg;
mod ignored;
mod internal;
mod settings;
pub mod share;
pub mod streams;
mod table;
#[cfg(test)]
mod tests;
mod tiering;
mod topic;
mod value;

pub use broker::{
    AUTO_BALANCE, CORDONED, DRAINING, FOLLOWER_RATE, LEADER_RATE, PAYLOAD_FILES, SCRUB_INTERVAL,
    SCRUB_RATE, cordoned_dirs, says_draining,
};
pub use broker::{BrokerConfigs, BrokerValues, broker_config, broker_configs, is_dynamic};
pub use change::normal;
pub use change::{Change, Edit, Operation, Rejected, Scope};
pub use client_metrics::{
    ALL_METRICS, INTERVAL_MS_DEFAULT, InvalidSubscription, Selectors, Subscription,
    change_subscription, describe_subscription,
};
pub use describe::{
    Ask, Row, Source, Synonym, describe_broker, describe_every_broker, describe_topic,
};
pub use effective::OFFSETS_PARTITIONS_MAX;
pub use group::{
    ASSIGNMENT_INTERVAL, HEARTBEAT_INTERVAL, SESSION_TIMEOUT, check_group, describe_group,
    group_contradictions,
};
pub use iceberg::{TableConfig, is_table_config};
pub use ignored::{ignored_reason, ignored_warning};
pub use internal::{OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, is_internal};
pub use jangbu_engine::records::codec::Compression;
pub use settings::{Durability, TimestampType, TopicSettings};
pub use settings::{Enforcement, ExtraSettings, SubjectStrategy};
pub use tiering::{Tiering, check_tiering};
pub use topic::{
    Accept, Policy, Standing, topic_config, topic_configs, topic_policies, validate_broker_config,
    validate_topic_config, validate_topic_configs,
};
pub use topic::{FOLLOWER_REPLICAS, LEADER_REPLICAS};
pub use value::{ConfigDef, Invalid, Kind, Valid};
pub use value::{elements, is_same_list, is_throttle, names_replica};

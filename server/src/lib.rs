//! A jangbu node: Kafka protocol listener, partitions, consensus and the HTTP port.
//!
//! [`Node::start`] runs one; `ARCHITECTURE.md` shows how the parts stand to each other.

mod api;
mod broker;
pub mod config;
mod controller;
mod coordinator;
mod node;
mod platform;
mod protocol;
mod replication;
mod resources;
mod security;

pub use config::http::HttpConfig;
pub use config::kafka as configs;
pub use config::security::SecurityConfig;
pub use config::{Config, Settings, StorageConfig};
pub use controller::topic_names;
pub use node::{BoundListener, DRAIN_TIMEOUT, Error, HAND_OVER_TIMEOUT, Node, recover};
#[cfg(feature = "simulation")]
pub use node::{scale, simulation};
pub use protocol::bytes_in_json;

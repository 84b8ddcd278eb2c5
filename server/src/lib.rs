//! A jangbu node: Kafka protocol listener, partitions, consensus and the HTTP port.
//!
//! This crate is internal to the `jangbu` binary and its tests. Nothing that it exports is stable.
//!
//! [`Node::start`] runs a node. Hold an [`ExitOnPanic`] while it runs, or a panic in a background task leaves the node
//! without that task.

mod node;

pub use config::Config;
pub use config::kafka as configs;
pub use jangbu_base::config;
pub use jangbu_base::protocol::bytes_in_json;
pub use jangbu_controller::topic_names;
pub use jangbu_panics::ExitOnPanic;
pub use node::{BoundListener, DRAIN_TIMEOUT, Error, HAND_OVER_TIMEOUT, Memory, Node, recover};
pub use node::{Local, restore};
#[cfg(feature = "simulation")]
pub use node::{scale, simulation};

#[doc(hidden)]
pub use jangbu_http::registry_checks;
#[doc(hidden)]
pub use jangbu_http::v1::{erasure, groups::redrive};
#[cfg(feature = "simulation")]
pub use jangbu_links::source as link_source;

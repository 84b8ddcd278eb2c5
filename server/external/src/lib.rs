//! What cluster links and the commands share as clients of a cluster: credentials, and its schema registry.
//!
//! The commands use this crate, so it depends on no layer of the broker. It prints nothing, and knows no flags or variables.
//! An error is a chain of causes, from which a command derives its exit code and a link its status.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "internal to the workspace")]

pub mod positions;
pub mod properties;
pub mod queues;
pub mod registry;
pub mod resolver;
pub mod schemas;
pub mod secret;
pub mod separate;
pub mod settings;
pub mod topic_status;

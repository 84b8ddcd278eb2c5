//! The commands that administer a cluster through the client crate, and `init` and `cert`, which write its files.
//!
//! Each asynchronous one returns a boxed future, so that its code is compiled here and not in the binary.

pub mod acl;
pub mod cluster;
pub mod config;
mod diagnose;
pub mod group;
pub mod guard;
pub mod init;
pub mod link;
mod load;
pub mod quota;
#[cfg(feature = "dashboard")]
pub mod top;
pub mod topic;
pub mod txn;
pub mod user;

pub use diagnose::table_statuses;

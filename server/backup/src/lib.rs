//! Uploads, restore points and garbage collection of a jangbu cluster.

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

pub mod admin;
mod backups;
mod now;
mod peer;
mod policy;
pub mod positions;
mod rounds;
pub mod seed;
mod status;
pub mod topic_restore;
pub mod upload;

pub use backups::Backups;
use backups::{REQUESTS_MAX, no_store};
pub use now::Completed;

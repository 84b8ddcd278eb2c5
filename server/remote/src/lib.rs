//! The object format and the object store of backups and tiered storage.

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

pub mod audit;
pub mod catalog;
mod error;
pub mod expiry;
pub mod findings;
pub mod footer;
pub mod gc;
pub mod index;
pub mod names;
pub mod points;
pub mod rebuild;
mod record;
pub mod scan;
pub mod section;
pub mod sigv4;
pub mod store;
pub mod testing;
pub mod verify;

pub use error::{Error, Result, THROTTLED};
pub use jangbu_base::protocol::proto::remote as proto;
pub use store::{Listed, PATIENCE, Payload, Stats, Store};

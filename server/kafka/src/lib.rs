//! The Kafka port: `listener` accepts, `connection` reads and writes, `dispatch` picks one of the `handlers`.

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

mod access;
pub mod call;
pub(crate) mod connection;
pub mod dispatch;
pub(crate) mod handlers;
pub mod listener;
mod origin;
mod share_sessions;
pub mod starting;
mod topic_status;

pub use call::Services;
pub use connection::local::connect_locally;

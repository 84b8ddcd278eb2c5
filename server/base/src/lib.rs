//! Layers 0 to 4 of the server: what every other part of it builds on. Nothing here knows partitions or requests.
//!
//! `jangbu-server` re-exports [`config`]. What is hidden from its documentation serves only the other crates, and may change.

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

pub mod config;
pub mod history;
pub mod platform;
pub mod protocol;
pub mod resources;
pub mod security;

//! Uploads, restore points and garbage collection of a jangbu cluster.

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

pub mod upload;

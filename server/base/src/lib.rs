//! Layers 0 to 4 of the server: what every other part of it builds on. Nothing here knows partitions or requests.

#![allow(missing_docs, missing_debug_implementations, reason = "internal to the server")]

pub mod config;
pub mod platform;
pub mod protocol;
pub mod resources;
pub mod security;

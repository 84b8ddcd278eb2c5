//! The reports on lag, load and tables, and the rules that derive and merge them. Brokers, the HTTP API and the commands share them.
//!
//! Their JSON is the body of the Diagnose API, and part of the peer protocol and of `/api/v1`.
//!
//! Not here: I/O and clocks. The facts come from `server/coordinator/src/delays.rs` and `server/broker/src/load.rs`.

#![allow(missing_docs, reason = "internal to the workspace")]

pub mod lag;
pub mod load;
pub mod table;

use serde::{Deserialize, Serialize};

/// The body of a Diagnose request. Each broker reports only what it serves.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The [`lag::GroupLag`] of one group, from its coordinator.
    Group(String),
    /// A list with that of each coordinated group, without partitions.
    Groups,
    /// A [`load::Load`].
    Load(load::Sampling),
    /// A list of [`table::TableStatus`], for [`table::merge`].
    Tables,
}

/// The body of a Diagnose response.
pub type Response<T> = Result<T, Failure>;

/// Why a broker did not report.
#[derive(Debug, Serialize, Deserialize)]
pub struct Failure {
    /// Kafka's error code.
    pub code: i16,
    pub message: String,
}

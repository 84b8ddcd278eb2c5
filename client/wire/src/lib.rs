//! Kafka's formats and rules that jangbu's client, engine and server share.
//!
//! Applications use `jangbu-client`, `jangbu-client-core` or `jangbu-engine`. Only the items that those re-export are stable.
//!
//! Invariants:
//! - No I/O, async runtime, RocksDB or C++; `scripts/check-wire` checks the dependencies.
//! - No input causes a panic, or an allocation that only a claimed length bounds.

pub mod acl;
#[cfg(feature = "records")]
pub mod batch;
pub mod gaps;
pub mod key_search;
#[cfg(feature = "certificates")]
pub mod keystore;
pub mod lag;
pub mod layout;
pub mod loss;
#[cfg(feature = "messages")]
#[doc(hidden)]
pub mod messages;
mod offset;
#[cfg(feature = "records")]
pub mod partitioner;
#[cfg(feature = "protobuf")]
pub mod protobuf;
#[cfg(feature = "records")]
pub mod records;
#[cfg(feature = "scram")]
pub mod scram;
#[cfg(feature = "text")]
pub mod text;
pub mod topic;
pub mod trim;
pub mod varint;

pub use offset::Offset;

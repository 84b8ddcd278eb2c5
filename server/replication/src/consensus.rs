//! One Raft group: propose, learn what is committed, know who leads.
//!
//! This is the only place that names openraft. What leaves it are the library-neutral types that this
//! file exports, so that the library can be replaced (`server/replication/DESIGN.md`, "openraft").
//!
//! Each folder uses only those after it: `group`, `recovery`, `stable`, `adapters`, `exchange`, `shared`.
//!
//! Invariants:
//! - A response to a proposal means: durable on a majority, and applied here.
//! - Proposals of one caller are appended in the order in which `propose` returned.
//!
//! Not here: what is proposed and what applying does (`partition.rs`, `controller`), bytes on disk
//! (the engine), frames between nodes.

mod adapters;
mod exchange;
mod group;
mod recovery;
mod shared;
#[cfg(test)]
mod simulation;
mod stable;
#[cfg(test)]
mod suite;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use jangbu_engine::{Index, Offset};

pub use exchange::router::Router;
pub use exchange::space::ReplicaBudget;
pub use exchange::supervision::{Observation, Phase, TICK};
pub use exchange::throttle::{Bounds, Held, Throttle};
pub use group::{Group, Network, Proposal};
pub use recovery::begin::begin;
pub use recovery::conflicts::{Conflict, Conflicts};
pub use recovery::floors::{Floors, LogEnd};
pub(crate) use recovery::seed;
pub use recovery::{force, repaired};
pub use shared::api::{Applied, Committed, Error, Leadership, Members, ReplicaId, StateMachine};
pub use shared::codec::committed;
pub use shared::completion::Completion;
pub use shared::fingerprint::fingerprint;
pub use shared::log::Log;

/// What a stored checkpoint holds: the index of the last entry in it, the offset behind that, and the state
/// machine's own bytes; `None` when it does not decode.
pub fn stored_checkpoint(bytes: &[u8]) -> Option<(Option<Index>, Offset, Bytes)> {
    let stored = shared::codec::Checkpoint::decode(bytes).ok()?;
    let index = stored.applied.map(|applied| Index(applied.index));
    Some((index, Offset(stored.next_offset), stored.machine))
}

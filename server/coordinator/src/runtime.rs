//! Runs a [`StateMachine`] over each partition of an internal compacted topic.
//!
//! Every replica replays the committed records into a table, so a failover has no loading phase. The leader also runs
//! the state machine, which turns requests into [`Effects`]: replies to send and records to store.
//!
//! ```text
//!  request ─> shard ─> state machine ─> Effects ─┬─> replies
//!               ^                                └─> queue ─> batch ─> the partition's Raft group
//!               └── table <── tail <── committed records
//! ```
//!
//! Invariants:
//! - Only committed records change a table, in log order.
//! - A state machine lives for one leader epoch, and its writes reach the log only in that epoch.
//! - Transactional records are pending until their marker, which the transaction coordinator appends directly.
//!
//! Not here: what the records mean, and which Kafka error code an [`Error`] becomes.

mod append;
pub(crate) mod batch;
mod error;
mod limit;
mod machine;
mod open;
mod pause;
mod queue;
mod shard;
mod shards;
mod tail;
mod topic;
pub(crate) mod wire;

pub use batch::Pair;
pub use error::Error;
pub use limit::WriteLimit;
pub(crate) use machine::Effects;
pub use machine::{EffectsOf, Now, StateMachine, Token, Transactional, Write};
pub use shard::{Request, Shard};
pub use shards::Shards;
pub use topic::{InternalTopic, log_of, partition_of};

//! When background work is due, and how much it may take away: the rules that a broker and an embedded store share.
//!
//! Not here: who moves the log start. On a broker that is Raft.

pub mod cleaning;
pub mod retention;
pub mod schedule;

/// The offsets that a sole copy skips where it may have lost its end: more than a lost journal or SST file can have held.
pub const SKIPPED_OFFSETS: i32 = 1_000_000_000;

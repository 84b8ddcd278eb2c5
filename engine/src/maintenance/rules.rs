//! When background work is due, and how much it may take away: the rules that a broker and an embedded store share.
//!
//! Not here: who moves the log start. On a broker that is Raft.

pub mod cleaning;
pub mod retention;
pub mod schedule;
pub mod scrub;
pub mod succession;

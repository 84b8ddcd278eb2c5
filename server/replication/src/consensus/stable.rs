//! Replication without a Raft instance, while a group's leader and members do not change.

pub(super) mod outbox;
pub(super) mod steady;

//! What every other part of consensus uses: its types, a group's log, and the stored form of both.

pub(super) mod api;
pub(super) mod boundary;
pub(super) mod codec;
pub(super) mod completion;
pub(super) mod entries;
pub(super) mod fingerprint;
pub(super) mod flags;
pub(super) mod log;
pub(super) mod reads;
pub(super) mod retired;
pub(super) mod runtime;
pub(super) mod to_the_end;
pub(super) mod turns;
pub(super) mod types;
pub(super) mod write_gate;

//! Integration tests of the engine's public API, in one binary so that they are linked once.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/fixture.rs"]
mod fixture;
#[path = "../support/keyed.rs"]
mod keyed;
#[path = "../support/replica.rs"]
mod replica;

mod at_rest;
mod compaction;
mod compression;
mod corruption;
mod crash;
mod damage;
mod directory;
mod embedded;
mod faults;
mod files;
mod group_commit;
mod inspect;
mod journal;
mod logs;
mod model;
mod opening;
mod payloads;
mod read_cache;
mod reclamation;
mod recovery;
mod resizing;
mod retention;
mod salvage;
mod scrub;
mod shared_files;
mod space;
mod tail_cache;
mod thinned;
mod transactions;

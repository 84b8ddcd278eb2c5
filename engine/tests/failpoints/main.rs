//! Tests that inject failures. Fail points and the clock are global to the process, so these tests have their own binary,
//! and each holds a `FailScenario` to run alone.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/fixture.rs"]
mod fixture;
#[path = "../support/keyed.rs"]
mod keyed;
#[path = "../support/replica.rs"]
mod replica;

mod clock;
mod compaction_failures;
mod embedded;
mod failures;
mod faults;
mod frames;
mod holes;
mod power_failure;
mod relaxed;
mod salvage;
mod starts;
mod transactions;

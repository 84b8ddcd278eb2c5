//! Reports a part of its work that a command has skipped, guessed or could not check.
//!
//! Invariant: a command that has reported one does not exit with 0. Where the fault is known before anything is changed,
//! the command refuses instead. A warning is advice, and leaves the result whole.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::output;

static IS_REPORTED: AtomicBool = AtomicBool::new(false);

/// Prints `text` as an error and lets the command continue. It will exit with 1.
pub fn report(text: &str, json: bool) {
    IS_REPORTED.store(true, Ordering::Relaxed);
    output::error(text, None, json);
}

/// Whether the result of this process is incomplete.
pub fn is_reported() -> bool {
    IS_REPORTED.load(Ordering::Relaxed)
}

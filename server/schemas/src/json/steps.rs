//! The step budget that all backtracking patterns of one record share.
//!
//! It is per thread, because the library passes no context to a custom keyword.
//!
//! Invariant: a result that was computed after the budget ran out is discarded, so `not` cannot turn it into a pass.

use std::cell::Cell;

const STEPS_BASE: usize = 100_000;
const STEPS_PER_BYTE: usize = 100;
const STEPS_MAX: usize = 50_000_000;

thread_local! {
    static LEFT: Cell<usize> = const { Cell::new(0) };
}

/// Runs `work` with the budget for an input of `bytes`. The error says that it ran out.
pub(super) fn within<T>(bytes: usize, work: impl FnOnce() -> T) -> Result<T, String> {
    let steps = bytes.saturating_mul(STEPS_PER_BYTE).saturating_add(STEPS_BASE).min(STEPS_MAX);
    let outer = LEFT.replace(steps);
    let result = work();
    if LEFT.replace(outer) == 0 {
        return Err(format!(
            "matching the schema's patterns exceeds the budget of {steps} steps; shorten the \
             value, or write the patterns without look-around and back-references"
        ));
    }
    Ok(result)
}

/// `None` once the budget has run out.
#[inline]
pub(super) fn spend(steps: usize) -> Option<()> {
    let left = LEFT.get().saturating_sub(steps);
    LEFT.set(left);
    (left > 0).then_some(())
}

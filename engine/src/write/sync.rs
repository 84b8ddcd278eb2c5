//! One sync of the journal for everything written before it, and the completions behind it.
//!
//! Invariants:
//! - A command's `done` is called once, after the sync that made it durable, in the order of commands; a
//!   relaxed log's batches are completed before it (`relaxed.rs`).
//! - A sync is never retried: what the kernel dropped after a failed one cannot be known.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use crate::error::Result;
use crate::state::command::Command;
use crate::state::completion::Completion;
use crate::store::db::Db;
use crate::write::core::Core;

/// Makes everything written durable; returns the latched error after a failure.
pub(crate) fn sync(core: &Core, db: &Db) -> Result<()> {
    if let Some(error) = core.failure() {
        return Err(error);
    }
    let (result, time) = core.sync_latency.time(|| db.sync());
    result.inspect_err(|error| core.fail(error))?;
    core.counters.sync.observe_duration(time.end - time.start);
    core.read_gate.wal_synced(time);
    core.checkpoints.observe(db);
    Ok(())
}

/// A sync that no command waits for.
pub(super) fn now(core: &Core, db: &Db) -> Result<()> {
    let _syncing = core.syncing.lock();
    let held = core.unsynced.take();
    let result = sync(core, db);
    core.queue_budget.give_back(held);
    result
}

/// Gives back the budget of `commands` and calls their `done` with `result`.
pub(crate) fn complete(core: &Core, commands: Vec<Command>, result: &Result<()>) {
    core.queue_budget.give_back(commands.iter().map(|command| command.bytes).sum());
    notify(core, commands, result);
}

/// Calls the `done` of `commands` with `result`.
pub(super) fn notify(core: &Core, commands: Vec<Command>, result: &Result<()>) {
    let now = Instant::now();
    for command in commands {
        let Some(done) = command.done else { continue };
        core.counters.append.observe_duration(now.duration_since(command.accepted));
        call(done, result);
        if let Some(partition) = command.partition {
            partition.completions.called();
        }
    }
}

/// Calls a completion. A caller's panic must not take every other partition's acknowledgements with it.
pub(crate) fn call(done: Completion, result: &Result<()>) {
    if catch_unwind(AssertUnwindSafe(|| done.call(result.clone()))).is_err() {
        tracing::error!("a storage engine completion callback panicked");
    }
}

//! The number of cores, with which the engine's threads and read limits grow.

use std::num::NonZero;
use std::panic::resume_unwind;
use std::sync::LazyLock;
use std::thread;

use crate::error::Result;

/// Reading a cgroup's quota takes several system calls.
static COUNT: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get));

/// `base` for up to four cores, and in proportion for more, up to four times as much.
pub(crate) fn scaled(base: usize) -> usize {
    base * (*COUNT).clamp(4, 16) / 4
}

pub(crate) fn flush_threads_max() -> usize {
    scaled(2)
}

/// Calls `each` on several cores, if there are `per_thread_min` items for each. It may leave any item out, so the caller must not
/// depend on it.
pub(crate) fn prepare<T: Sync>(
    items: &[T],
    per_thread_min: usize,
    each: impl Fn(&T) -> Result<()> + Sync,
) -> Result<()> {
    let threads @ 2.. = (*COUNT).min(items.len() / per_thread_min) else { return Ok(()) };
    thread::scope(|scope| {
        let parts = items.chunks(items.len().div_ceil(threads)).filter_map(|part| {
            thread::Builder::new().spawn_scoped(scope, || part.iter().try_for_each(&each)).ok()
        });
        let started: Vec<_> = parts.collect();
        started.into_iter().try_for_each(|it| it.join().unwrap_or_else(|it| resume_unwind(it)))
    })
}

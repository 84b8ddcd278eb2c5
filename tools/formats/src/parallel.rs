//! Encodes or decodes records on several threads, ahead of a caller that takes them in order.
//!
//! Invariant: the results that wait take at most `BYTES_MAX`, and one more result for each thread.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use rayon::iter::{IntoParallelIterator, ParallelIterator};
use rayon::{ThreadPool, ThreadPoolBuilder};

/// The items that a caller should pass at once.
pub const ITEMS_MAX: usize = 512;
/// Fewer are not worth waking a thread.
const ITEMS_MIN: usize = 32;
pub(crate) const BYTES_MAX: usize = 8 << 20;
/// Each compiles its own copy of an XML schema, and one thread reads or writes for all.
const THREADS_MAX: usize = 4;
/// As much as the main thread has, so that the depth of a row that fits does not depend on the thread.
pub(crate) const STACK_BYTES: usize = 8 << 20;

/// `None` on one core, or if no thread can be started.
static POOL: LazyLock<Option<ThreadPool>> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().ok()?.get();
    let builder = ThreadPoolBuilder::new().num_threads(cores.min(THREADS_MAX));
    (cores > 1).then(|| builder.stack_size(STACK_BYTES).build().ok())?
});

/// For each item, in order, its result, or else the item itself, which is left to the caller.
pub type Ahead<T, U> = std::vec::IntoIter<Result<U, T>>;

/// Applies `work` to as many items as the bound allows. `bytes` is the size of a result.
pub fn ahead<T: Send, U: Send>(
    items: Vec<T>,
    work: impl Fn(T) -> U + Sync,
    bytes: impl Fn(&U) -> usize + Sync,
) -> Ahead<T, U> {
    let held_bytes = AtomicUsize::new(0);
    let attempt = |item: T| {
        if held_bytes.load(Ordering::Relaxed) >= BYTES_MAX {
            return Err(item);
        }
        let result = work(item);
        held_bytes.fetch_add(bytes(&result), Ordering::Relaxed);
        Ok(result)
    };
    let pool = if items.len() >= ITEMS_MIN { POOL.as_ref() } else { None };
    let results: Vec<Result<U, T>> = match pool {
        Some(pool) => pool.install(|| items.into_par_iter().map(attempt).collect()),
        None => items.into_iter().map(Err).collect(),
    };
    results.into_iter()
}

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, ITEMS_MAX, THREADS_MAX, ahead};

    #[test]
    fn results_keep_their_order_and_stop_at_the_bound() {
        let items: Vec<usize> = (0..ITEMS_MAX).collect();
        let results = ahead(items.clone(), |item| item, |_| BYTES_MAX / 10 + 1);
        assert!(results.clone().flatten().count() < 10 + THREADS_MAX);
        let all: Vec<_> = results.map(|(Ok(item) | Err(item))| item).collect();
        assert_eq!(all, items);
    }
}

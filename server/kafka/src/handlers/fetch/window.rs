//! How many partitions are read at the same time, and how much memory that takes.
//!
//! Each partition gives one batch at least, which may be larger than what the client asks for; so how large batches
//! are is taken from those that were seen last. Without that, what a response has no space for would be read in vain.

/// Partitions read at the same time for one request, ...
const WINDOW_MAX: usize = 64;
/// ... and as long as nobody knows how large their batches are.
const FIRST_WINDOW_MAX: usize = 8;

/// How many of the partitions with these byte `limits` are read at the same time, and how many of the `left` bytes they may give if
/// no batch is larger than `batch`. As many as fit, and at least one.
pub(super) fn window(
    limits: impl Iterator<Item = usize>,
    left: usize,
    batch: usize,
) -> (usize, usize) {
    let (mut count, mut bytes) = (0, 0_usize);
    for limit in limits.take(if batch == 0 { FIRST_WINDOW_MAX } else { WINDOW_MAX }) {
        let with_it = bytes.saturating_add(limit.max(batch));
        if count > 0 && with_it > left {
            break;
        }
        (count, bytes) = (count + 1, with_it);
    }
    (count, bytes.min(left))
}

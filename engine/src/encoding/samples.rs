//! Record batches for unit tests.

use super::batch::Header;

/// A batch of `count` records at `timestamp`. Its header is valid whatever `body` holds.
pub(crate) fn batch(count: i32, timestamp: i64, body: &[u8]) -> Vec<u8> {
    [&Header::new(count, timestamp).seal(body), body].concat()
}

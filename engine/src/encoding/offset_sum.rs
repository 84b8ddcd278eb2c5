//! A checksum of which batches a compacted log has. Their size alone misses a lost compaction that replaced records by others of the
//! same size.

use crate::ids::Offset;

/// The bits of a sum. One more says that it is known.
const BITS: u32 = 30;
const MASK: u64 = (1 << BITS) - 1;

/// The sum of the offsets at which batches end. It is unknown once a release before 0.5.0 has changed them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OffsetSum(Option<u64>);

impl Default for OffsetSum {
    fn default() -> Self {
        Self(Some(0))
    }
}

impl OffsetSum {
    /// The width of [`OffsetSum::encode`].
    pub(crate) const ENCODED_BITS: u32 = BITS + 1;

    /// The sum of the one batch with this last offset.
    pub(crate) fn of(last: Offset) -> Self {
        Self(Some(last.0.cast_unsigned().wrapping_add(1) & MASK))
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.0 = self.0.zip(other.0).map(|(own, other)| (own + other) & MASK);
    }

    pub(crate) fn remove(&mut self, other: Self) {
        self.0 = self.0.zip(other.0).map(|(own, other)| own.wrapping_sub(other) & MASK);
    }

    pub(crate) fn contradicts(self, other: Self) -> bool {
        self.0.zip(other.0).is_some_and(|(own, other)| own != other)
    }

    /// `bytes` is the size of the batches. Without any, the sum is not stored.
    pub(crate) fn encode(self, bytes: u64) -> u64 {
        self.0.filter(|_| bytes > 0).map_or(0, |sum| sum << 1 | 1)
    }

    /// Ignores the higher bits of `word`.
    pub(crate) fn decode(word: u64, bytes: u64) -> Self {
        if bytes == 0 { Self::default() } else { Self((word & 1 != 0).then_some(word >> 1 & MASK)) }
    }
}

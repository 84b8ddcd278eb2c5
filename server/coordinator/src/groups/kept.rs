//! What members say about themselves, and what their leader gives them: kept for as long as somebody may ask for it, and bounded over
//! all groups that this node coordinates.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Metadata up to this size may use the reserve.
const SMALL_BYTES: usize = 4 << 10;

/// The memory for it.
#[derive(Debug)]
pub struct Kept {
    budget: Arc<Semaphore>,
    /// Left free by large members, so that one large group does not keep all others from forming.
    reserve: usize,
}

/// Some of it, which gives its memory back when nobody has it any more.
struct Held {
    bytes: Box<[u8]>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Kept {
    pub(super) fn new(bytes_max: usize) -> Self {
        let budget = Arc::new(Semaphore::new(bytes_max.min(Semaphore::MAX_PERMITS)));
        Self { budget, reserve: bytes_max / 32 }
    }

    /// A copy of `said`, whose own buffer is that of a request.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE`, upon which members come again, while others take up all the memory.
    pub fn copy(&self, said: &[u8]) -> Result<Bytes, ResponseError> {
        if said.is_empty() {
            return Ok(Bytes::new());
        }
        Ok(Bytes::from_owner(Held { bytes: said.into(), _permit: self.reserve(said.len())? }))
    }

    /// Takes `bytes` from the budget until the permit is dropped. Fails like [`Self::copy`].
    pub(super) fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, ResponseError> {
        let full = ResponseError::CoordinatorNotAvailable;
        let length = u32::try_from(bytes).map_err(|_| full)?;
        let permit = Arc::clone(&self.budget).try_acquire_many_owned(length).map_err(|_| full)?;
        if bytes > SMALL_BYTES && self.budget.available_permits() < self.reserve {
            return Err(full);
        }
        Ok(permit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_members_leave_a_reserve_for_small_ones() {
        let kept = Kept::new(1 << 20);
        let large: Vec<_> = std::iter::from_fn(|| kept.copy(&[0; 8 << 10]).ok()).collect();
        assert_eq!(large.len(), 124);
        assert!(kept.copy(&[0; SMALL_BYTES]).is_ok());
    }

    #[test]
    fn memory_is_taken_until_the_last_copy_is_gone() {
        let kept = Kept::new(10);
        let first = kept.copy(b"range").unwrap();
        let told = first.slice(1..);
        assert_eq!(kept.copy(b"sticky"), Err(ResponseError::CoordinatorNotAvailable));
        drop(first);
        assert!(kept.copy(b"sticky").is_err());
        drop(told);
        assert_eq!(kept.copy(b"sticky").unwrap(), "sticky");
    }
}

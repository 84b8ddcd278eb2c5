//! The memory for producer state on one node.
//!
//! Only a leader can refuse a batch, so this counts and forbids nothing itself; see `partition/tables.rs`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What each replica may use of its own allowance in the memory bound, so that a crowded topic does not block the others.
const REPLICA_BYTES: usize = 256 << 10;
/// A partition's checkpoint may take this part of the room, because it is copied several times on its way to the disk.
const CHECKPOINT_PARTS: usize = 8;

/// What the producers of one partition take.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) memory_bytes: usize,
    /// An estimate.
    pub(crate) checkpoint_bytes: usize,
}

/// What the replicas of a node share for their producers. The default has no limit.
#[derive(Debug)]
pub struct Room {
    bytes_max: usize,
    used_bytes: AtomicUsize,
}

impl Room {
    /// Room for `bytes_max`, beside what each replica has of its own.
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, used_bytes: AtomicUsize::new(0) }
    }
}

impl Default for Room {
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

/// One replica's use of a [`Room`], until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Share {
    room: Arc<Room>,
    charged_bytes: usize,
    checkpoint_bytes: usize,
}

impl Share {
    pub(crate) fn new(room: Arc<Room>) -> Self {
        Self { room, charged_bytes: 0, checkpoint_bytes: 0 }
    }

    pub(crate) fn set(&mut self, size: Size) {
        self.checkpoint_bytes = size.checkpoint_bytes;
        let bytes = size.memory_bytes.saturating_sub(REPLICA_BYTES);
        if bytes != self.charged_bytes {
            // The sum wraps, so this also subtracts.
            let change = bytes.wrapping_sub(self.charged_bytes);
            self.room.used_bytes.fetch_add(change, Ordering::Relaxed);
            self.charged_bytes = bytes;
        }
    }

    /// Whether the replica must not grow.
    pub(crate) fn is_full(&self) -> bool {
        self.reaches(self.room.bytes_max)
    }

    /// Whether the replica should forget producers early. The other half is for those that come until the next expiry.
    pub(crate) fn is_crowded(&self) -> bool {
        self.reaches(self.room.bytes_max / 2)
    }

    fn reaches(&self, bytes: usize) -> bool {
        self.checkpoint_bytes >= bytes / CHECKPOINT_PARTS
            || (self.charged_bytes > 0 && self.room.used_bytes.load(Ordering::Relaxed) >= bytes)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(Size::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_room_stops_only_replicas_beyond_their_own_allowance() {
        let room = Arc::new(Room::new(1000));
        let share = |memory_bytes| {
            let mut share = Share::new(Arc::clone(&room));
            share.set(Size { memory_bytes, checkpoint_bytes: 0 });
            share
        };
        let (small, large) = (share(REPLICA_BYTES), share(REPLICA_BYTES + 600));
        assert_eq!((large.is_crowded(), large.is_full()), (true, false));
        let other = share(REPLICA_BYTES + 400);
        assert_eq!((small.is_full(), large.is_full()), (false, true));
        drop(other);
        assert!(!large.is_full());
    }
}

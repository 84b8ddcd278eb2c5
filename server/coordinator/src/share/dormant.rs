//! Frees slots for share partitions by closing open ones that have nothing to do.
//!
//! A dormant one is only a note of where its log ended. Fetches pass it by until the log grows, so idle groups do not keep displacing
//! each other.
//!
//! Invariant: a share partition is dormant only when its whole state is stored, so losing the note costs only a load.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Bound;
use std::sync::Weak;
use std::time::Duration;

use jangbu_engine::Offset;
use jangbu_replication::partition::Partition;
use kafka_protocol::ResponseError;
use lru::LruCache;
use tokio::time::Instant;

use super::{Name, SharePartition, lazy_cache};

/// Notes for each share partition that may be open.
const NOTES_PER_OPEN: usize = 16;
/// A note cannot show a reset of the group, so it is trusted only this long.
const VALID_FOR: Duration = Duration::from_secs(60);
/// Share partitions that one search looks at. The next one continues after them.
const SEARCH_MAX: usize = 256;

#[derive(Debug)]
struct Note {
    epoch: i32,
    end: Offset,
    since: Instant,
}

#[derive(Debug)]
pub(super) struct Dormant {
    notes: LruCache<Name, Note>,
    searched: Name,
}

impl Dormant {
    pub(super) fn new(open_max: usize) -> Self {
        let capacity = NonZeroUsize::MIN.saturating_add(open_max.saturating_mul(NOTES_PER_OPEN));
        Self { notes: lazy_cache(capacity), searched: Name::default() }
    }

    /// Whether `name` is dormant, and `log` has nothing new for it.
    pub(super) fn holds(&mut self, name: &Name, log: &Partition) -> bool {
        self.notes.get(name).is_some_and(|note| {
            (note.epoch, note.end) == (log.epoch(), log.bounds().high_watermark)
                && note.since.elapsed() < VALID_FOR
        })
    }

    pub(super) fn forget(&mut self, name: &Name) {
        self.notes.pop(name);
    }

    /// Moves an idle share partition here from `open`. False if it finds none.
    pub(super) fn take_from(&mut self, open: &mut BTreeMap<Name, Weak<SharePartition>>) -> bool {
        let after = open.range((Bound::Excluded(&self.searched), Bound::Unbounded));
        let (mut last, mut note) = (None, None);
        for (name, share) in after.chain(open.range(..=&self.searched)).take(SEARCH_MAX) {
            (last, note) = (Some(name), share.upgrade().and_then(|share| share.close_if_drained()));
            if note.is_some() {
                break;
            }
        }
        self.searched = last.cloned().unwrap_or_default();
        let Some(note) = note else { return false };
        open.remove(&self.searched);
        self.notes.put(self.searched.clone(), note);
        true
    }
}

impl SharePartition {
    /// Closes it if every record of its log is stored as finished.
    fn close_if_drained(&self) -> Option<Note> {
        let (end, mut inner) = (self.log.bounds().high_watermark, self.inner.lock());
        if inner.closed.is_some() || inner.is_dirty() || !inner.verified()?.is_drained(end.0) {
            return None;
        }
        // To a waiting fetch, the partition only looks empty.
        inner.closed = Some(ResponseError::FencedStateEpoch);
        self.upkeep_due.notify_one();
        Some(Note { epoch: self.epoch, end, since: Instant::now() })
    }
}

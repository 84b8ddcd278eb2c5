//! The letters of one share partition that have failed, and when to try which again.
//!
//! Invariants:
//! - Retries take turns, so no letter depends on the success of another.
//! - It holds only offsets that still wait, which `share.partition.max.record.locks` bounds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::letter::Wanted;
use super::obstacle::{Obstacle, Outcome};

/// The letters of one attempt.
const LETTERS_MAX: usize = 1024;
/// After a retry that wrote nothing.
const PAUSE: Duration = Duration::from_millis(900);

#[derive(Debug, Default)]
pub(super) struct Refused {
    obstacles: BTreeMap<i64, Arc<Obstacle>>,
    /// Where the next retry begins.
    cursor: i64,
    paused_until: Option<Instant>,
}

impl Refused {
    /// The first of `wanted` that were never tried. Forgets the offsets that are no longer wanted.
    pub(super) fn fresh(&mut self, wanted: &[Wanted]) -> Vec<Wanted> {
        self.obstacles.retain(|at, _| wanted.binary_search_by_key(at, |it| it.offset).is_ok());
        let fresh = wanted.iter().filter(|it| !self.obstacles.contains_key(&it.offset));
        fresh.take(LETTERS_MAX).copied().collect()
    }

    /// Those of `wanted` whose retry is due.
    pub(super) fn due(&self, wanted: &[Wanted], now: Instant) -> Vec<Wanted> {
        if self.paused_until.is_some_and(|until| now < until) {
            return Vec::new();
        }
        let from = self.obstacles.range(self.cursor..).next().map_or(0, |(offset, _)| *offset);
        let is_due = |it: &&Wanted| it.offset >= from && self.obstacles.contains_key(&it.offset);
        wanted.iter().filter(is_due).take(LETTERS_MAX).copied().collect()
    }

    /// Returns the written offsets in ascending order.
    pub(super) fn record(
        &mut self,
        fresh: Vec<Outcome>,
        retried: Vec<Outcome>,
        now: Instant,
    ) -> Vec<i64> {
        if let Some(last) = retried.iter().map(|(offset, _)| *offset).max() {
            self.cursor = last + 1;
            self.paused_until = retried.iter().all(|(_, it)| it.is_err()).then(|| now + PAUSE);
        }
        let mut written = Vec::new();
        for (offset, result) in fresh.into_iter().chain(retried) {
            if let Err(obstacle) = result {
                self.obstacles.insert(offset, obstacle);
            } else {
                self.obstacles.remove(&offset);
                written.push(offset);
            }
        }
        written.sort_unstable();
        written
    }

    /// How many have failed, and why the first has.
    pub(super) fn summary(&self) -> Option<(usize, Arc<Obstacle>)> {
        self.obstacles.values().next().map(|first| (self.obstacles.len(), Arc::clone(first)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::protocol::proto::share::Range;

    #[test]
    fn retries_take_turns_and_pause_only_after_a_failure() {
        let wanted: Vec<_> = Wanted::each(&Range { last: 3, ..Range::default() }).collect();
        let offsets = |some: Vec<Wanted>| some.iter().map(|it| it.offset).collect::<Vec<_>>();
        let failed = |offset| (offset, Err(Arc::new(Obstacle::new("no", ""))));
        let (mut refused, now) = (Refused::default(), Instant::now());
        refused.record(vec![failed(0), failed(1), failed(2)], vec![failed(0)], now);
        assert_eq!(offsets(refused.fresh(&wanted)), [3]);
        assert!(refused.due(&wanted, now).is_empty());
        assert_eq!(offsets(refused.due(&wanted, now + PAUSE)), [1, 2]);
        assert_eq!(refused.record(vec![(3, Ok(()))], vec![failed(1), (2, Ok(()))], now), [2, 3]);
        assert_eq!(offsets(refused.due(&wanted, now)), [0, 1]);
        refused.fresh(&wanted[1..2]);
        assert_eq!(refused.summary().unwrap().0, 1);
    }
}

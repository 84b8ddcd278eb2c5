//! The replicated state of a mirror: its generation, the source's leader epochs, and its cut.
//!
//! Invariant: applying the steps again, from any earlier position to the end, gives the same state.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use jangbu_base::protocol::proto::partition::mirror_step::Step;
use jangbu_base::protocol::proto::partition::{Mirror, MirrorStep};
use jangbu_engine::Offset;
use jangbu_panics::sync::{Mutex, MutexGuard};

use crate::partition::EpochEnd;

/// Older epochs count as ending where the oldest kept one starts.
const EPOCHS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(in crate::partition) struct MirrorState {
    state: Mutex<Mirror>,
    /// Derived from `state`, so that produce requests take no lock.
    is_fenced: AtomicBool,
    /// Of the last tail that this replica has given out. Written and read under the partition's order.
    pub(super) tail_generation: AtomicU32,
}

impl MirrorState {
    pub(in crate::partition) fn is_fenced(&self) -> bool {
        self.is_fenced.load(Ordering::Acquire)
    }

    pub(super) fn has_begun_copying(&self) -> bool {
        let state = self.state.lock();
        !state.epochs.is_empty()
            || state.cut.is_some()
            || self.tail_generation.load(Ordering::Relaxed) == state.generation
    }

    pub(super) fn get(&self) -> MutexGuard<'_, Mirror> {
        self.state.lock()
    }

    pub(in crate::partition) fn apply(&self, MirrorStep { generation, step }: MirrorStep) {
        let mut state = self.state.lock();
        if generation > state.generation {
            *state = Mirror { generation, ..Mirror::default() };
        }
        match step.filter(|_| generation == state.generation) {
            Some(Step::Epoch(start)) if state.cut.is_none() => {
                state.epochs.retain(|known| known.term <= start.term);
                if state.epochs.last().is_none_or(|last| last.term < start.term) {
                    state.epochs.push(start);
                }
                let excess = state.epochs.len().saturating_sub(EPOCHS_MAX);
                state.epochs.drain(..excess);
            }
            Some(Step::Cut(cut)) => drop(state.cut.get_or_insert(cut)),
            Some(Step::Release(_)) => state.is_released = true,
            Some(Step::Epoch(_)) | None => {}
        }
        self.publish(&state);
    }

    pub(in crate::partition) fn restore(&self, stored: Mirror) {
        let mut state = self.state.lock();
        *state = stored;
        self.publish(&state);
    }

    pub(in crate::partition) fn checkpoint(&self) -> Option<Mirror> {
        let state = self.state.lock();
        (state.generation > 0).then(|| state.clone())
    }

    fn publish(&self, state: &Mirror) {
        self.is_fenced.store(state.generation > 0 && !state.is_released, Ordering::Release);
    }

    /// Where a leader epoch of the source ends, if the source's records end at `end`.
    pub(super) fn epoch_end(&self, epoch: i32, end: Offset) -> Option<EpochEnd> {
        let (asked, state) = (u64::try_from(epoch).ok()?, self.state.lock());
        let after = state.epochs.partition_point(|start| start.term <= asked);
        let found = after.checked_sub(1).and_then(|at| i32::try_from(state.epochs[at].term).ok());
        let end_offset = state.epochs.get(after).map_or(end, |next| Offset(next.offset).min(end));
        Some(EpochEnd { epoch: found.unwrap_or(epoch), end_offset })
    }
}

#[cfg(test)]
mod tests {
    use jangbu_base::protocol::proto::links::Cut;
    use jangbu_base::protocol::proto::partition::EpochStart;

    use super::*;

    fn epoch(generation: u32, term: u64, offset: i64) -> MirrorStep {
        MirrorStep { generation, step: Some(Step::Epoch(EpochStart { term, offset })) }
    }

    #[test]
    fn a_source_epoch_ends_where_the_next_starts_or_at_the_cut() {
        let state = MirrorState::default();
        [epoch(1, 2, 5), epoch(1, 7, 20)].into_iter().for_each(|step| state.apply(step));
        let end = |epoch| state.epoch_end(epoch, Offset(30)).map(|it| (it.epoch, it.end_offset.0));
        let expected = [Some((0, 5)), Some((2, 20)), Some((2, 20)), Some((7, 30)), Some((7, 30))];
        assert_eq!([0, 2, 6, 7, 9].map(end), expected);
        assert_eq!(end(-1), None);
    }

    #[test]
    fn replaying_the_log_on_a_newer_checkpoint_gives_the_same_state() {
        let step = |generation, step| MirrorStep { generation, step };
        let log = [
            (step(1, None), true),
            (epoch(1, 2, 0), true),
            (epoch(1, 7, 20), true),
            // The batches from 10 on were lost, and are fetched again.
            (epoch(1, 2, 10), true),
            (step(1, Some(Step::Cut(Cut { offset: 15, ..Cut::default() }))), true),
            (step(1, Some(Step::Release(true))), false),
            (step(2, None), true),
            (epoch(2, 99, 17), true),
        ];
        let leader = MirrorState::default();
        for (applied, (step, is_fenced)) in log.iter().enumerate() {
            leader.apply(step.clone());
            assert_eq!(leader.is_fenced(), *is_fenced);
            for from in 0..=applied {
                let follower = MirrorState::default();
                follower.restore(leader.checkpoint().unwrap());
                log[from..=applied].iter().for_each(|(step, _)| follower.apply(step.clone()));
                assert_eq!(follower.checkpoint(), leader.checkpoint(), "{from} to {applied}");
                assert_eq!(follower.is_fenced(), *is_fenced);
            }
        }
    }
}

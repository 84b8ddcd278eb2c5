//! The batches that are fetched and not yet returned.
//!
//! Invariants:
//! - A partition's batches cover the offsets from its position to its next fetch. They are in `ready`, or with the partition
//!   while it is paused.
//! - Only the first batch of `ready` is being read. Its partition's stored position lags until [`Consumer::sync_position`].

use std::collections::VecDeque;

use super::{Assigned, Consumer, RecordBatch, TopicPartition};

#[derive(Debug, Default)]
pub(super) struct Buffer {
    pub(super) ready: VecDeque<RecordBatch>,
    pub(super) ready_bytes: usize,
    /// Of all paused partitions.
    held_bytes: usize,
}

fn size(batches: &[RecordBatch]) -> usize {
    batches.iter().map(|batch| batch.bytes().len()).sum()
}

impl Buffer {
    fn extend(&mut self, batches: Vec<RecordBatch>) {
        self.ready_bytes += size(&batches);
        self.ready.extend(batches);
    }

    /// Removes the batches of a partition, whether or not it is paused.
    fn extract(&mut self, place: &TopicPartition, assigned: &mut Assigned) -> Vec<RecordBatch> {
        let mut taken = std::mem::take(&mut assigned.held);
        self.held_bytes -= size(&taken);
        if taken.is_empty() && assigned.position < assigned.next {
            let mut all = Vec::from(std::mem::take(&mut self.ready));
            taken = all.extract_if(.., |batch| batch.place == *place).collect();
            self.ready = all.into();
            self.ready_bytes -= size(&taken);
        }
        taken
    }
}

impl Consumer {
    /// Appends batches of a partition. Paused ones keep up to `prefetch_bytes_max` together, and fetch the rest again.
    pub(super) fn buffer(&mut self, place: &TopicPartition, batches: Vec<RecordBatch>) {
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        let held_bytes = self.buffer.held_bytes;
        if !assigned.paused {
            self.buffer.extend(batches);
        } else if held_bytes < self.config.prefetch_bytes_max {
            self.buffer.held_bytes += size(&batches);
            assigned.held.extend(batches);
        } else if let Some(first) = batches.first() {
            self.errors.remove(place);
            assigned.fetch_again(first.from);
        }
    }

    /// Pauses or resumes a partition, and moves its batches accordingly.
    pub(super) fn set_paused(&mut self, place: &TopicPartition, paused: bool) {
        self.sync_position();
        let Some(assigned) = self.assigned.get_mut(place).filter(|it| it.paused != paused) else {
            return;
        };
        let batches = self.buffer.extract(place, assigned);
        assigned.paused = paused;
        assigned.tracker.lock().is_paused = paused;
        self.buffer(place, batches);
        self.fetcher.touch(place);
    }

    /// Takes the first batch off the buffer, and moves the position past it.
    pub(super) fn take_front(&mut self) -> Option<RecordBatch> {
        let batch = self.buffer.ready.pop_front()?;
        self.buffer.ready_bytes -= batch.bytes().len();
        if let Some(assigned) = self.assigned.get_mut(&batch.place) {
            assigned.position = batch.end_offset();
            if !self.is_split {
                assigned.tracker.show_position(assigned.position);
            }
        }
        Some(batch)
    }

    /// Shows how far the first batch has been read.
    #[inline]
    pub(super) fn show_position(&mut self) {
        let Some(front) = self.buffer.ready.front_mut() else { return };
        if front.shown.is_none() {
            front.shown = self.assigned.get(&front.place).map(|it| it.tracker.clone());
        }
        front.shown.iter().for_each(|tracker| tracker.show_position(front.from));
    }

    /// The next offset of a partition to return.
    pub(super) fn position_of(&self, place: &TopicPartition, assigned: &Assigned) -> i64 {
        let front = self.buffer.ready.front().filter(|front| front.place == *place);
        front.map_or(assigned.position, |front| front.from)
    }

    fn sync_position(&mut self) {
        if let Some(front) = self.buffer.ready.front()
            && let Some(assigned) = self.assigned.get_mut(&front.place)
        {
            assigned.position = front.from;
        }
    }

    /// Whether all that was fetched of a partition has been returned.
    pub(super) fn is_drained(&self, place: &TopicPartition) -> bool {
        self.assigned.get(place).is_none_or(|assigned| assigned.position >= assigned.next)
    }

    /// Drops a partition's buffered batches and its error. The next fetch is at its position.
    pub(super) fn forget(&mut self, place: &TopicPartition) {
        self.errors.remove(place);
        self.fetcher.touch(place);
        self.sync_position();
        let Some(assigned) = self.assigned.get_mut(place) else { return };
        assigned.has_reported_error = false;
        self.buffer.extract(place, assigned);
        if let Some(position) = assigned.inlet.as_ref().and_then(|inlet| inlet.clear()) {
            assigned.position = position;
        }
        assigned.fetch_again(assigned.position);
    }
}

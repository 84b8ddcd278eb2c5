//! Which partitions have to be planned again, now or at a later time. Idle partitions are not on it, and so cost nothing.
//!
//! Invariant: a partition has at most one timer, which ends when the partition is taken off the agenda.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crate::TopicPartition;

#[derive(Debug, Default)]
pub(super) struct Agenda {
    /// It can have duplicates. Responses add partitions nearly in order, so sorting is cheaper than a set.
    due: Vec<TopicPartition>,
    is_all_due: bool,
    timers: BTreeSet<(Instant, TopicPartition)>,
    /// The timer of each partition.
    times: BTreeMap<TopicPartition, Instant>,
}

impl Agenda {
    pub(super) fn add(&mut self, place: &TopicPartition) {
        // Only distinct partitions make it grow, however often the application seeks between two polls.
        if self.due.len() == self.due.capacity() {
            sort_distinct(&mut self.due);
            self.due.reserve(self.due.len());
        }
        self.due.push(place.clone());
    }

    pub(super) fn add_all(&mut self) {
        self.is_all_due = true;
    }

    /// Replaces the timer of a partition.
    pub(super) fn add_at(&mut self, place: &TopicPartition, at: Instant) {
        self.cancel_timer(place);
        self.times.insert(place.clone(), at);
        self.timers.insert((at, place.clone()));
    }

    fn cancel_timer(&mut self, place: &TopicPartition) {
        if let Some((place, at)) = self.times.remove_entry(place) {
            self.timers.remove(&(at, place));
        }
    }

    /// Removes and returns the partitions that are due. `all` are the assigned ones.
    pub(super) fn take<'a>(
        &mut self,
        now: Instant,
        all: impl Iterator<Item = &'a TopicPartition>,
    ) -> Vec<TopicPartition> {
        let mut due = std::mem::take(&mut self.due);
        if std::mem::take(&mut self.is_all_due) {
            due.extend(all.cloned());
        }
        let expired = self.timers.iter().take_while(|(at, _)| *at <= now);
        due.extend(expired.map(|(_, place)| place.clone()));
        sort_distinct(&mut due);
        due.iter().for_each(|place| self.cancel_timer(place));
        due
    }

    /// When the next partition is due.
    pub(super) fn next(&self, now: Instant) -> Option<Instant> {
        match self.is_all_due || !self.due.is_empty() {
            true => Some(now),
            false => self.timers.first().map(|(at, _)| *at),
        }
    }
}

fn sort_distinct(places: &mut Vec<TopicPartition>) {
    places.sort();
    places.dedup();
}

//! Finds the share partitions that retention overtakes, or could overtake unnoticed, while no consumer fetches from them.
//!
//! Their leader then opens them. That counts the overtaken records and removes the parked ones, or stores the start offset from which they are counted.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::config::kafka::share::OffsetReset;
use jangbu_base::protocol::proto::share::Key;
use uuid::Uuid;

use super::{Store, key_of};
use crate::groups::share::Parked;
use crate::runtime::log_of;

/// Of one sweep. Each takes a place among its leader's open share partitions for a few seconds.
const KEYS_MAX: usize = 256;

impl Store {
    pub(super) async fn overdue(&self) -> Vec<Key> {
        let mut places = BTreeSet::new();
        self.each_start(|_, topic, index, _| _ = places.insert((topic, index)));
        let source = |topic, index| log_of(&self.broker, topic, index);
        let sources = places.iter().filter_map(|&(topic, index)| source(topic, index)).collect();
        let logs = self.broker.reported_ranges(&sources).await;
        let logs: BTreeMap<_, _> = places
            .into_iter()
            .filter_map(|(topic, index)| Some(((topic, index), logs.get(&source(topic, index)?)?)))
            .collect();
        let mut keys = Vec::new();
        self.each_start(|group, topic, index, start| {
            let is_due = logs.get(&(topic, index)).is_some_and(|log| match start {
                Some(start) => start < log.start,
                None => !log.is_empty(),
            });
            if is_due && keys.len() < KEYS_MAX {
                keys.push(key_of(group, topic, index));
            }
        });
        keys
    }

    /// Visits the first undelivered or parked offset of each state, and `None` for each partition that will be read from its log start.
    fn each_start(&self, mut visit: impl FnMut(&str, Uuid, i32, Option<i64>)) {
        self.groups.each_share_state(|group, topic, index, state| {
            let waiting = state.unfinished.iter().find(|range| range.archiving.is_none());
            let start = waiting.map_or(state.next, |range| range.first);
            let parked = Parked::first_in(&state.parked).unwrap_or(start);
            visit(group, topic, index, Some(start.min(parked)));
        });
        for (group, unstarted) in self.groups.all_share_unstarted() {
            let reset = self.broker.controller.image().share_settings(&group).offset_reset;
            for it in unstarted.iter().filter(|it| it.is_added || reset == OffsetReset::Earliest) {
                visit(&group, it.topic, it.index, None);
            }
        }
    }
}

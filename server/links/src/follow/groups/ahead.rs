//! Groups that have read further in a mirror than on the source, such as in a drill.
//!
//! A mirror cannot store their output. So a failover moves each back to the last safe position. That is kept in memory. A new
//! coordinator recalls it from the copied positions. If those are gone, the metadata has the group's name, and it uses the start.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::link_status;
use jangbu_controller::Topic;
use jangbu_controller::links::Item;
use jangbu_coordinator::groups::copies::{Holdings, Mirrors, Origin, Place};
use uuid::Uuid;

use super::plan::{Fallback, reads};
use crate::layout;
use crate::runner::{Runner, state_of};

/// A group as the last round has seen it.
#[derive(Debug, Default, Clone)]
pub(in crate::follow) struct Known {
    pub(super) is_share: bool,
    /// Empty if the source does not have the group.
    pub(super) fallback: Fallback,
}

pub(in crate::follow) type Fallbacks = BTreeMap<String, Known>;
/// Groups, each with the id of a topic.
pub(super) type Ahead = BTreeSet<(String, Uuid)>;

impl Runner {
    pub(super) fn groups_ahead(&self) -> Ahead {
        let pair =
            |item| if let Item::GroupAhead(group, id) = item { Some((group, id)) } else { None };
        self.kept().into_iter().filter_map(pair).collect()
    }

    /// Fills in the groups that this node has not read on the source yet.
    pub(super) fn recall_groups(&self, mirrors: &Mirrors) {
        let (coordinator, mut recalled) = (&self.node.coordinators.groups, Fallbacks::new());
        for (group, held) in coordinator.holdings(mirrors) {
            let copies = held.positions.into_iter().filter(|(_, it)| it.origin == Origin::Link);
            let fallback = copies.map(|(place, it)| (place, it.offset)).collect();
            recalled.insert(group, Known { is_share: held.is_share, fallback });
        }
        let topics = self.topics(&[]);
        for item in self.kept() {
            let (known, id) = match item {
                Item::GroupAhead(group, topic) => (recalled.get_mut(&group), topic),
                Item::DeletedGroup { group, topic, is_share }
                    if coordinator.coordinates(&group) =>
                {
                    let new = Known { is_share, ..Known::default() };
                    (Some(recalled.entry(group).or_insert(new)), topic)
                }
                _ => continue,
            };
            if let Some((known, topic)) = known.zip(topics.iter().find(|it| it.id == id)) {
                for place in layout::places(&topic.name, topic.partitions.len()) {
                    known.fallback.entry(place).or_insert(0);
                }
            }
        }
        let mut fallbacks = self.following.fallbacks.lock();
        for (group, known) in recalled.into_iter().filter(|(_, it)| !it.fallback.is_empty()) {
            fallbacks.entry(group).or_insert(known);
        }
    }

    /// The last safe offset of a group in a partition of `topic`, unless the group is this cluster's alone. The source's group may
    /// have subscribed to a topic without committing in it, so every open mirror counts.
    pub(super) fn fallback(
        &self,
        ahead: &Ahead,
        group: &str,
        topic: &Topic,
        place: &Place,
    ) -> Option<i64> {
        if self.link.spec.skips_groups || !selects_group(&self.link.spec, group) {
            return None;
        }
        match self.following.fallbacks.lock().get(group) {
            Some(Known { fallback, .. }) => {
                let is_open = !link_status::is_decided(state_of(topic)) && !fallback.is_empty();
                fallback
                    .get(place)
                    .copied()
                    .or((is_open || reads(fallback, &topic.name)).then_some(0))
            }
            None => ahead.contains(&(group.to_owned(), topic.id)).then_some(0),
        }
    }

    /// A record for each group of `all` and each topic in which it has read beyond its safe position.
    pub(super) fn ahead_items(
        &self,
        mirrors: &Mirrors,
        all: &BTreeMap<String, Holdings>,
    ) -> BTreeSet<Item> {
        let (recorded, mut found) = (self.groups_ahead(), BTreeSet::new());
        for (group, held) in all {
            let own =
                held.positions.iter().filter(|(_, it)| matches!(it.origin, Origin::Own { .. }));
            for (place, position) in own {
                let topic = &mirrors[&place.0];
                let safe = self.fallback(&recorded, group, topic, place);
                if safe.is_some_and(|safe| safe < position.end) {
                    found.insert(Item::GroupAhead(group.clone(), topic.id));
                }
            }
        }
        found
    }
}

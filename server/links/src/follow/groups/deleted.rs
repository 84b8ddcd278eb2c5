//! Groups whose copied positions were deleted here, such as after a drill, while the link cannot copy them again.
//!
//! A failover restores their last safe positions. The metadata has only the group and the topic (`ahead.rs`).

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::link_status;
use jangbu_controller::links::Item;
use jangbu_coordinator::groups::copies::{Holdings, Mirrors};

use super::ahead::{Known, RECORDED_MAX};
use super::read::Reads;
use crate::runner::{Runner, state_of};
use crate::source::Result;

impl Runner {
    /// The records of the groups that this node coordinates.
    fn recorded_deletions(&self) -> BTreeSet<Item> {
        let (coordinator, mut items) = (&self.node.coordinators.groups, self.kept());
        items.retain(
            |item| matches!(item, Item::DeletedGroup { group, .. } if coordinator.coordinates(group)),
        );
        items
    }

    /// The safe positions in `mirrors` that this node's groups should have, and that `held` lacks.
    pub(super) fn deleted_positions(
        &self,
        mirrors: &Mirrors,
        held: &BTreeMap<String, Holdings>,
    ) -> BTreeMap<String, Known> {
        let is_open = |name: &String| {
            mirrors.get(name).is_some_and(|it| !link_status::is_decided(state_of(it)))
        };
        let mut deleted = self.following.fallbacks.lock().clone();
        deleted.retain(|group, Known { fallback, .. }| {
            let is_held =
                |place: &_| held.get(group).is_some_and(|it| it.positions.contains_key(place));
            fallback.retain(|place, _| is_open(&place.0) && !is_held(place));
            !fallback.is_empty()
                && selects_group(&self.link.spec, group)
                && self.node.coordinators.groups.coordinates(group)
        });
        deleted
    }

    /// Updates the record of this node's groups. It needs no source.
    pub(super) async fn record_deleted(&self, mirrors: &Mirrors) -> Result<()> {
        let coordinator = &self.node.coordinators.groups;
        // Before and after the positions are read, because those of a coordinator that is loading are missing.
        let (mut recorded, mut found) = (self.recorded_deletions(), BTreeSet::new());
        for (group, Known { is_share, fallback }) in
            self.deleted_positions(mirrors, &coordinator.holdings(mirrors))
        {
            let item = |topic| Item::DeletedGroup { group: group.clone(), topic, is_share };
            found.extend(fallback.keys().map(|(name, _)| item(mirrors[name].id)));
        }
        recorded = &recorded & &self.recorded_deletions();
        let room = RECORDED_MAX.saturating_sub(recorded.len());
        let new = Vec::from_iter(found.difference(&recorded).take(room).cloned());
        self.keep(&new, &Vec::from_iter(recorded.difference(&found).cloned())).await
    }

    /// Forgets the deleted groups that the source no longer has either.
    pub(super) async fn release_deleted(&self, reads: &Reads) -> Result<()> {
        let is_listed = |id: &String| {
            self.following.fallbacks.lock().contains_key(id)
                || reads.groups.iter().any(|it| it.group.id == *id)
                || reads.failed.iter().any(|(failed, _)| failed == id)
        };
        let mut gone = self.recorded_deletions();
        gone.retain(|item| matches!(item, Item::DeletedGroup { group, .. } if !is_listed(group)));
        self.keep(&[], &Vec::from_iter(gone)).await
    }
}

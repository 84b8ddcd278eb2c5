//! Groups whose copied positions were deleted here, such as after a drill, while the link cannot copy them again.
//!
//! A failover restores their last safe positions. The metadata has only the group and the topic (`record.rs`).

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::link_status;
use jangbu_controller::links::Item;
use jangbu_coordinator::groups::copies::{Holdings, Mirrors};

use super::ahead::Known;
use super::read::Reads;
use crate::runner::{Runner, state_of};
use crate::source::Result;

impl Runner {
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

    /// A record for each group and topic of [`Self::deleted_positions`].
    pub(super) fn deleted_items(
        &self,
        mirrors: &Mirrors,
        held: &BTreeMap<String, Holdings>,
    ) -> BTreeSet<Item> {
        let mut found = BTreeSet::new();
        for (group, Known { is_share, fallback }) in self.deleted_positions(mirrors, held) {
            let item = |topic| Item::DeletedGroup { group: group.clone(), topic, is_share };
            found.extend(fallback.keys().map(|(name, _)| item(mirrors[name].id)));
        }
        found
    }

    /// Forgets the deleted groups that the source no longer has either.
    pub(super) async fn release_deleted(&self, reads: &Reads) -> Result<()> {
        let is_listed = |id: &String| {
            self.following.fallbacks.lock().contains_key(id)
                || reads.groups.iter().any(|it| it.group.id == *id)
                || reads.failed.iter().any(|(failed, _)| failed == id)
        };
        let mut gone = self.own_records();
        gone.retain(|item| matches!(item, Item::DeletedGroup { group, .. } if !is_listed(group)));
        self.keep(&[], &Vec::from_iter(gone)).await
    }
}

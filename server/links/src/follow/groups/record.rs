//! The groups that a failover must move back or restore, as the metadata records them for the next coordinator.
//!
//! Not here: which groups those are (`ahead.rs`, `deleted.rs`).

use std::collections::BTreeSet;

use jangbu_controller::links::Item;
use jangbu_coordinator::groups::copies::Mirrors;

use crate::runner::Runner;
use crate::source::Result;

/// Pairs of a group and a topic for each link. Nodes that record at the same time can exceed it.
const RECORDED_MAX: usize = 10_000;

fn group_of(item: &Item) -> Option<&str> {
    match item {
        Item::GroupAhead(group, _) | Item::DeletedGroup { group, .. } => Some(group),
        _ => None,
    }
}

/// What to add and what to remove so that `own`, a part of `total` records, becomes `found` as far as there is room.
fn changes(total: usize, own: &BTreeSet<Item>, found: &BTreeSet<Item>) -> (Vec<Item>, Vec<Item>) {
    let gone = Vec::from_iter(own.difference(found).cloned());
    let room = (RECORDED_MAX + gone.len()).saturating_sub(total);
    (found.difference(own).take(room).cloned().collect(), gone)
}

impl Runner {
    fn record_count(&self) -> usize {
        self.kept().iter().filter_map(group_of).count()
    }

    /// The records of the groups that this node coordinates.
    pub(super) fn own_records(&self) -> BTreeSet<Item> {
        let (coordinator, mut items) = (&self.node.coordinators.groups, self.kept());
        items.retain(|item| group_of(item).is_some_and(|group| coordinator.coordinates(group)));
        items
    }

    /// Updates the records of this node's groups. It needs no source, which may be lost before the drill.
    pub(super) async fn record_groups(&self, mirrors: &Mirrors) -> Result<()> {
        // Before and after the positions are read, because those of a coordinator that is loading are missing.
        let before = self.own_records();
        let held = self.node.coordinators.groups.holdings(mirrors);
        let mut found = self.ahead_items(mirrors, &held);
        found.append(&mut self.deleted_items(mirrors, &held));
        let (new, gone) = changes(self.record_count(), &(&before & &self.own_records()), &found);
        // Additions come first, so a drill's group stays recorded when it is deleted.
        self.keep(&new, &gone).await
    }

    /// The warning of a failover for which some groups may not have been recorded.
    pub(super) fn unrecorded_groups(&self) -> Option<String> {
        (self.record_count() >= RECORDED_MAX).then(|| format!(
            "the link has reached its limit of {RECORDED_MAX} pairs of a topic and a group that was used in a drill or deleted; check the positions of such groups, because they can skip input"
        ))
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_deleted_group_takes_the_room_of_its_drill() {
        let drill = Item::GroupAhead("a".to_owned(), Uuid::nil());
        let deleted = ["a", "b"].map(|group| Item::DeletedGroup {
            group: group.to_owned(),
            topic: Uuid::nil(),
            is_share: false,
        });
        let (own, found) = (BTreeSet::from([drill.clone()]), BTreeSet::from(deleted.clone()));
        assert_eq!(changes(1, &own, &found), (deleted.to_vec(), vec![drill.clone()]));
        assert_eq!(changes(RECORDED_MAX, &own, &found), (deleted[..1].to_vec(), vec![drill]));
        assert_eq!(changes(RECORDED_MAX, &BTreeSet::new(), &found), (vec![], vec![]));
    }
}

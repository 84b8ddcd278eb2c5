//! Which topics the partitions of a stopped store belong to, for `jangbu inspect`.

use std::collections::BTreeMap;
use std::sync::Arc;

use jangbu_engine::inspect::Store;
use jangbu_engine::{EntryKind, PartitionId};

use super::image::{Holder, SharedImage};
use super::machine::MetadataMachine;
use crate::METADATA;
use jangbu_replication::consensus::{Committed, StateMachine, stored_checkpoint};

/// Topic and partition number of each partition of `store`, from the metadata group's checkpoint and log. What does not
/// decode is left out: the partitions then have no name but their id.
#[must_use]
pub fn topic_names(store: &Store) -> BTreeMap<PartitionId, (String, usize)> {
    // Names do not depend on who looks.
    let holder = Holder::default();
    let image = Arc::new(SharedImage::new(&holder));
    let mut machine = MetadataMachine::new(Arc::clone(&image), holder);
    let mut applied = None;
    if let Ok(Some(stored)) = store.checkpoint(METADATA)
        && let Some((index, next_offset, state)) = stored_checkpoint(&stored)
        && machine.restore(&state, next_offset).is_ok()
    {
        applied = index;
    }
    let mut next = applied.map_or(0, |applied| applied.0 + 1);
    let read = store.dump(METADATA, |entry| {
        let Ok((entry, _)) = entry else { return false };
        // Partition ids are assigned in order, so the names after a lost entry could be wrong.
        if entry.index.0 > next {
            return false;
        }
        next = next.max(entry.index.0 + 1);
        if entry.kind == EntryKind::Command && applied.is_none_or(|applied| applied < entry.index) {
            machine.apply(&Committed {
                kind: entry.kind,
                base_offset: entry.base_offset,
                next_offset: entry.next_offset(),
                payload: &entry.payload,
            });
        }
        true
    });
    if let Err(error) = read {
        jangbu_log::warn!(%error, "failed to read the metadata log to its end");
    }
    let image = image.read();
    let named = |topic: &Arc<super::image::Topic>| {
        let name = topic.name.clone();
        let partitions = topic.partitions.iter().enumerate();
        partitions.map(|(number, p)| (p.group, (name.clone(), number))).collect::<Vec<_>>()
    };
    image.topics().flat_map(named).collect()
}

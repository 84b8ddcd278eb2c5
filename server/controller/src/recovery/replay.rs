//! Rebuilds the metadata from the checkpoint and the log of a stopped node.

use jangbu_engine::inspect::Store;
use jangbu_engine::{Entry, EntryKind, LogId, Offset};

use super::super::METADATA;
use super::super::machine::MetadataMachine;
use jangbu_base::protocol::proto::recovery as proto;
use jangbu_base::protocol::version;
use jangbu_replication::consensus::force::{self, Stored};
use jangbu_replication::consensus::{Committed, StateMachine};

/// The metadata after the last entry of the log. Entries beyond the commit index are applied too: they may have been committed
/// without this node learning of it.
///
/// # Errors
/// Why the node has no usable metadata.
pub fn replay(store: &Store) -> Result<proto::Metadata, String> {
    rebuild(store).map(|(metadata, _)| metadata)
}

/// The metadata version after the last entry of the log, if [`replay`] succeeds.
pub fn stored_version(store: &Store) -> Option<u32> {
    rebuild(store).ok().map(|(_, version)| version)
}

fn rebuild(store: &Store) -> Result<(proto::Metadata, u32), String> {
    let (image, mut machine) = super::machine();
    let checkpoint = store.checkpoint(METADATA).map_err(|e| e.to_string())?;
    let stored = checkpoint.as_deref().map(force::stored).transpose();
    let mut stored = stored.map_err(|e| e.to_string())?.unwrap_or_default();
    machine.restore(&stored.machine, Offset(0))?;
    let (log, _) = store.log_state(METADATA).map_err(|e| e.to_string())?;
    let mut result = Ok(());
    // Otherwise the checkpoint is at the end of the log, or is a snapshot that replaces the log.
    if stored.applied < log.last {
        let read = store.dump(METADATA, |entry| {
            let entry = entry.map_err(|e| e.to_string());
            result = entry.and_then(|(entry, _)| apply(&mut machine, &mut stored, entry));
            result.is_ok() && stored.applied < log.last
        });
        read.map_err(|e| e.to_string())?;
    }
    result?;
    if stored.applied < log.last {
        return Err("entries are missing from the metadata log".to_owned());
    }
    let found = image.read().metadata_version;
    if found > version::CURRENT {
        return Err("it was written by a newer release".to_owned());
    }
    let last = stored.applied.filter(|_| !image.read().cluster_id.is_empty());
    let last = last.ok_or("the metadata log is empty")?;
    let metadata = proto::Metadata {
        last: Some(proto::LogId { term: last.term.0, index: last.index.0 }),
        state: machine.checkpoint().into(),
        voters: stored.voters.iter().map(|voter| voter.broker()).collect(),
    };
    Ok((metadata, found))
}

fn apply(machine: &mut MetadataMachine, stored: &mut Stored, entry: &Entry) -> Result<(), String> {
    let next = stored.applied.map_or(0, |applied| applied.index.0.saturating_add(1));
    if entry.index.0 < next {
        return Ok(());
    }
    if entry.index.0 > next {
        return Err(format!("entry {next} is missing from the metadata log"));
    }
    match entry.kind {
        EntryKind::Membership => {
            stored.voters = force::entry_voters(&entry.payload).map_err(|e| e.to_string())?;
        }
        EntryKind::Command => {
            machine.apply(&Committed {
                kind: entry.kind,
                base_offset: entry.base_offset,
                next_offset: entry.next_offset(),
                payload: &entry.payload,
            });
        }
        EntryKind::Batch | EntryKind::Blank => {}
    }
    stored.applied = Some(LogId { term: entry.term, index: entry.index });
    Ok(())
}

//! Serves `ReadEntries` from the engine, whether or not the replica runs.
//!
//! Invariant: a replica that may have forgotten entries names no voters, so what it lacks proves nothing.

use jangbu_boxed::boxed;
use jangbu_engine::{
    Donation, Engine, Entry, EntryKind, Error, Index, Offset, PartitionId, PartitionLog, Term,
};

use super::{blocking, log_of};
use jangbu_base::protocol::proto::peer::{EntriesRead, LogId, ReadEntries, StoredEntry};
use jangbu_replication::consensus::{self, Network};

/// The bounds of a response. Its first entry may be larger.
const BYTES_MAX: usize = 1 << 20;
const ENTRIES_MAX: u64 = 4096;
/// By their number on the wire, from 1.
const KINDS: [EntryKind; 4] =
    [EntryKind::Batch, EntryKind::Blank, EntryKind::Membership, EntryKind::Command];

/// The intact entries among the first of those requested.
///
/// # Errors
/// If this node cannot tell what it has.
#[boxed]
pub async fn serve(
    engine: Engine,
    network: &Network,
    request: ReadEntries,
) -> Result<EntriesRead, String> {
    if request.start >= request.end {
        return Err("the range of entries is empty".to_owned());
    }
    let id = PartitionId(request.group);
    let (epoch, voters) = (engine.replica(id), voters(network, id));
    let reading = blocking(move || {
        let mut read = EntriesRead { next: request.end, ..EntriesRead::default() };
        if let Some(log) = log_of(&engine, id)? {
            read = from_log(&log, &request)?;
            if engine.replica(id) == epoch {
                read.voters = voters;
            }
        }
        if read.entries.is_empty() && engine.has_quarantine() {
            from_quarantine(&engine, &request, &mut read);
        }
        Ok(read)
    });
    let read = reading.await.map_err(|error| error.to_string())?;
    network.repairs.sent_bytes.add(payload_bytes(&read));
    Ok(read)
}

/// The brokers of the group's voters, if the local replica is one.
fn voters(network: &Network, id: PartitionId) -> Vec<i32> {
    match network.router().control(id.0).and_then(|replica| replica.observe()) {
        Some(raft) if raft.may_stand => raft.configs.concat(),
        Some(_) => Vec::new(),
        None => {
            network.router().note_missing(id);
            network.repairs.hold(id).map(|hold| hold.voters).unwrap_or_default()
        }
    }
}

fn from_log(log: &PartitionLog, request: &ReadEntries) -> Result<EntriesRead, Error> {
    // The commit index is read first and the purged index last, so that a log that moves on never seems to lack a committed entry.
    let committed =
        consensus::committed(log).map(|id| LogId { term: id.term.0, index: id.index.0 });
    let log_end = log.state().last.map_or(0, |last| last.index.0 + 1);
    let epochs = log.epochs();
    let at = epochs.iter().position(|epoch| epoch.term.0 == request.term);
    let term_end = at.map_or(0, |at| epochs.get(at + 1).map_or(log_end, |next| next.first_index.0));
    let mut read = EntriesRead { next: request.end, term_end, committed, ..EntriesRead::default() };
    let end = request.end.min(term_end).min(request.start.saturating_add(ENTRIES_MAX));
    if request.start < end {
        for donation in log.donate(Index(request.start)..Index(end), BYTES_MAX)? {
            match donation {
                Donation::Intact(entry) => {
                    read.next = entry.index.0 + 1;
                    read.entries.extend((entry.term.0 == request.term).then(|| encode(entry)));
                }
                Donation::Faulty(range) | Donation::Purged(range) | Donation::Absent(range) => {
                    read.next = range.end.0;
                }
            }
        }
    }
    let state = log.state();
    read.first = state.purged.map_or(0, |purged| purged.index.0 + 1);
    read.log_start = state.log_start_offset.0;
    Ok(read)
}

/// A salvage may have cut the entries from the log.
fn from_quarantine(engine: &Engine, request: &ReadEntries, read: &mut EntriesRead) {
    let end = read.next.min(request.start.saturating_add(ENTRIES_MAX));
    let (id, term) = (PartitionId(request.group), Term(request.term));
    let kept = engine.quarantined_entries(id, Index(request.start), Index(end), term, BYTES_MAX);
    read.next = kept.last().map_or(end, |last| last.index.0 + 1);
    read.entries = kept.into_iter().map(encode).collect();
}

pub(super) fn payload_bytes(read: &EntriesRead) -> u64 {
    read.entries.iter().map(|entry| entry.payload.len() as u64).sum()
}

fn encode(entry: Entry) -> StoredEntry {
    StoredEntry {
        index: entry.index.0,
        kind: (1..)
            .zip(KINDS)
            .find(|(_, kind)| *kind == entry.kind)
            .map_or(0, |(number, _)| number),
        base_offset: entry.base_offset.0,
        payload: entry.payload,
    }
}

/// An entry for [`PartitionLog::restore`], which verifies it and derives the other fields.
pub(super) fn decode(entry: StoredEntry, term: Term) -> Option<Entry> {
    Some(Entry {
        index: Index(entry.index),
        term,
        kind: (1..).zip(KINDS).find(|(number, _)| *number == entry.kind)?.1,
        base_offset: Offset(entry.base_offset),
        record_count: 0,
        max_timestamp: -1,
        payload: entry.payload,
    })
}

//! One attempt on a log: asks one replica after another for the entries that are still faulty, and writes the copies.
//!
//! A request names one term. By Raft's log matching, any entry with that term and index is the right one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use jangbu_engine::{Fault, Index, KeyIndex, PartitionLog, Result, Term};

use super::verdict::{DonorResponse, Verdict, judge};
use super::{Context, blocking, donor};
use jangbu_base::protocol::proto::peer::{EntriesRead, ReadEntries};
use jangbu_base::resources::disk::Priority;
use jangbu_controller::METADATA;
use jangbu_replication::peer::{Lane, Request, Response};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The space that a repair from local data asks for. Its size is unknown beforehand.
const LOCAL_BYTES: u64 = 1 << 20;

/// Repairs what it can. Returns the faults that are left, except those found meanwhile, with a verdict for each of their terms.
pub(super) async fn run(
    cx: &Context,
    log: &PartitionLog,
    donors: &[i32],
) -> Result<Vec<(Fault, Vec<Verdict>)>> {
    let asked = log.faults().entries;
    repair_locally(cx, log).await?;
    let mut donors = donors.to_vec();
    donors.sort_by_key(|node| !cx.peers.is_direct(*node));
    let mut attempt = Attempt { cx, log, responses: BTreeMap::new() };
    for node in &donors {
        attempt.fetch_all(*node).await?;
    }
    // The second call also searches the payload files, which costs more than asking.
    repair_locally(cx, log).await?;
    let left = log.faults().entries;
    if left.is_empty() {
        jangbu_log::info!(log = %log.id(), "repaired all corrupt entries");
    }
    let own = cx.peers.identity().node;
    let verdict = |(term, entries): (Term, Range<u64>)| {
        let response_of =
            |node| attempt.responses.get(&(node, term)).unwrap_or(&DonorResponse::Silent);
        judge(own, term, entries, &donors.iter().map(|node| (*node, response_of(*node))).collect())
    };
    let was_asked = |Fault { entries, .. }: &Fault| {
        asked.iter().any(|was| was.entries.start <= entries.start && entries.end <= was.entries.end)
    };
    let judged = |fault: Fault| {
        let verdicts = by_term(log, &fault).into_iter().map(verdict).collect();
        (fault, verdicts)
    };
    Ok(left.into_iter().filter(was_asked).map(judged).collect())
}

async fn repair_locally(cx: &Context, log: &PartitionLog) -> Result<()> {
    let Ok(_grant) = cx.disk.admit(Priority::Coordinator, LOCAL_BYTES) else { return Ok(()) };
    let log = log.clone();
    blocking(move || log.repair_locally()).await.map(drop)
}

fn by_term(log: &PartitionLog, fault: &Fault) -> Vec<(Term, Range<u64>)> {
    let (epochs, Range { start, end }) = (log.epochs(), fault.entries.clone());
    let ends = epochs.iter().skip(1).map(|next| next.first_index).chain([Index(u64::MAX)]);
    let runs = epochs.iter().zip(ends);
    runs.map(|(epoch, next)| (epoch.term, epoch.first_index.max(start).0..next.min(end).0))
        .filter(|(_, entries)| !entries.is_empty())
        .collect()
}

struct Attempt<'a> {
    cx: &'a Context,
    log: &'a PartitionLog,
    responses: BTreeMap<(i32, Term), DonorResponse>,
}

impl Attempt<'_> {
    async fn fetch_all(&mut self, node: i32) -> Result<()> {
        let faults = self.log.faults().entries;
        let runs: Vec<_> = faults.iter().flat_map(|fault| by_term(self.log, fault)).collect();
        let mut failure = None;
        for (term, entries) in runs {
            let response = match &failure {
                Some(failure) => DonorResponse::clone(failure),
                None => self.fetch(node, term, entries).await?,
            };
            if !matches!(response, DonorResponse::Read(_)) {
                failure = Some(response.clone());
            }
            self.responses.insert((node, term), response);
        }
        Ok(())
    }

    async fn fetch(&self, node: i32, term: Term, entries: Range<u64>) -> Result<DonorResponse> {
        let (peers, Range { mut start, end }) = (&self.cx.peers, entries);
        // The replica may gain entries between two responses, so only the first says what it has not sent.
        let mut first = None;
        while start < end {
            let request = ReadEntries { group: self.log.id().0, term: term.0, start, end };
            let request = Request::ReadEntries(request);
            let mut read =
                match peers.route(node, Lane::Control, request, Vec::new(), TIMEOUT).await {
                    Ok(Response::EntriesRead(read)) if read.next > start => read,
                    _ => return Ok(DonorResponse::Silent),
                };
            if !read.entries.is_empty() && !self.restore(term, &mut read).await? {
                return Ok(DonorResponse::NoSpace);
            }
            start = read.next;
            first.get_or_insert(read);
        }
        Ok(first.map_or(DonorResponse::Silent, DonorResponse::Read))
    }

    /// Takes the entries of a response and writes them. False if there is no space.
    async fn restore(&self, term: Term, read: &mut EntriesRead) -> Result<bool> {
        let (repairs, disk, log) = (&self.cx.network.repairs, &self.cx.disk, self.log.clone());
        repairs.received_bytes.add(donor::payload_bytes(read));
        let is_keyed = log.key_index() != KeyIndex::Off;
        let cost = read.entries.iter().map(|entry| disk.cost_of(&entry.payload, is_keyed)).sum();
        let priority = if log.id() == METADATA { Priority::Coordinator } else { Priority::Cleaner };
        let Ok(_grant) = disk.admit(priority, cost) else { return Ok(false) };
        let entries = std::mem::take(&mut read.entries).into_iter();
        let entries = entries.filter_map(|entry| donor::decode(entry, term)).collect();
        let rejected = blocking(move || log.restore(entries)).await?.rejected;
        if rejected > 0 {
            jangbu_log::warn!(log = %self.log.id(), rejected, "rejected copies that do not match the log");
        }
        repairs.notify();
        Ok(true)
    }
}

//! What the scrub has verified and found on this node.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use jangbu_engine::PartitionId;
use jangbu_engine::rules::scrub::Budget;
use jangbu_panics::sync::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// Findings that are remembered; more are only counted and logged.
const FINDINGS_MAX: usize = 1000;
/// A replica whose rebuild has not begun after this long is listed as unresolved.
const REBUILD_WAIT: Duration = Duration::from_secs(120);

/// Totals since the process started.
#[derive(Debug, Clone, Default)]
pub struct ScrubSummary {
    pub bytes: u64,
    pub passes: u64,
    /// Replicas and shared files that failed verification, each counted once per pass.
    pub errors: u64,
    /// Comparisons in which replicas disagreed.
    pub mismatches: u64,
    pub last_pass: Option<SystemTime>,
    /// Findings that no rebuild will resolve, as text for an operator.
    pub unresolved: Vec<String>,
}

/// What a finding is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The local replica of a partition, by its epoch, is damaged.
    Replica(#[serde(with = "StoredId")] PartitionId, u32),
    /// The replicas of a partition differ; the epoch is that of the local one.
    Comparison(#[serde(with = "StoredId")] PartitionId, u32),
    /// An SST file that several partitions share, by its number.
    File(u64),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "PartitionId")]
struct StoredId(u32);

/// Findings that no rebuild will resolve, with their text.
pub(crate) type Unresolved = Vec<(Subject, String)>;

#[derive(Debug)]
struct Finding {
    text: String,
    /// From when on it is listed as unresolved.
    listed_at: Instant,
    /// The number of completed passes when it was last seen.
    pass: u64,
}

#[derive(Debug, Default)]
struct State {
    totals: ScrubSummary,
    findings: BTreeMap<Subject, Finding>,
}

/// Written by the scrub task.
#[derive(Debug, Default)]
pub struct Scrub {
    state: Mutex<State>,
    /// Its own pass and the requests of other nodes both use it.
    pub budget: Mutex<Budget>,
}

impl Scrub {
    /// The totals so far.
    pub fn summary(&self) -> ScrubSummary {
        let unresolved = self.unresolved().into_iter().map(|(_, text)| text).collect();
        ScrubSummary { unresolved, ..self.state.lock().totals.clone() }
    }

    pub fn unresolved(&self) -> Unresolved {
        let (state, now) = (self.state.lock(), Instant::now());
        let listed = state.findings.iter().filter(|(_, finding)| finding.listed_at <= now);
        listed.map(|(subject, finding)| (*subject, finding.text.clone())).collect()
    }

    /// Lists findings from before the restart until a whole pass has not repeated them. A resumed pass is not a whole one.
    pub fn restore(&self, unresolved: Unresolved, is_resumed: bool) {
        let (listed_at, pass) = (Instant::now(), if is_resumed { 0 } else { u64::MAX });
        let restored = unresolved.into_iter().take(FINDINGS_MAX);
        let restored = restored.map(|(subject, text)| (subject, Finding { text, listed_at, pass }));
        self.state.lock().findings.extend(restored);
    }

    /// Changes the totals.
    pub fn count(&self, change: impl FnOnce(&mut ScrubSummary)) {
        change(&mut self.state.lock().totals);
    }

    /// Records a finding and counts it once per pass; returns whether it is new. `is_final` means that no rebuild is expected.
    pub fn found(&self, subject: Subject, text: String, is_final: bool) -> bool {
        let State { totals, findings } = &mut *self.state.lock();
        let known = findings.remove(&subject);
        if known.as_ref().is_none_or(|known| known.pass != totals.passes) {
            match subject {
                Subject::Comparison(..) => totals.mismatches += 1,
                Subject::Replica(..) | Subject::File(_) => totals.errors += 1,
            }
        }
        let due = Instant::now() + if is_final { Duration::ZERO } else { REBUILD_WAIT };
        let listed_at = known.as_ref().map_or(due, |known| known.listed_at.min(due));
        if findings.len() < FINDINGS_MAX {
            findings.insert(subject, Finding { text, listed_at, pass: totals.passes });
        }
        known.is_none()
    }

    pub(crate) fn has_findings(&self) -> bool {
        !self.state.lock().findings.is_empty()
    }

    /// Forgets the findings about replicas that are gone; `epoch` gives the current local replica of a partition.
    pub(crate) fn forget_replaced(&self, epoch: impl Fn(PartitionId) -> Option<u32>) {
        self.state.lock().findings.retain(|subject, _| match *subject {
            Subject::Replica(id, was) | Subject::Comparison(id, was) => epoch(id) == Some(was),
            Subject::File(_) => true,
        });
    }

    /// Forgets the findings about replicas that are no longer damaged.
    pub(crate) fn forget_repaired(&self, is_damaged: impl Fn(PartitionId) -> bool) {
        let stays =
            |subject: &Subject| !matches!(*subject, Subject::Replica(id, _) if !is_damaged(id));
        self.state.lock().findings.retain(|subject, _| stays(subject));
    }

    /// Counts a pass, and forgets the findings that it did not repeat.
    pub(crate) fn finish_pass(&self) {
        let State { totals, findings } = &mut *self.state.lock();
        findings.retain(|_, finding| finding.pass == totals.passes);
        totals.passes += 1;
        totals.last_pass = Some(SystemTime::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_finding_is_unresolved_until_it_is_rebuilt_or_no_longer_seen() {
        let scrub = Scrub::default();
        for _ in 0..2 {
            scrub.found(Subject::Replica(PartitionId(1), 0), "rebuilding".into(), false);
            scrub.found(Subject::File(7), "file".into(), true);
        }
        assert_eq!((scrub.summary().errors, scrub.summary().unresolved), (2, vec!["file".into()]));
        scrub.finish_pass();
        tokio::time::advance(REBUILD_WAIT).await;
        assert_eq!(scrub.summary().unresolved, ["rebuilding", "file"]);
        scrub.forget_replaced(|_| Some(1));
        assert_eq!(scrub.summary().unresolved, ["file"]);
        scrub.finish_pass();
        assert!(!scrub.has_findings());
    }

    #[tokio::test]
    async fn a_restored_finding_lasts_until_a_whole_pass_has_not_repeated_it() {
        for (is_resumed, passes) in [(false, 1), (true, 2)] {
            let scrub = Scrub::default();
            scrub.restore(vec![(Subject::File(7), "file".into())], is_resumed);
            for _ in 0..passes {
                assert_eq!(scrub.summary().unresolved, ["file"]);
                scrub.finish_pass();
            }
            assert!(!scrub.has_findings());
        }
    }
}

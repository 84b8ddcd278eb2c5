//! What is remembered of a group between two decisions: how long things have lasted, and when to retry.

use std::time::Duration;

use jangbu_engine::Index;
use tokio::time::Instant;

use super::decide::{Action, Decision, NO_QUORUM, Situation, UNFIT, decide};
use jangbu_replication::consensus::{Phase, TICK};
use jangbu_replication::peer::{Claim, Role};

/// The pause after a pre-vote or heartbeat. It doubles with every second one, up to 2.6 s.
const RETRY: Duration = Duration::from_millis(20);
/// How long a leader that was replaced because it could not commit declines to lead again.
const PENALTY: Duration = Duration::from_secs(300);
/// For how long after a write a group counts as active.
const ACTIVE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct History {
    /// The end of the log at the last decision.
    last: Option<Index>,
    written: Option<Instant>,
    is_internal: bool,
    term: u64,
    pub(super) phase: Phase,
    phase_since: Option<Instant>,
    confirmed: bool,
    /// The last term that is known to have had a leader, or the first one observed.
    led_term: Option<u64>,
    stuck: Option<(Option<Index>, Instant)>,
    penalty_until: Option<Instant>,
    /// The last decision, and since when its action has been the same.
    decided: Option<(Decision, Instant)>,
    tried: Option<Instant>,
    pub(super) tries: u32,
    /// The nodes that have been told the claim.
    pub(super) audience: Vec<i32>,
    pub(super) transferring: bool,
    pub(super) transfer_failed: Option<Instant>,
}

impl History {
    pub(super) fn new(is_internal: bool) -> Self {
        Self { is_internal, ..Self::default() }
    }

    /// Completes the situation and decides. Also returns from when the action applies.
    pub(super) fn decide(
        &mut self,
        situation: &mut Situation,
        now: Instant,
    ) -> (Decision, Instant) {
        let raft = &situation.raft;
        let had_quorum = self.decided.is_some_and(|(last, _)| last.claim.handicap & NO_QUORUM == 0);
        // An election adds one entry.
        let own_entries = u64::from(
            self.term != raft.term || self.phase_since.is_none_or(|since| now - since < 2 * TICK),
        );
        if self.last.zip(raft.last).is_some_and(|(before, last)| last.0 > before.0 + own_entries) {
            self.written = Some(now);
        }
        self.last = raft.last;
        if (self.term, self.phase) != (raft.term, raft.phase) {
            if self.role() == Some(Role::Yields) && had_quorum {
                self.penalty_until = Some(now + PENALTY);
            }
            (self.term, self.phase, self.confirmed) = (raft.term, raft.phase, raft.heard.is_none());
            (self.phase_since, self.decided, self.stuck) = (None, None, None);
        }
        if matches!(raft.phase, Phase::Leading | Phase::Following(_)) {
            self.led_term = Some(raft.term);
        }
        self.confirmed |=
            situation.reachable.iter().filter_map(|member| member.claim).any(|claim| {
                claim.term == raft.term && matches!(claim.role, Role::Leads | Role::Yields)
            });
        let could_commit = had_quorum || raft.phase != Phase::Leading;
        let same = self.stuck.filter(|(applied, _)| *applied == raft.applied && could_commit);
        self.stuck = (raft.applied < raft.last).then(|| same.unwrap_or((raft.applied, now)));

        let failed = raft.term.saturating_sub(*self.led_term.get_or_insert(raft.term) + 1);
        situation.failed_elections = u32::try_from(failed).unwrap_or(u32::MAX);
        situation.age = now - *self.phase_since.get_or_insert(now);
        situation.confirmed = self.confirmed;
        situation.stuck = self.stuck.map_or(Duration::ZERO, |(_, since)| now - since);
        if self.penalty_until.is_some_and(|until| now < until) {
            situation.handicap |= UNFIT;
        }

        let decision = decide(situation);
        // A replica that has just regained a majority waits for its turn again.
        let key = |decision: &Decision| (decision.action, decision.turn.is_some());
        let same = self.decided.filter(|(last, _)| key(last) == key(&decision));
        if same.is_none() || (decision.action == Action::Stay && !decision.heartbeat) {
            (self.tried, self.tries) = (None, 0);
        }
        let since = same.map_or(now, |(_, since)| since);
        self.decided = Some((decision, since));
        (decision, since + decision.delay)
    }

    /// Whether clients have written to it lately, and so are likely to wait for its leader.
    pub(super) fn is_active(&self) -> bool {
        self.is_internal || self.written.is_some_and(|at| at.elapsed() < ACTIVE)
    }

    /// Treats it as if it had been written to.
    pub(super) fn activate(&mut self, now: Instant) {
        self.written = Some(now);
    }

    /// Whether it has acted since its action was decided.
    pub(super) fn has_tried(&self) -> bool {
        self.tried.is_some()
    }

    pub(super) fn summary(&self) -> Option<(Claim, Action)> {
        self.decided.map(|(decision, _)| (decision.claim, decision.action))
    }

    pub(super) fn role(&self) -> Option<Role> {
        self.decided.map(|(decision, _)| decision.claim.role)
    }

    /// Calls `act` if it is due, from `first` on and then with backoff. Returns when it is due next.
    pub(super) fn retry(
        &mut self,
        first: Instant,
        latency: Duration,
        act: impl FnOnce(),
    ) -> Instant {
        let (now, pause) = (Instant::now(), latency + RETRY * (1 << (self.tries / 2).min(7)));
        let due = self.tried.map_or(first, |tried| first.max(tried + pause));
        if now < due {
            return due;
        }
        (self.tried, self.tries) = (Some(now), self.tries.saturating_add(1));
        act();
        now + pause
    }
}

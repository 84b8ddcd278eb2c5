//! The periodic work of a link beside copying records. Each part runs at its own pace, and keeps its last outcome.
//!
//! The controller follows topics, configs, ACLs and schemas, and completes transitions. Every node follows the groups that it
//! coordinates, and the source's ends of the partitions that it leads.
//!
//! Invariant: a round that fails leaves the findings of the last one that succeeded.

pub(crate) mod acls;
mod configs;
mod ends;
pub(crate) mod enforcement;
mod gaps;
pub(crate) mod groups;
pub(crate) mod schemas;
mod selection;
pub(crate) mod topics;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use jangbu_base::protocol::link_findings::{Cause, Kind, Severity, finding};
use jangbu_base::protocol::link_status::part_name;
pub(crate) use jangbu_base::protocol::proto::links::Part;
use jangbu_base::protocol::proto::links::{Check, Finding, Status};
use jangbu_base::protocol::proto::metadata::link_checkpoint::Findings;
use jangbu_base::security::acl::Acl;
use jangbu_controller::links::is_locked;
use jangbu_panics::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::runner::{Runner, ago, millis};
use crate::source::{Result, Source};

/// The pause between two rounds of a part, unless the first took long.
pub(crate) const INTERVAL: Duration = Duration::from_secs(3);
/// A part takes at most one in this many seconds, up to [`INTERVAL_MAX`].
const COST_FACTOR: u32 = 20;
/// The same for topics and ACLs. A failover loses their changes, and a slow network makes their rounds long at no cost.
const URGENT_COST_FACTOR: u32 = 2;
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// A part whose changes a failover would lose is listed if its last complete round began this long ago.
const STALE: Duration = Duration::from_secs(15);
/// A round that has run for this long is listed.
const OVERDUE: Duration = Duration::from_secs(60);
/// Findings of one part that are listed, and stored in a checkpoint.
const FINDINGS_MAX: usize = 1000;
const STORED_MAX: usize = 50;

pub(crate) const OF_CONTROLLER: [Part; 4] =
    [Part::Topics, Part::Configs, Part::Acls, Part::Schemas];

#[derive(Debug, Default)]
struct Outcome {
    /// Why the last round failed.
    problem: Option<String>,
    /// Of the last round that succeeded, with its start.
    found: Option<(Instant, Vec<Finding>)>,
    running_since: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Following {
    outcomes: Mutex<BTreeMap<Part, Outcome>>,
    groups: groups::Groups,
    /// The source's ACLs in the last round. Held while they are copied, so that older ones do not replace newer ones.
    acls: tokio::sync::Mutex<BTreeSet<Acl>>,
    /// The last round of schemas, with its start.
    schemas: tokio::sync::Mutex<Option<(Instant, Vec<Finding>)>>,
    /// Since when the source has lacked each topic.
    missing: Mutex<BTreeMap<uuid::Uuid, Instant>>,
    probe: Mutex<selection::Probe>,
}

/// The pause after work that began then.
pub(crate) fn pause_after(begun: Instant) -> Duration {
    paced(begun, COST_FACTOR)
}

fn paced(begun: Instant, factor: u32) -> Duration {
    (begun.elapsed() * factor).clamp(INTERVAL, INTERVAL_MAX)
}

/// The entry for a part whose changes a failover would lose, unless it was checked recently.
pub(crate) fn stale(part: Part, checked: Option<Instant>) -> Option<Finding> {
    let kind = match part {
        Part::Topics => Kind::Topic,
        Part::Acls => Kind::Acl,
        Part::Groups => Kind::Group,
        Part::Configs | Part::Schemas | Part::Ends => return None,
    };
    let name = part_name(part);
    let detail = format!(
        "the source's {name} have not been checked in the last {STALE:?}; their later changes are not copied"
    );
    let remedy = "if that lasts, check the source and the network";
    let found = finding(Cause::StaleCheck, &name, &detail, remedy);
    checked.is_none_or(|at| at.elapsed() >= STALE).then(|| Finding { kind: kind.into(), ..found })
}

/// The entry for a part that cannot be read.
pub(crate) fn unchecked(part: Part, reason: &str) -> Finding {
    let remedy = match part {
        Part::Acls | Part::Schemas | Part::Groups => {
            format!("resolve that (--skip {} leaves them out of the link)", part_name(part))
        }
        Part::Topics | Part::Configs | Part::Ends => {
            "check the source, and the rights of the link's user".to_owned()
        }
    };
    finding(Cause::Unchecked, &part_name(part), reason, &remedy)
}

pub(crate) fn late(part: Part, limit: Duration) -> String {
    format!("the source's {} were not checked within {limit:?}", part_name(part))
}

pub(crate) fn unreachable(reason: &str) -> Finding {
    let remedy = "restore the connection; without the source, use `jangbu link failover`";
    finding(Cause::UnreachableSource, "", reason, remedy)
}

impl Runner {
    pub(crate) async fn follow(&self) {
        let parts = OF_CONTROLLER.into_iter().chain([Part::Groups, Part::Ends]);
        let rounds = join_all(parts.map(|part| self.repeat(part)));
        tokio::join!(rounds, self.complete_transitions(), self.watch_groups());
    }

    async fn repeat(&self, part: Part) {
        loop {
            let (begun, mut pause) = (Instant::now(), INTERVAL);
            if !self.is_responsible(part) {
                self.following.outcomes.lock().remove(&part);
            } else if self.is_due(part) {
                self.outcome(part, |outcome| outcome.running_since = Some(begun));
                let factor = match part {
                    _ if self.is_ended() => 0,
                    // Their rounds mostly wait, and their pace bounds what a failover repeats.
                    Part::Groups | Part::Ends => 0,
                    Part::Topics | Part::Acls => URGENT_COST_FACTOR,
                    Part::Configs | Part::Schemas => COST_FACTOR,
                };
                if self.follow_part(part).await.is_ok() {
                    pause = paced(begun, factor);
                }
                self.outcome(part, |outcome| outcome.running_since = None);
            } else {
                self.outcome(part, |outcome| outcome.problem = None);
            }
            sleep(pause).await;
        }
    }

    pub(crate) fn is_responsible(&self, part: Part) -> bool {
        !OF_CONTROLLER.contains(&part) || self.broker().controller.leads()
    }

    fn outcome<T>(&self, part: Part, change: impl FnOnce(&mut Outcome) -> T) -> T {
        change(self.following.outcomes.lock().entry(part).or_default())
    }

    fn is_due(&self, part: Part) -> bool {
        match part {
            Part::Ends => true,
            Part::Topics => !self.is_paused() || self.is_ended(),
            _ => !self.is_paused() && !self.is_ended(),
        }
    }

    /// One round, whose outcome is noted.
    pub(crate) fn follow_part(&self, part: Part) -> BoxFuture<'_, Result<Vec<Finding>>> {
        let begun = Instant::now();
        let round: BoxFuture<'_, _> = match part {
            Part::Topics => Box::pin(self.follow_topics()),
            Part::Configs => Box::pin(self.follow_configs()),
            Part::Acls => Box::pin(self.follow_acls()),
            Part::Schemas => Box::pin(self.follow_schemas(begun)),
            Part::Groups => Box::pin(self.follow_groups()),
            Part::Ends => Box::pin(self.follow_ends()),
        };
        Box::pin(async move {
            let outcome = round.await;
            self.note(part, begun, &outcome);
            outcome
        })
    }

    fn note(&self, part: Part, begun: Instant, outcome: &Result<Vec<Finding>>) {
        let mut outcomes = self.following.outcomes.lock();
        let problem = outcome.as_ref().err().map(|problem| format!("{problem:.1000}"));
        let is_known = outcomes
            .iter()
            .any(|(of, it)| it.problem.is_some() && (*of == part || it.problem == problem));
        if let Some(reason) = problem.as_ref().filter(|_| !is_known) {
            let link = &self.link.name;
            jangbu_log::warn!(link, reason, "the link cannot follow its source; retrying");
        }
        let noted = outcomes.entry(part).or_default();
        noted.problem = problem;
        // Rounds overlap, and the one that began last counts.
        if let Ok(findings) = outcome
            && noted.found.as_ref().is_none_or(|(at, _)| *at <= begun)
        {
            noted.found = Some((begun, bounded(findings, FINDINGS_MAX)));
        }
    }

    /// A part's last findings, or those from before this node became the controller.
    fn findings_of(&self, part: Part) -> Vec<Finding> {
        let found = self.following.outcomes.lock().get(&part).and_then(|it| it.found.clone());
        found.map(|(_, findings)| findings).unwrap_or_else(|| {
            let stored = self.checkpoint().parts.into_iter().find(|it| it.part() == part);
            stored.filter(|_| self.broker().controller.leads()).unwrap_or_default().findings
        })
    }

    pub(crate) fn findings_to_store(&self) -> Vec<Findings> {
        let of = |part: Part| Findings {
            part: part.into(),
            findings: bounded(&self.findings_of(part), STORED_MAX),
        };
        OF_CONTROLLER.into_iter().map(of).filter(|it| !it.findings.is_empty()).collect()
    }

    /// The findings and checks of this node's parts.
    pub(crate) fn report_parts(&self) -> Status {
        let (mut status, is_ended) = (Status::default(), self.is_ended());
        let follows = !is_ended && !self.is_paused();
        let outage = self.leaders.outage().filter(|_| follows);
        let is_failover =
            self.topics(&[]).iter().flat_map(|it| &it.mirror).any(|it| it.is_failover);
        for part in OF_CONTROLLER.into_iter().chain([Part::Groups]) {
            // What a failover has left behind stays listed.
            if !is_ended
                || part == Part::Topics
                || (is_failover && matches!(part, Part::Acls | Part::Schemas))
            {
                status.findings.extend(self.findings_of(part));
            }
            let (problem, checked, running) = self.outcome(part, |it| {
                (it.problem.clone(), it.found.as_ref().map(|(at, _)| *at), it.running_since)
            });
            let is_overdue = running.is_some_and(|since| since.elapsed() >= OVERDUE);
            let problem = problem.or_else(|| is_overdue.then(|| late(part, OVERDUE)));
            let problem = problem.filter(|_| follows && outage.is_none());
            status.findings.extend(problem.map(|reason| unchecked(part, &reason)));
            if !is_ended && !self.skips(part) {
                status.checks.push(self.check_of(part, checked));
                status
                    .findings
                    .extend(stale(part, checked).filter(|_| follows && self.is_responsible(part)));
            }
        }
        status.findings.extend(outage.as_deref().map(unreachable));
        status.findings.extend(self.findings_of(Part::Ends));
        status.findings.extend(self.unreadable_tiers());
        status.findings.extend(self.missing_schemas().chain(self.incomplete_findings()));
        status.findings.extend(self.unread_groups().into_iter().chain(self.missing_keys()));
        if is_ended && self.is(|link| link.groups.values().any(|it| is_locked(it.state()))) {
            status.findings.push(pending_handover("their coordinators have not handed them over"));
        }
        status
    }

    /// `round` is the start of the part's last complete round.
    fn check_of(&self, part: Part, round: Option<Instant>) -> Check {
        let (mut at, mut shards) = (round, 0);
        if part == Part::Groups {
            let led = self.node.coordinators.groups.led_shards();
            let read = self.following.groups.positions_at.lock();
            at = read.as_ref().map(|it| it.time);
            shards = read.as_ref().map_or(0, |it| it.shards.intersection(&led).count());
        }
        let shards = u32::try_from(shards).unwrap_or(u32::MAX);
        Check { part: part.into(), age_ms: at.map(|at| millis(at.elapsed())), shards }
    }

    pub(crate) fn skips(&self, part: Part) -> bool {
        match part {
            Part::Acls => self.link.spec.skips_acls,
            Part::Schemas => self.link.spec.skips_schemas,
            Part::Groups => self.link.spec.skips_groups,
            Part::Topics | Part::Configs | Part::Ends => false,
        }
    }

    /// The source, if it responded a moment ago. So all parts report an outage in the same words.
    async fn checked_source(&self) -> Result<Arc<dyn Source>> {
        self.layout(ago(INTERVAL)).await?;
        self.source().await
    }
}

pub(crate) fn pending_handover(reason: &str) -> Finding {
    let detail = format!("some groups are still read-only: {reason}");
    let remedy = "their clients wait, and the link keeps trying; see `jangbu cluster health`";
    finding(Cause::PendingHandover, "", &detail, remedy)
}

/// At most `count_max` findings, obstacles first, and one that counts the others.
fn bounded(findings: &[Finding], count_max: usize) -> Vec<Finding> {
    let mut findings = findings.to_vec();
    findings
        .sort_by_key(|it| (it.severity() != Severity::Obstacle, it.severity() == Severity::Notice));
    if let Some(first) = findings.get(count_max).cloned() {
        let more = findings.len() - count_max;
        let detail = format!("{more} more are not listed, among them: {}", first.detail);
        findings.truncate(count_max);
        findings.push(Finding { name: "*".to_owned(), detail, topics: Vec::new(), ..first });
    }
    findings
}

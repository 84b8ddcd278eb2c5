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
mod groups;
mod schemas;
mod selection;
pub(crate) mod topics;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use jangbu_base::protocol::link_status::{finding, part_name};
pub(crate) use jangbu_base::protocol::proto::links::Part;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::protocol::proto::links::{Check, Finding, Status};
use jangbu_base::protocol::proto::metadata::link_checkpoint::Findings;
use jangbu_base::security::acl::Acl;
use jangbu_panics::sync::Mutex;
use tokio::time::{Instant, sleep};

pub(crate) use self::groups::ends_with_final_copy;
pub(crate) use self::selection::unmatched;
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
/// Obstacles of one part that count as problems.
const PROBLEMS_MAX: usize = 5;

const OF_CONTROLLER: [Part; 4] = [Part::Topics, Part::Configs, Part::Acls, Part::Schemas];

#[derive(Debug, Default)]
struct Outcome {
    /// Why the last round failed.
    problem: Option<String>,
    /// Of the last round that succeeded, with its start.
    found: Option<(Instant, Vec<Finding>)>,
    running_since: Option<Instant>,
    /// The start of this node's first round.
    due_since: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Following {
    outcomes: Mutex<BTreeMap<Part, Outcome>>,
    /// Held while positions are copied, so that older ones do not replace newer ones.
    groups: tokio::sync::Mutex<groups::Memory>,
    /// When the positions were read that this node's groups have.
    positions_at: Mutex<Option<groups::ReadAt>>,
    /// Apart from `groups`, which a round holds while it waits for a source that is lost.
    fallbacks: Mutex<groups::Fallbacks>,
    /// Why the last attempt to settle the positions in promoted topics has failed.
    unsettled: Mutex<Option<String>>,
    /// The source's ACLs in the last round. Held while they are copied, so that older ones do not replace newer ones.
    acls: tokio::sync::Mutex<BTreeSet<Acl>>,
    /// The last round of schemas, with its start.
    schemas: tokio::sync::Mutex<Option<(Instant, Vec<Finding>)>>,
    /// Since when the source has lacked each topic.
    missing: Mutex<BTreeMap<uuid::Uuid, Instant>>,
    probes: Mutex<selection::Probes>,
}

/// The pause after work that began then.
pub(crate) fn pause_after(begun: Instant) -> Duration {
    paced(begun, COST_FACTOR)
}

fn paced(begun: Instant, factor: u32) -> Duration {
    (begun.elapsed() * factor).clamp(INTERVAL, INTERVAL_MAX)
}

/// The entry for a part that was last checked at this time.
fn stale(part: Part, checked: Instant) -> Option<Finding> {
    let (kind, what) = match part {
        Part::Topics => (Kind::Topic, "topics"),
        Part::Acls => (Kind::Acl, "ACLs"),
        Part::Groups => (Kind::Group, "groups"),
        Part::Configs | Part::Schemas | Part::Ends => return None,
    };
    let detail = format!(
        "the source's {what} were last checked over {STALE:?} ago; their later changes are not copied"
    );
    (checked.elapsed() >= STALE).then(|| finding(kind, Severity::Notice, "", &detail))
}

impl Runner {
    pub(crate) async fn follow(&self) {
        let parts = OF_CONTROLLER.into_iter().chain([Part::Groups, Part::Ends]);
        let rounds = join_all(parts.map(|part| self.repeat(part)));
        tokio::join!(rounds, self.complete_transitions(), self.watch_positions());
    }

    async fn repeat(&self, part: Part) {
        loop {
            let (begun, mut pause) = (Instant::now(), INTERVAL);
            let is_own = !OF_CONTROLLER.contains(&part)
                || self.broker().controller.leads()
                || self.awaits(part);
            if !is_own {
                self.following.outcomes.lock().remove(&part);
            } else if self.is_due(part) {
                self.outcome(part, |outcome| {
                    outcome.running_since = Some(begun);
                    outcome.due_since.get_or_insert(begun);
                });
                let factor = match part {
                    _ if self.is_ended() => 0,
                    // Their rounds mostly wait, and their pace bounds what a failover repeats.
                    Part::Groups | Part::Ends => 0,
                    Part::Topics | Part::Acls => URGENT_COST_FACTOR,
                    Part::Configs | Part::Schemas => COST_FACTOR,
                };
                if self.follow_part(part).await.is_ok() && !self.awaits(part) {
                    pause = paced(begun, factor);
                }
                self.outcome(part, |outcome| outcome.running_since = None);
            } else {
                self.outcome(part, |outcome| outcome.problem = None);
            }
            sleep(pause).await;
        }
    }

    /// Whether records that this node has copied wait for a round of this part.
    fn awaits(&self, part: Part) -> bool {
        part == Part::Schemas && self.schemas.awaits_round()
    }

    fn outcome<T>(&self, part: Part, change: impl FnOnce(&mut Outcome) -> T) -> T {
        change(self.following.outcomes.lock().entry(part).or_default())
    }

    fn is_due(&self, part: Part) -> bool {
        match part {
            Part::Ends | Part::Groups => true,
            Part::Topics => !self.is_paused() || self.is_ended(),
            Part::Configs | Part::Acls | Part::Schemas => !self.is_paused() && !self.is_ended(),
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
            jangbu_log::warn!(
                link = self.link.name,
                reason,
                "the link cannot follow its source; retrying"
            );
        }
        let noted = outcomes.entry(part).or_default();
        noted.problem = problem;
        if let Ok(findings) = outcome {
            noted.found = Some((begun, bounded(findings, FINDINGS_MAX)));
        }
    }

    /// A part's last findings, or those from before this node became the controller.
    fn findings_of(&self, part: Part) -> Vec<Finding> {
        let found = self.following.outcomes.lock().get(&part).and_then(|it| it.found.clone());
        found.map(|(_, findings)| findings).unwrap_or_else(|| {
            let stored = self.broker().controller.leads().then(|| self.checkpoint().parts);
            stored
                .into_iter()
                .flatten()
                .filter(|it| it.part() == part)
                .flat_map(|it| it.findings)
                .collect()
        })
    }

    pub(crate) fn findings_to_store(&self) -> Vec<Findings> {
        let of = |part: Part| Findings {
            part: part.into(),
            findings: bounded(&self.findings_of(part), STORED_MAX),
        };
        OF_CONTROLLER.into_iter().map(of).filter(|it| !it.findings.is_empty()).collect()
    }

    /// The problems, findings and checks of this node's parts.
    pub(crate) fn report_parts(&self) -> Status {
        let (mut status, mut problems) = (Status::default(), BTreeSet::new());
        let is_failover =
            || self.topics(&[]).iter().flat_map(|it| &it.mirror).any(|it| it.is_failover);
        for part in OF_CONTROLLER.into_iter().chain([Part::Groups]) {
            let mut findings = self.findings_of(part);
            if part == Part::Schemas {
                findings.extend(self.schema_finding());
            }
            if self.is_ended() {
                // What a failover has left behind stays listed. A round that began earlier may still wait for a lost source.
                if part == Part::Topics
                    || (matches!(part, Part::Acls | Part::Schemas) && is_failover())
                {
                    status.findings.extend(findings);
                }
                continue;
            }
            let (problem, checked, due_since) = self.outcome(part, |it| {
                let is_overdue = it.running_since.is_some_and(|since| since.elapsed() >= OVERDUE);
                let overdue = || {
                    format!(
                        "the link has not completed a check of {} for a minute",
                        part_name(part)
                    )
                };
                (
                    it.problem.clone().or_else(|| is_overdue.then(overdue)),
                    it.found.as_ref().map(|(at, _)| *at),
                    it.due_since,
                )
            });
            status
                .findings
                .extend(problem.iter().map(|it| finding(Kind::Source, Severity::Warning, "", it)));
            let obstacles = findings.iter().filter(|it| it.severity() == Severity::Obstacle);
            problems
                .extend(obstacles.take(PROBLEMS_MAX).map(|it| it.detail.clone()).chain(problem));
            status.findings.extend(findings);
            if !self.skips(part) {
                status.checks.push(self.check_of(part, checked));
                let since = checked.or(due_since).filter(|_| !self.is_paused());
                status.findings.extend(since.and_then(|at| stale(part, at)));
            }
        }
        status.findings.extend(self.following.unsettled.lock().iter().map(|reason| {
            let detail = format!("some group offsets have not been adjusted to the promoted topics yet, so do not start their consumers: {reason}");
            finding(Kind::Group, Severity::Warning, "", &detail)
        }));
        let is_unexplained = status.findings.iter().all(|it| it.kind() != Kind::Source);
        let follows = !self.is_ended() && !self.is_paused();
        if let Some(silence) = self.leaders.silence().filter(|_| is_unexplained && follows) {
            status.findings.push(finding(Kind::Source, Severity::Warning, "", &silence));
            problems.insert(silence);
        }
        status.findings.extend(self.findings_of(Part::Ends));
        status.findings.extend(self.unreadable_tiers());
        status.findings.extend(self.unread_groups().into_iter().chain(self.missing_keys()));
        Status { problems: problems.into_iter().collect(), ..status }
    }

    /// `round` is the start of the part's last complete round.
    fn check_of(&self, part: Part, round: Option<Instant>) -> Check {
        let (mut at, mut shards) = (round, 0);
        if part == Part::Groups {
            let led = self.node.coordinators.groups.led_shards();
            let read = self.following.positions_at.lock();
            at = read.as_ref().map(|it| it.time);
            shards = read.as_ref().map_or(0, |it| it.shards.intersection(&led).count());
        }
        let shards = u32::try_from(shards).unwrap_or(u32::MAX);
        Check { part: part.into(), age_ms: at.map(|at| millis(at.elapsed())), shards }
    }

    fn skips(&self, part: Part) -> bool {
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

/// At most `count_max` findings, obstacles first, and one that counts the others.
fn bounded(findings: &[Finding], count_max: usize) -> Vec<Finding> {
    let mut findings = findings.to_vec();
    findings
        .sort_by_key(|it| (it.severity() != Severity::Obstacle, it.severity() == Severity::Notice));
    if let Some(first) = findings.get(count_max).cloned() {
        let detail = format!(
            "{} more are not listed, among them: {}",
            findings.len() - count_max,
            first.detail
        );
        findings.truncate(count_max);
        findings.push(finding(first.kind(), first.severity(), "", &detail));
    }
    findings
}

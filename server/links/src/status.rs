//! The status of a link: what one node knows, the sum over all nodes, and the summary for health and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::config::links::selects_topic;
use jangbu_base::protocol::link_status::{
    NOTICE_LAG_MS, complete_findings, failure_detail, kinds, stranded_detail, stranded_records,
};
use jangbu_base::protocol::proto::links::finding::{Kind as FindingKind, Severity};
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::{
    Check, Finding, Part, PartitionStatus, PeerResponse, Request, State, Status, Summary,
    TopicStatus,
};
use jangbu_boxed::boxed;
use jangbu_broker::survey::LinkSummaries;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_controller::Topic;
use jangbu_replication::partition::Partition;
use jangbu_wire::protobuf::links_lag as lag_records;
use tokio::time::Instant;

use crate::runner::{Runner, millis};
use crate::{Links, peer};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const SUMMARY_FINDINGS_MAX: usize = 20;

impl Runner {
    /// The link's topics with these names; all without any.
    pub(crate) fn named(&self, names: &[String]) -> Vec<Arc<Topic>> {
        let (names, mut topics) = (BTreeSet::from_iter(names), self.topics(&[]));
        topics.retain(|topic| names.is_empty() || names.contains(&topic.name));
        topics
    }

    /// What this node knows: its problems, and the partitions that it leads.
    pub(crate) fn report(&self, names: &[String]) -> PeerResponse {
        let topics = self.named(names).into_iter().map(|topic| {
            let led =
                self.led_partitions(&topic).filter(|(_, it)| self.broker().hears_majority(it));
            let partitions = led.map(|(index, it)| self.partition_status(&topic, index, &it));
            TopicStatus { partitions: partitions.collect(), ..topic_status(&topic) }
        });
        let status = Status { topics: topics.collect(), ..self.report_parts() };
        PeerResponse { links: vec![status], ..PeerResponse::default() }
    }

    fn partition_status(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
    ) -> PartitionStatus {
        let (generation, cut) = partition.mirror_state();
        let is_current =
            topic.mirror.as_ref().is_some_and(|mirror| mirror.generation == generation);
        let mut status = PartitionStatus {
            index,
            end: Some(partition.bounds().high_watermark.0),
            is_fenced: is_current && partition.is_mirror(),
            cut: cut.filter(|_| is_current).or_else(|| recorded_cut(topic, index)),
            has_open_transaction: partition.last_stable() < partition.bounds().high_watermark,
            is_unconfirmed: topic.is_mirror(),
            ..PartitionStatus::default()
        };
        if let Some(led) = self.led.lock().get(&partition.id()) {
            let progress = led.progress.lock();
            status.source_end = progress.source_end;
            status.source_gaps = progress.source_gaps.bounds();
            // Its last records may be committed before its log start is.
            status.is_verified = progress.is_verified() && status.end == Some(progress.end());
            if topic.is_mirror() {
                status.lag_ms = millis(progress.lag(Instant::now()));
                status.is_unconfirmed = !progress.is_confirmed(Instant::now());
                status.has_caught_up = progress.has_caught_up;
                progress.error().clone_into(&mut status.error);
            } else if topic.mirror.as_ref().is_some_and(|mirror| mirror.is_failover) {
                status.is_unconfirmed = !progress.is_confirmed(Instant::now());
            }
        } else if topic.is_mirror() {
            status.lag_ms = millis(self.stored_lag(topic, true));
        }
        status
    }

    /// The status according to all nodes that respond.
    pub(crate) async fn status(&self, names: &[String]) -> Status {
        let asked =
            Request { name: self.link.name.clone(), topics: names.to_vec(), ..Request::default() };
        let others = peer::call_each(self.broker(), Kind::Report(asked), REPORT_TIMEOUT).await;
        let voters = self.broker().controller.voters();
        let responds =
            |id: &&i32| **id == self.broker().id() || others.get(id).is_some_and(Result::is_ok);
        let has_quorum = 2 * voters.iter().filter(responds).count() > voters.len();
        let reports =
            others.into_values().flatten().chain([self.report(names)]).flat_map(|it| it.links);
        let (mut problems, mut reported) = (BTreeSet::new(), BTreeMap::new());
        let (mut findings, mut checks) = (Vec::new(), Vec::new());
        for report in reports {
            problems.extend(report.problems);
            findings.extend(report.findings);
            report.checks.into_iter().for_each(|check| merge(&mut checks, check));
            for topic in report.topics {
                let key = |it: &PartitionStatus| (topic.id.clone(), topic.state, it.index);
                reported.extend(topic.partitions.iter().map(|it| (key(it), it.clone())));
            }
        }
        let topics = self.named(names).into_iter().map(|topic| {
            let status = topic_status(&topic);
            let partitions = (0..).zip(&topic.partitions).map(|(index, _)| {
                reported.remove(&(status.id.clone(), status.state, index)).unwrap_or_else(|| {
                    let (error, cut) =
                        ("no leader has reported".to_owned(), recorded_cut(&topic, index));
                    let lag_ms = if topic.is_mirror() {
                        millis(self.stored_lag(&topic, has_quorum))
                    } else {
                        0
                    };
                    PartitionStatus { index, error, cut, lag_ms, ..PartitionStatus::default() }
                })
            });
            TopicStatus { partitions: partitions.collect(), ..status }
        });
        // The groups of a coordinator that is new or silent may be behind all others.
        let shards = self.broker().topic(OFFSETS_TOPIC).map_or(0, |it| it.partitions.len());
        for check in checks.iter_mut().filter(|it| it.part() == Part::Groups) {
            check.age_ms = check.age_ms.filter(|_| check.shards as usize >= shards);
        }
        findings.retain(|it| concerns(it, names));
        let problems = problems.into_iter().collect();
        self.complete(Status {
            problems,
            topics: topics.collect(),
            findings,
            checks,
            ..Status::default()
        })
    }

    fn complete(&self, reported: Status) -> Status {
        let mut status = Status {
            name: self.link.name.clone(),
            spec: Some(self.link.spec.clone()),
            source_cluster_id: self.link.source_cluster_id.clone(),
            is_paused: self.is_paused(),
            is_ended: self.is_ended(),
            ..reported
        };
        complete_findings(&mut status, |topic| selects_topic(&self.link.spec, topic));
        status
    }

    fn summary(&self) -> Summary {
        let mut status = self.complete(self.report(&[]).links.pop().unwrap_or_default());
        let warnings = || status.findings.iter().filter(|it| it.severity() != Severity::Notice);
        let count = |kind| {
            u32::try_from(warnings().filter(|it| it.kind() == kind).count()).unwrap_or(u32::MAX)
        };
        let mut summary = Summary {
            name: self.link.name.clone(),
            is_paused: status.is_paused,
            is_ended: status.is_ended,
            problem: status.problems.first().cloned().unwrap_or_default(),
            fetched_bytes: self.budget.fetched_bytes.load(Ordering::Relaxed),
            warning_counts: kinds().map(count).collect(),
            ..Summary::default()
        };
        for topic in &status.topics {
            add(&mut summary, topic);
            if selects_topic(&self.link.spec, &topic.name) {
                summary.stranded_records += stranded_records(topic);
            }
        }
        // The others have fields of their own.
        let is_other = |it: &&Finding| {
            !matches!(it.kind(), FindingKind::Lag | FindingKind::Writes | FindingKind::Source)
        };
        if let Some(first) =
            warnings().find(is_other).filter(|_| summary.failed == 0 && summary.problem.is_empty())
        {
            keep_first(&mut summary.warning, &first.detail);
        }
        let stranded = status.topics.iter().filter_map(stranded_detail);
        let told: BTreeSet<_> =
            stranded.chain(status.topics.iter().find_map(failure_detail)).collect();
        status.findings.retain(|it| it.kind() != FindingKind::Lag && !told.contains(&it.detail));
        status.findings.truncate(SUMMARY_FINDINGS_MAX);
        Summary { findings: status.findings, ..summary }
    }
}

/// Whether a finding matters to the topics with these names; all do without any.
pub(crate) fn concerns(finding: &Finding, names: &[String]) -> bool {
    use FindingKind::{Config, Records, Topic, Writes};
    let is_of_topic = matches!(finding.kind(), Topic | Records | Writes | Config);
    names.is_empty() || !is_of_topic || finding.name.is_empty() || names.contains(&finding.name)
}

/// Each node has its own groups. Any node's round of another part counts.
fn merge(checks: &mut Vec<Check>, new: Check) {
    let Some(known) = checks.iter_mut().find(|known| known.part == new.part) else {
        return checks.push(new);
    };
    known.shards = known.shards.saturating_add(new.shards);
    let both = known.age_ms.zip(new.age_ms);
    known.age_ms = match new.part() {
        Part::Groups => both.map(|(a, b)| a.max(b)),
        _ => both.map(|(a, b)| a.min(b)).or(known.age_ms).or(new.age_ms),
    };
}

fn keep_first(first: &mut String, text: &str) {
    if first.is_empty() {
        text.clone_into(first);
    }
}

fn add(summary: &mut Summary, topic: &TopicStatus) {
    if topic.state() == State::Promoted {
        return;
    }
    summary.mirrors += 1;
    keep_first(&mut summary.warning, &topic.warning);
    if topic.state() == State::Failed {
        summary.failed += 1;
        return keep_first(&mut summary.failure, &format!("{}: {}", topic.name, topic.reason));
    }
    for partition in &topic.partitions {
        summary.lag_records += lag_records(partition).unwrap_or(0);
        summary.lag_ms = summary.lag_ms.max(partition.lag_ms);
        summary.is_unconfirmed |= partition.is_unconfirmed;
        if partition.lag_ms >= NOTICE_LAG_MS {
            keep_first(&mut summary.problem, &partition.error);
        }
    }
}

fn topic_status(topic: &Topic) -> TopicStatus {
    let mirror = topic.mirror.clone().unwrap_or_default();
    TopicStatus {
        name: topic.name.clone(),
        id: topic.id.as_bytes().to_vec(),
        state: mirror.state,
        reason: mirror.reason.clone(),
        warning: mirror.warning.clone(),
        has_diverged: mirror.has_diverged,
        is_failover: mirror.is_failover,
        partitions: Vec::new(),
        cut_ms: mirror.hold.as_ref().map_or(0, |hold| hold.since_ms),
    }
}

fn recorded_cut(topic: &Topic, index: i32) -> Option<jangbu_base::protocol::proto::links::Cut> {
    let mirror = topic.mirror.as_ref().filter(|mirror| mirror.state() == State::Promoted)?;
    mirror.cuts.get(usize::try_from(index).ok()?).cloned()
}

impl Links {
    /// Every link, according to all nodes that respond.
    #[boxed]
    pub async fn statuses(&self) -> Vec<Status> {
        let runners = self.runners();
        futures_util::future::join_all(runners.iter().map(|runner| runner.status(&[]))).await
    }
}

impl LinkSummaries for Links {
    fn summaries(&self) -> Vec<Summary> {
        self.runners().iter().map(|runner| runner.summary()).collect()
    }
}

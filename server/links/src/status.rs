//! The status of a link: what one node knows, the sum over all nodes, and the summary for health and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::config::links::selects_topic;
use jangbu_base::protocol::link_findings::{Cause, Kind as FindingKind, Severity, concerns};
use jangbu_base::protocol::link_status::{complete_findings, kinds, stranded_records};
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::{
    Check, Part, PartitionStatus, PeerResponse, Request, State, Status, Summary, TopicStatus,
};
use jangbu_boxed::boxed;
use jangbu_broker::survey::LinkSummaries;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_controller::Topic;
use jangbu_replication::partition::Partition;
use jangbu_wire::protobuf::links_lag as lag_records;
use tokio::time::Instant;

use crate::follow::stale;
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

    /// What this node knows: its findings, and the partitions that it leads.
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
            // The offsets of a source that was rolled back say nothing about what is missing.
            status.source_end =
                progress.source_end.filter(|_| topic.mirror.iter().all(|it| !it.has_diverged));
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
        let asked = Request { topics: names.to_vec(), ..self.request() };
        let others = peer::call_each(self.broker(), Kind::Report(asked), REPORT_TIMEOUT).await;
        let voters = self.broker().controller.voters();
        let responds =
            |id: &&i32| **id == self.broker().id() || others.get(id).is_some_and(Result::is_ok);
        let has_quorum = 2 * voters.iter().filter(responds).count() > voters.len();
        let reports =
            others.into_values().flatten().chain([self.report(names)]).flat_map(|it| it.links);
        let (mut findings, mut checks, mut reported) = (Vec::new(), Vec::new(), BTreeMap::new());
        for report in reports {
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
        // Without a controller, no node responds for these.
        let unchecked = checks
            .iter()
            .filter(|it| it.age_ms.is_none() && it.part() != Part::Groups && !self.is_paused());
        findings.extend(unchecked.filter_map(|it| stale(it.part(), None)));
        findings.retain(|it| concerns(it, names));
        self.complete(
            Status { topics: topics.collect(), findings, checks, ..Status::default() },
            names,
        )
    }

    fn complete(&self, reported: Status, names: &[String]) -> Status {
        let mut status = Status {
            name: self.link.name.clone(),
            spec: Some(self.link.spec.clone()),
            source_cluster_id: self.link.source_cluster_id.clone(),
            is_paused: self.is_paused(),
            is_ended: self.is_ended(),
            ..reported
        };
        let selects = |topic: &str| !names.is_empty() || selects_topic(&self.link.spec, topic);
        complete_findings(&mut status, selects, &self.waivers(&[]));
        status
    }

    fn summary(&self) -> Summary {
        let status = self.complete(self.report(&[]).links.pop().unwrap_or_default(), &[]);
        let warnings = || status.findings.iter().filter(|it| it.severity() != Severity::Notice);
        let count = |kind| {
            u32::try_from(warnings().filter(|it| it.kind() == kind).count()).unwrap_or(u32::MAX)
        };
        // No node reports the lag of a partition without a leader.
        let mut unled = self.topics(&[State::Mirroring]);
        unled.retain(|topic| {
            topic.partitions.iter().any(|it| self.broker().leader_of(it.group).is_none())
        });
        let has_controller = self.broker().controller.leader().is_some();
        let lags = unled.iter().map(|it| self.stored_lag(it, has_controller));
        let mut summary = Summary {
            name: self.link.name.clone(),
            is_paused: status.is_paused,
            is_ended: status.is_ended,
            lag_ms: lags.max().map_or(0, millis),
            is_unconfirmed: !unled.is_empty(),
            fetched_bytes: self.budget.fetched_bytes.load(Ordering::Relaxed),
            warning_counts: kinds().map(count).collect(),
            ..Summary::default()
        };
        status.topics.iter().for_each(|topic| add(&mut summary, topic));
        let is_stranded = |topic: &&TopicStatus| {
            warnings().any(|it| it.cause() == Cause::StrandedRecords && it.name == topic.name)
        };
        summary.stranded_records =
            status.topics.iter().filter(is_stranded).map(stranded_records).sum();
        // Each node has only its share of the others, which have fields of their own.
        let listed = status
            .findings
            .into_iter()
            .filter(|it| it.kind() != FindingKind::Lag && it.cause() != Cause::StrandedRecords);
        Summary { findings: listed.take(SUMMARY_FINDINGS_MAX).collect(), ..summary }
    }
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

fn add(summary: &mut Summary, topic: &TopicStatus) {
    summary.mirrors += u32::from(topic.state() != State::Promoted);
    summary.failed += u32::from(topic.state() == State::Failed);
    let follows = !matches!(topic.state(), State::Promoted | State::Failed);
    for partition in topic.partitions.iter().filter(|_| follows) {
        summary.lag_records += lag_records(partition).unwrap_or(0);
        summary.lag_ms = summary.lag_ms.max(partition.lag_ms);
        summary.is_unconfirmed |= partition.is_unconfirmed;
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

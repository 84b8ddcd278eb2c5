//! The status of a link: what one node knows, the sum over all nodes, and the summary for health and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::{
    PartitionStatus, PeerResponse, Request, State, Status, Summary, TopicStatus,
};
use jangbu_boxed::boxed;
use jangbu_broker::survey::LinkSummaries;
use jangbu_controller::Topic;
use jangbu_replication::partition::Partition;
use jangbu_wire::protobuf::links_lag as lag_records;
use tokio::time::Instant;

use crate::runner::Runner;
use crate::{Links, peer};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// A partition's error counts as the link's problem from this lag on. A leader change causes less.
const PROBLEM_LAG_MS: u64 = 10_000;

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
        let status = Status {
            // A round that began before the end may still be waiting for a lost source.
            problems: if self.is_ended() { Vec::new() } else { self.following.problems() },
            topics: topics.collect(),
            ..Status::default()
        };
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
            ..PartitionStatus::default()
        };
        if let Some(led) = self.led.lock().get(&partition.id()) {
            let progress = led.progress.lock();
            status.source_end = progress.source_end;
            // Its last records may be committed before its log start is.
            status.is_verified = progress.is_verified() && status.end == Some(progress.end());
            if topic.is_mirror() {
                status.lag_ms =
                    u64::try_from(progress.lag(Instant::now()).as_millis()).unwrap_or(u64::MAX);
                status.error.clone_from(&progress.error);
            }
        }
        status
    }

    /// The status according to all nodes that respond.
    pub(crate) async fn status(&self, names: &[String]) -> Status {
        let asked =
            Request { name: self.link.name.clone(), topics: names.to_vec(), ..Request::default() };
        let others = peer::call_others(self.broker(), Kind::Report(asked), REPORT_TIMEOUT).await;
        let reports =
            others.into_iter().flatten().chain([self.report(names)]).flat_map(|it| it.links);
        let (mut problems, mut reported) = (BTreeSet::new(), BTreeMap::new());
        for report in reports {
            problems.extend(report.problems);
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
                    PartitionStatus { index, error, cut, ..PartitionStatus::default() }
                })
            });
            TopicStatus { partitions: partitions.collect(), ..status }
        });
        Status {
            name: self.link.name.clone(),
            spec: Some(self.link.spec.clone()),
            source_cluster_id: self.link.source_cluster_id.clone(),
            is_paused: self.is_paused(),
            is_ended: self.is_ended(),
            problems: problems.into_iter().collect(),
            topics: topics.collect(),
        }
    }

    fn summary(&self) -> Summary {
        let status = self.report(&[]).links.pop().unwrap_or_default();
        let mut summary = Summary {
            name: self.link.name.clone(),
            is_paused: self.is_paused(),
            is_ended: self.is_ended(),
            problem: status.problems.first().cloned().unwrap_or_default(),
            fetched_bytes: self.budget.fetched_bytes.load(Ordering::Relaxed),
            ..Summary::default()
        };
        for topic in &status.topics {
            add(&mut summary, topic);
        }
        summary
    }
}

fn add(summary: &mut Summary, topic: &TopicStatus) {
    let keep_first = |first: &mut String, text: &str| {
        if first.is_empty() {
            text.clone_into(first);
        }
    };
    let records: u64 = topic.partitions.iter().filter_map(lag_records).sum();
    if topic.state() == State::Promoted {
        summary.stranded_records += if topic.is_failover { 0 } else { records };
        return;
    }
    summary.mirrors += 1;
    keep_first(&mut summary.warning, &topic.warning);
    if topic.state() == State::Failed {
        summary.failed += 1;
        return keep_first(&mut summary.failure, &format!("{}: {}", topic.name, topic.reason));
    }
    summary.lag_records += records;
    for partition in &topic.partitions {
        summary.lag_ms = summary.lag_ms.max(partition.lag_ms);
        if partition.lag_ms >= PROBLEM_LAG_MS {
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

//! The states and lags of cluster links, as the command line and the HTTP API show them.

use jangbu_wire::protobuf::links_lag;

use super::proto::links::{PartitionStatus, State, Status, TopicStatus};

/// How far mirrors are behind their source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    /// In offsets; `None` while the end of a partition is unknown.
    pub records: Option<u64>,
    /// Of the partition that is furthest behind.
    pub ms: u64,
}

impl Lag {
    /// Of these partitions together.
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionStatus>) -> Self {
        partitions.into_iter().fold(Self { records: Some(0), ms: 0 }, |sum, it| Self {
            records: sum.records.zip(links_lag(it)).map(|(sum, one)| sum.saturating_add(one)),
            ms: sum.ms.max(it.lag_ms),
        })
    }

    /// Of the topics that are neither failed nor promoted.
    pub fn of_link(link: &Status) -> Self {
        let follows = |it: &&TopicStatus| !matches!(it.state(), State::Failed | State::Promoted);
        Self::of(link.topics.iter().filter(follows).flat_map(|topic| &topic.partitions))
    }
}

/// `mirroring`, `paused`, `promoting` or `promoted`.
pub fn link_state(link: &Status) -> &'static str {
    match (link.is_ended, link.is_paused) {
        (true, _) if link.topics.iter().all(|it| it.state() == State::Promoted) => "promoted",
        (true, _) => "promoting",
        (false, true) => "paused",
        (false, false) => "mirroring",
    }
}

/// As [`link_state`], or `adopting` or `failed`.
pub fn topic_state(link: &Status, topic: &TopicStatus) -> &'static str {
    match topic.state() {
        State::Mirroring if link.is_paused => "paused",
        State::Mirroring => "mirroring",
        State::Adopting => "adopting",
        State::Failed => "failed",
        State::Promoting => "promoting",
        State::Promoted => "promoted",
    }
}

/// Why a topic has failed, or else what keeps it from following its source.
pub fn topic_problem(topic: &TopicStatus) -> Option<String> {
    let errors = topic.partitions.iter().map(|it| &it.error);
    let mut texts = [&topic.reason].into_iter().chain(errors).chain([&topic.warning]);
    let is_stranded = topic.state() == State::Promoted && !topic.is_failover;
    let stranded = Lag::of(&topic.partitions).records.filter(|count| is_stranded && *count > 0);
    let stranded = stranded
        .map(|count| format!("the source has received {count} records since the promotion"));
    stranded.or_else(|| texts.find(|text| !text.is_empty()).cloned())
}

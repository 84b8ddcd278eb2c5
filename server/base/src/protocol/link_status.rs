//! The states and lags of cluster links, and the list of what they do not protect, which every view of a link shows.

use jangbu_wire::protobuf::{links_lag, links_records};

use super::proto::links::finding::{Kind, Severity};
use super::proto::links::{Cut, Finding, Part, PartitionStatus, State, Status, TopicStatus};

/// From this lag on, a mirror is not protected, and its error is listed. A leader change causes less.
pub const NOTICE_LAG_MS: u64 = 10_000;
const WARNING_LAG_MS: u64 = 300_000;

/// How far mirrors are behind their source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    /// In offsets; `None` while the end of a partition is unknown, or not confirmed by its leader.
    pub records: Option<u64>,
    /// Of the partition that is furthest behind.
    pub ms: u64,
}

impl Lag {
    /// Of these partitions together.
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionStatus>) -> Self {
        partitions.into_iter().fold(Self { records: Some(0), ms: 0 }, |sum, it| Self {
            records: sum.records.zip(known_lag(it)).map(|(sum, one)| sum.saturating_add(one)),
            ms: sum.ms.max(it.lag_ms),
        })
    }

    /// Of the topics that are neither failed nor promoted.
    pub fn of_link(link: &Status) -> Self {
        let follows = |it: &&TopicStatus| !matches!(it.state(), State::Failed | State::Promoted);
        Self::of(link.topics.iter().filter(follows).flat_map(|topic| &topic.partitions))
    }
}

/// A partition's lag in records. While the source does not confirm its end, only a loss at the cut is known, as a lower bound.
pub fn known_lag(partition: &PartitionStatus) -> Option<u64> {
    links_lag(partition)
        .filter(|lag| !partition.is_unconfirmed || partition.cut.is_some() && *lag > 0)
}

/// Whether a mirror's promotion or failover has been decided.
pub fn is_decided(state: State) -> bool {
    matches!(state, State::Promoting | State::Promoted)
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
    mirror_state(topic.state(), link.is_paused)
}

/// The name of a mirror's state, given whether its link is paused.
pub fn mirror_state(state: State, is_paused: bool) -> &'static str {
    match state {
        State::Mirroring if is_paused => "paused",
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
    stranded_text(topic).or_else(|| texts.find(|text| !text.is_empty()).cloned())
}

/// The offsets that the source has received since the topic was promoted or failed over.
pub fn stranded_records(topic: &TopicStatus) -> u64 {
    let grown = |it: &PartitionStatus| {
        let cut = it.cut.as_ref()?;
        let known = cut.source_end.filter(|_| topic.is_failover).unwrap_or(0).max(cut.offset);
        Some(links_records(it, known..it.source_end?))
    };
    let partitions = topic.partitions.iter().filter(|_| topic.state() == State::Promoted);
    partitions.filter_map(grown).fold(0, u64::saturating_add)
}

fn stranded_text(topic: &TopicStatus) -> Option<String> {
    let count = Some(stranded_records(topic)).filter(|count| *count > 0)?;
    let event = if topic.is_failover { "failover" } else { "promotion" };
    Some(format!("the source has received {count} records since the {event}"))
}

/// An entry of the list of what is not protected.
pub fn finding(kind: Kind, severity: Severity, name: &str, detail: &str) -> Finding {
    let (name, detail) = (format!("{name:.500}"), format!("{detail:.1000}"));
    Finding { kind: kind.into(), name, detail, severity: severity.into() }
}

/// Completes `link.findings` with what follows from the rest of the status, and puts the most severe first. `selects` says
/// whether the link's filters still select a topic.
pub fn complete_findings(link: &mut Status, selects: impl Fn(&str) -> bool) {
    let mut all = std::mem::take(&mut link.findings);
    all.extend(
        link.topics.iter().flat_map(|topic| topic_findings(link, topic, selects(&topic.name))),
    );
    all.extend(lag_finding(link));
    let rank = |it: &Finding| (it.severity() == Severity::Notice, it.kind);
    all.sort_by(|a, b| (rank(a), &a.name, &a.detail).cmp(&(rank(b), &b.name, &b.detail)));
    all.dedup_by(|a, b| a.detail == b.detail);
    link.findings = all;
}

fn lag_finding(link: &Status) -> Option<Finding> {
    let Lag { records, ms } = Lag::of_link(link);
    let records = records.map_or("an unknown number of".to_owned(), |count| count.to_string());
    let lag = format!("lags by {records} records and {} s", ms / 1000);
    let (severity, detail) = match ms {
        _ if link.is_paused && !link.is_ended => (
            Severity::Notice,
            format!(
                "is paused, and {lag}; changes on either cluster since the pause are not checked"
            ),
        ),
        WARNING_LAG_MS.. => (Severity::Warning, lag),
        NOTICE_LAG_MS.. => (Severity::Notice, lag),
        _ => return None,
    };
    Some(finding(Kind::Lag, severity, "", &format!("the link {detail}")))
}

/// The entry for the records that [`stranded_records`] counts.
pub fn stranded_detail(topic: &TopicStatus) -> Option<String> {
    let (name, text) = (&topic.name, stranded_text(topic)?);
    Some(format!("topic {name} is written on both sides: {text}; move its producers here"))
}

/// The entry for a mirror that has failed.
pub fn failure_detail(topic: &TopicStatus) -> Option<String> {
    let detail = || format!("the mirror {} has failed: {}", topic.name, topic.reason);
    (topic.state() == State::Failed).then(detail)
}

fn topic_findings(link: &Status, topic: &TopicStatus, is_selected: bool) -> Vec<Finding> {
    let (name, mut found) = (&topic.name, Vec::new());
    let mut add =
        |kind, severity, detail: String| found.push(finding(kind, severity, name, &detail));
    if topic.state() == State::Promoted {
        if let Some(detail) = stranded_detail(topic).filter(|_| is_selected) {
            add(Kind::Writes, Severity::Warning, detail);
        }
        let missed = |it: &PartitionStatus| {
            let cut: &Cut = it.cut.as_ref()?;
            Some(links_records(it, cut.offset..cut.source_end?))
        };
        let count = topic.partitions.iter().filter_map(missed).fold(0, u64::saturating_add);
        if count > 0 && topic.is_failover && is_selected {
            let detail =
                format!("the source had {count} more records of topic {name} at the failover");
            add(Kind::Records, Severity::Notice, detail);
        }
        return found;
    }
    if !topic.warning.is_empty() {
        add(Kind::Records, Severity::Warning, topic.warning.clone());
    }
    let is_stalled = |it: &&PartitionStatus| it.lag_ms >= NOTICE_LAG_MS && !it.error.is_empty();
    if let Some(detail) = failure_detail(topic) {
        let severity = if is_selected { Severity::Obstacle } else { Severity::Warning };
        add(Kind::Topic, severity, detail);
    } else if let Some(PartitionStatus { index, error, .. }) = topic.partitions.iter().find(is_stalled)
        // An outage is listed once.
        && !link.problems.contains(error)
    {
        add(Kind::Topic, Severity::Warning, format!("{name}-{index} is not being copied: {error}"));
    }
    found
}

/// `notice` or `warning`.
pub fn severity_name(finding: &Finding) -> &'static str {
    if finding.severity() == Severity::Notice { "notice" } else { "warning" }
}

/// As in JSON and in metrics.
pub fn kind_name(kind: Kind) -> String {
    kind.as_str_name().to_ascii_lowercase()
}

/// As in JSON.
pub fn part_name(part: Part) -> String {
    part.as_str_name().to_ascii_lowercase()
}

/// Every kind, in the order of their numbers.
pub fn kinds() -> impl Iterator<Item = Kind> {
    (0..).map_while(|number| Kind::try_from(number).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(topic: TopicStatus, partition: PartitionStatus) -> Status {
        let topic = TopicStatus { name: "a".to_owned(), partitions: vec![partition], ..topic };
        let mut link = Status { topics: vec![topic], ..Status::default() };
        complete_findings(&mut link, |_| true);
        link
    }

    #[test]
    fn an_end_that_is_not_confirmed_gives_no_lag_in_records() {
        let level = PartitionStatus { end: Some(5), source_end: Some(5), ..Default::default() };
        let current = link(TopicStatus::default(), level.clone());
        assert_eq!((Lag::of_link(&current).records, current.findings.len()), (Some(0), 0));
        let silent = PartitionStatus { is_unconfirmed: true, lag_ms: 20_000, ..level };
        let silent = link(TopicStatus::default(), silent);
        assert_eq!(Lag::of_link(&silent).records, None);
        assert!(silent.findings[0].detail.contains("an unknown number of records and 20 s"));
    }

    #[test]
    fn after_a_failover_only_what_the_source_receives_later_is_stranded() {
        let cut = Some(Cut { offset: 5, source_end: Some(8), ..Cut::default() });
        let kinds = |source_end| {
            let state = State::Promoted.into();
            let topic = TopicStatus { state, is_failover: true, ..TopicStatus::default() };
            let link =
                link(topic, PartitionStatus { cut: cut.clone(), source_end, ..Default::default() });
            (
                stranded_records(&link.topics[0]),
                Vec::from_iter(link.findings.iter().map(Finding::kind)),
            )
        };
        assert_eq!(kinds(Some(8)), (0, vec![Kind::Records]));
        assert_eq!(kinds(Some(10)), (2, vec![Kind::Writes, Kind::Records]));
    }
}

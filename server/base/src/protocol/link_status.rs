//! The states and lags of cluster links, and the findings that follow from them, which every view of a link shows.

use jangbu_wire::protobuf::{links_lag, links_records};

use super::link_findings::{finding, ranked, with_severity};
use super::proto::links::finding::{Cause, Kind, Severity};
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

    /// Of the topics that are neither failed nor promoted. Once the link has ended, also what failovers have left on the source.
    pub fn of_link(link: &Status) -> Self {
        let counts = |it: &&TopicStatus| match it.state() {
            State::Failed => false,
            State::Promoted => link.is_ended && it.is_failover,
            _ => true,
        };
        Self::of(link.topics.iter().filter(counts).flat_map(|topic| &topic.partitions))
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

fn is_disconnected(link: &Status) -> bool {
    link.findings.iter().any(|it| it.cause() == Cause::UnreachableSource)
}

/// `mirroring`, `disconnected`, `paused`, `promoting` or `promoted`.
pub fn link_state(link: &Status) -> &'static str {
    match (link.is_ended, link.is_paused) {
        (true, _) if link.topics.iter().all(|it| it.state() == State::Promoted) => "promoted",
        (true, _) => "promoting",
        (false, true) => "paused",
        (false, false) if is_disconnected(link) => "disconnected",
        (false, false) => "mirroring",
    }
}

/// As [`link_state`], or `adopting` or `failed`.
pub fn topic_state(link: &Status, topic: &TopicStatus) -> &'static str {
    match topic.state() {
        State::Mirroring if !link.is_paused && is_disconnected(link) => "disconnected",
        state => mirror_state(state, link.is_paused),
    }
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
    Some(format!("the source has received {count} {} since the {event}", noun(count)))
}

fn noun(records: u64) -> &'static str {
    if records == 1 { "record" } else { "records" }
}

/// Completes `link.findings` with what follows from the rest of the status, and puts the most severe first. `selects` says
/// whether the link's filters still select a topic.
pub fn complete_findings(link: &mut Status, selects: impl Fn(&str) -> bool, waivers: &[String]) {
    let mut all = std::mem::take(&mut link.findings);
    let is_outage = all.iter().any(|it| it.cause() == Cause::UnreachableSource);
    all.extend(link.topics.iter().flat_map(|topic| topic_findings(topic, selects(&topic.name))));
    // An outage is listed once.
    all.retain(|it| !is_outage || it.cause() != Cause::StalledMirror);
    all.extend(lag_finding(link));
    link.findings = ranked(all, waivers);
}

fn lag_finding(link: &Status) -> Option<Finding> {
    let Lag { records, ms } = Lag::of_link(link);
    let records = records.map_or("an unknown number of records".to_owned(), |count| {
        format!("{count} {}", noun(count))
    });
    let lag = format!("lags by {records} and {} s", ms / 1000);
    if link.is_paused && !link.is_ended {
        let detail = format!(
            "the link is paused, and {lag}; changes on either cluster since the pause are not checked"
        );
        let remedy = format!("run `jangbu link resume {}`", link.name);
        return Some(finding(Cause::Paused, "", &detail, &remedy));
    }
    let remedy = "check the source, the network and the link's rate limit (--rate)";
    let found = finding(Cause::Lagging, "", &format!("the link {lag}"), remedy);
    match ms {
        WARNING_LAG_MS.. => Some(with_severity(found, Severity::Warning)),
        NOTICE_LAG_MS.. => Some(found),
        _ => None,
    }
}

fn topic_findings(topic: &TopicStatus, is_selected: bool) -> Vec<Finding> {
    let (name, is_promoted) = (&topic.name, topic.state() == State::Promoted);
    let mut found = Vec::new();
    if !topic.warning.is_empty() {
        let remedy = match is_promoted {
            true => "recover the records from a backup of the source, if you need them",
            false => "waive it, or delete the mirror to copy what the source has now",
        };
        let lost = finding(Cause::LostRecords, name, &topic.warning, remedy);
        found.push(if is_promoted { with_severity(lost, Severity::Notice) } else { lost });
    }
    let is_stalled = |it: &&PartitionStatus| it.lag_ms >= NOTICE_LAG_MS && !it.error.is_empty();
    if is_promoted {
        found.extend(promoted_findings(topic));
    } else if topic.state() == State::Failed {
        let detail = format!("the mirror {name} has failed: {}", topic.reason);
        let remedy = "fail it over (--topic), or delete it and copy what the source has now";
        found.push(finding(Cause::FailedMirror, name, &detail, remedy));
    } else if let Some(PartitionStatus { index, error, .. }) =
        topic.partitions.iter().find(is_stalled)
    {
        let detail = format!("{name}-{index} is not being copied: {error}");
        let remedy = "remove that cause, or exclude the topic";
        found.push(finding(Cause::StalledMirror, name, &detail, remedy));
    }
    if !is_selected {
        found.retain(|_| !is_promoted);
        found.iter_mut().for_each(|it| it.set_severity(Severity::Notice));
    }
    found
}

fn promoted_findings(topic: &TopicStatus) -> impl Iterator<Item = Finding> {
    let name = &topic.name;
    let stranded = stranded_text(topic).map(|text| {
        let detail = format!("topic {name} is written on both sides: {text}");
        let remedy = "move its producers here; `jangbu link reverse --set-aside` keeps the records";
        finding(Cause::StrandedRecords, name, &detail, remedy)
    });
    let missed = |it: &PartitionStatus| {
        let cut: &Cut = it.cut.as_ref()?;
        Some(links_records(it, cut.offset..cut.source_end?))
    };
    let count = topic.partitions.iter().filter_map(missed).fold(0, u64::saturating_add);
    let uncopied = (count > 0 && topic.is_failover).then(|| {
        let detail =
            format!("the source had {count} more {} of topic {name} at the failover", noun(count));
        let remedy = "once it is back, `jangbu link reverse --set-aside` recovers them";
        finding(Cause::UncopiedRecords, name, &detail, remedy)
    });
    stranded.into_iter().chain(uncopied)
}

/// What currently cannot be copied, and why.
pub fn problems(link: &Status) -> Vec<String> {
    let is_problem = |it: &&Finding| {
        it.severity() != Severity::Notice
            && matches!(
                it.kind(),
                Kind::Source | Kind::Topic | Kind::Group | Kind::Subject | Kind::Config
            )
    };
    link.findings.iter().filter(is_problem).map(|it| it.detail.clone()).collect()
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
        complete_findings(&mut link, |_| true, &[]);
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

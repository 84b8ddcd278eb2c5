//! The findings of cluster links: the kind and severity of each cause, and how an operator waives one.
//!
//! Invariant: code tells findings apart by their cause and name, never by their text.

use serde::Serialize;

use super::link_status::kind_name;
use super::pattern::matches;
pub use super::proto::links::Finding;
pub use super::proto::links::finding::{Cause, Kind, Severity};

const WAIVERS_MAX: usize = 1000;
const WAIVER_BYTES_MAX: usize = 600;

fn class(cause: Cause) -> (Kind, Severity) {
    use Cause as C;
    use Severity::{Notice, Obstacle, Warning};
    match cause {
        C::UnreachableSource | C::Unchecked => (Kind::Source, Obstacle),
        C::Other | C::StaleCheck | C::UnwatchedSource => (Kind::Source, Notice),
        C::Lagging | C::Paused => (Kind::Lag, Notice),
        C::UnmirroredTopic | C::FailedMirror | C::StalledMirror => (Kind::Topic, Obstacle),
        C::IncompleteMirror | C::DeletedTopic | C::LocalTopic | C::ChainedMirror => {
            (Kind::Topic, Notice)
        }
        C::LostRecords | C::MissingRecords | C::CompactedMirror | C::UnreadableTier => {
            (Kind::Records, Obstacle)
        }
        C::UncopiedRecords => (Kind::Records, Notice),
        C::StrandedRecords | C::StrandedTopic | C::ActiveProducer | C::OpenTransaction => {
            (Kind::Writes, Obstacle)
        }
        C::SharedGroup | C::UncopiedGroup | C::ParkedRecords => (Kind::Group, Obstacle),
        C::PendingHandover => (Kind::Group, Warning),
        C::HeldPositions | C::MirroredGroup | C::RewoundGroup => (Kind::Group, Notice),
        C::UncopiedConfig => (Kind::Config, Obstacle),
        C::DifferentConfig => (Kind::Config, Notice),
        C::WeakerEnforcement | C::GroupsClaim | C::TokenKeys | C::OpenCluster => {
            (Kind::Acl, Obstacle)
        }
        C::LocalGrant | C::MissingAcl | C::RevokedGrant => (Kind::Acl, Obstacle),
        C::DifferentAcl => (Kind::Acl, Notice),
        C::SchemaId | C::UncopiedSubject | C::MissingSchema => (Kind::Subject, Obstacle),
        C::UnmatchedFilter => (Kind::Filter, Obstacle),
        C::HiddenTopic | C::UncheckedRights => (Kind::Rights, Obstacle),
    }
}

/// A promotion despite one of the other obstacles would be a failover, or would expose records.
pub fn is_waivable(cause: Cause) -> bool {
    use Cause as C;
    match cause {
        C::UnreachableSource | C::StalledMirror | C::WeakerEnforcement => false,
        C::ActiveProducer | C::OpenTransaction => false,
        C::IncompleteMirror => true,
        _ => class(cause).1 == Severity::Obstacle,
    }
}

/// An entry of the list of what is not protected. One of a topic's kinds concerns only the topic `name`.
pub fn finding(cause: Cause, name: &str, detail: &str, remedy: &str) -> Finding {
    let (kind, severity) = class(cause);
    let is_of_topic = matches!(kind, Kind::Topic | Kind::Records | Kind::Writes | Kind::Config);
    Finding {
        kind: kind.into(),
        name: format!("{name:.500}"),
        detail: format!("{detail:.1000}"),
        severity: severity.into(),
        cause: cause.into(),
        remedy: format!("{remedy:.1000}"),
        is_waived: false,
        topics: Vec::from_iter((is_of_topic && !name.is_empty()).then(|| name.to_owned())),
    }
}

/// For a case that is milder or worse than its cause usually is.
pub fn with_severity(finding: Finding, severity: Severity) -> Finding {
    Finding { severity: severity.into(), ..finding }
}

fn cause_name(cause: Cause) -> String {
    cause.as_str_name().to_ascii_lowercase().replace('_', "-")
}

fn id(cause: Cause, name: &str) -> String {
    if name.is_empty() { cause_name(cause) } else { format!("{}:{name}", cause_name(cause)) }
}

/// Whether one of `waivers` accepts this cause for this name.
pub fn is_waived(waivers: &[String], cause: Cause, name: &str) -> bool {
    let id = id(cause, name);
    is_waivable(cause) && waivers.iter().any(|waiver| matches(waiver, &id))
}

/// # Errors
/// Unless each waiver begins with a cause that can be waived.
pub fn check_waivers(waivers: &[String]) -> Result<(), String> {
    if waivers.len() > WAIVERS_MAX || waivers.iter().any(|it| it.len() > WAIVER_BYTES_MAX) {
        return Err(format!(
            "at most {WAIVERS_MAX} waivers of {WAIVER_BYTES_MAX} bytes are allowed"
        ));
    }
    waivers.iter().try_for_each(|waiver| {
        let name = waiver.split(':').next().unwrap_or_default();
        let cause = Cause::from_str_name(&name.to_ascii_uppercase().replace('-', "_"));
        match cause.filter(|cause| cause_name(*cause) == name) {
            Some(cause) if is_waivable(cause) => Ok(()),
            Some(_) => Err(format!("{name} cannot be waived")),
            None => Err(format!(
                "{waiver:.100} names no obstacle; a waiver is CAUSE:NAME as the refusal prints it, such as hidden-topic:payments"
            )),
        }
    })
}

/// Turns the waived findings into notices, removes duplicates, and puts the most severe first.
pub fn ranked(mut findings: Vec<Finding>, waivers: &[String]) -> Vec<Finding> {
    for it in findings.iter_mut().filter(|it| is_waived(waivers, it.cause(), &it.name)) {
        (it.is_waived, it.remedy) = (true, "none while it is waived".to_owned());
        it.set_severity(Severity::Notice);
    }
    let rank = |it: &Finding| (it.severity() == Severity::Notice, it.kind, it.cause);
    findings.sort_by(|a, b| (rank(a), &a.name, &a.detail).cmp(&(rank(b), &b.name, &b.detail)));
    findings.dedup();
    findings
}

/// Whether a finding matters to the topics with these names; all do without any.
pub fn concerns(finding: &Finding, names: &[String]) -> bool {
    // A subject belongs to the topic that its name begins with.
    let is_subject_of =
        |topic: &String| finding.name.strip_prefix(topic).is_some_and(|it| it.starts_with('-'));
    match finding.cause() {
        _ if names.is_empty() => true,
        Cause::SchemaId | Cause::UncopiedSubject => names.iter().any(is_subject_of),
        _ => finding.topics.is_empty() || finding.topics.iter().any(|it| names.contains(it)),
    }
}

/// What `--waive` takes to accept a finding, unless it is waived already, or cannot be.
pub fn waiver(finding: &Finding) -> Option<String> {
    let is_open =
        finding.severity() == Severity::Obstacle || finding.cause() == Cause::IncompleteMirror;
    (is_open && !finding.is_waived && is_waivable(finding.cause()))
        .then(|| id(finding.cause(), &finding.name))
}

/// A finding as one line, with its remedy and its waiver.
pub fn sentence(finding: &Finding) -> String {
    let mut text = finding.detail.clone();
    if finding.is_waived {
        return text + " (waived)";
    } else if !finding.remedy.is_empty() {
        text += &format!("; {}", finding.remedy);
    }
    match waiver(finding) {
        Some(waiver) => {
            format!("{text} (--waive '{}' accepts it)", waiver.replace('\'', r"'\''"))
        }
        None => text,
    }
}

/// A finding as the CLI and the HTTP API give it in JSON.
#[derive(Debug, Clone, Serialize)]
pub struct Described {
    /// The family of the cause.
    pub kind: String,
    /// Such as `hidden-topic`.
    pub cause: String,
    /// Of the topic, group, principal, subject or filter; empty for the whole link.
    pub name: String,
    /// `warning` or `notice`.
    pub severity: &'static str,
    /// Whether a creation and a promotion are refused for it.
    pub obstacle: bool,
    /// See [`waiver`].
    pub waiver: Option<String>,
    /// Whether the operator has accepted it.
    pub waived: bool,
    /// What is wrong.
    pub detail: String,
    /// What to do.
    pub remedy: String,
}

impl From<&Finding> for Described {
    fn from(it: &Finding) -> Self {
        Self {
            kind: kind_name(it.kind()),
            cause: cause_name(it.cause()),
            name: it.name.clone(),
            severity: if it.severity() == Severity::Notice { "notice" } else { "warning" },
            obstacle: it.severity() == Severity::Obstacle,
            waiver: waiver(it),
            waived: it.is_waived,
            detail: it.detail.clone(),
            remedy: it.remedy.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_waiver_that_a_finding_names_accepts_it_and_no_other_cause() {
        let causes = || (0..).map_while(|number| Cause::try_from(number).ok());
        for name in ["", "User:a", "*"] {
            let all: Vec<_> = causes().map(|cause| finding(cause, name, "", "")).collect();
            for one in &all {
                let waivers = Vec::from_iter(waiver(one));
                assert_eq!(check_waivers(&waivers), Ok(()));
                let waived = ranked(all.clone(), &waivers).into_iter().filter(|it| it.is_waived);
                let expected = Some(one.cause()).filter(|it| is_waivable(*it));
                assert_eq!(Vec::from_iter(waived.map(|it| it.cause())), Vec::from_iter(expected));
            }
        }
    }

    #[test]
    fn a_waiver_must_name_a_cause_that_can_be_waived() {
        for wrong in ["*", "", "hidden*", "HIDDEN_TOPIC:a", "open-transaction:a", "lagging"] {
            assert!(check_waivers(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
        assert!(!is_waived(&["hidden-topic:a".to_owned()], Cause::HiddenTopic, "ab"));
    }
}

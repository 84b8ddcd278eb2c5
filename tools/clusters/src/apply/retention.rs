//! Holds back the changes in a file that delete data sooner or strand records, until they are confirmed.
//!
//! Effective values count, so a new broker default or a removed override is such a change too. A file is also applied
//! unattended, so a lower limit needs confirmation even if no record is beyond it yet.
//!
//! Not here: what counts as a loss (`jangbu_wire::loss`), the counts (`jangbu_admin::guard`).

use jangbu_wire::loss::{CONFIGS, Cause, Change, OFFSETS_RETENTION, Policy, RESUMING, shortens};

use super::configs::{Current, new_default, synonym};
use super::file::Topic;
use super::review::{Field, Review};

const TIERING: &str = "remote.storage.enable";

/// The broker configs, and the planned changes to them.
#[derive(Debug, Default)]
pub(super) struct Defaults {
    pub current: Current,
    pub changes: Vec<Field>,
}

impl Defaults {
    /// What a topic without an override will have. A removed broker config uncovers a static value, which is unknown.
    pub(super) fn inherited(&self, name: &str) -> Option<&str> {
        match new_default(&self.changes, name) {
            Some(change) => change.to.as_deref(),
            None => self.current.value(synonym(name)?),
        }
    }

    /// How a topic with `partitions` and the configs that it `has` would change. `prunes` if overrides are removed that
    /// its entry in the file does not list. It `resumes` if it would end a pause, whether or not there is one.
    pub(super) fn change_of(
        &self,
        (partitions, has): (usize, &Current),
        listed: Option<&Topic>,
        prunes: bool,
    ) -> Change {
        let before = Policy::from_configs(|name| has.value(name));
        let new_value = |name: &str| {
            let inherits = match has.is_own(name) {
                true => prunes && listed.is_some(),
                false => new_default(&self.changes, name).is_some(),
            };
            match listed.and_then(|topic| topic.configs.get(name)) {
                Some(wanted) => Some(wanted.value.as_str()),
                None if inherits => self.inherited(name),
                None => has.value(name),
            }
        };
        let after = Policy::from_configs(new_value);
        let wanted = listed.and_then(|topic| usize::try_from(topic.partitions?.value).ok());
        let grows = wanted.is_some_and(|wanted| wanted > partitions);
        let resumes = RESUMING.into_iter().any(|name| has.value(name) != new_value(name))
            && has.0.keys().any(|name| name.starts_with("jangbu."))
            && listed.is_some();
        Change { before, after, grows, resumes }
    }
}

/// What `topic` would lose for the causes that are `wanted`, as a clause.
fn counts(review: &Review, topic: &str, wanted: impl Fn(Cause) -> bool) -> Option<String> {
    let losses = review.losses.get(topic)?.iter().filter(|loss| wanted(loss.cause));
    losses.map(ToString::to_string).reduce(|all, next| format!("{all} and {next}"))
}

/// Whether a change of `config` can be the reason for `cause`.
fn explains(config: &str, cause: Cause) -> bool {
    match cause {
        Cause::Age { .. } => ["retention.ms", "cleanup.policy"].contains(&config),
        Cause::Size { .. } => ["retention.bytes", "cleanup.policy"].contains(&config),
        Cause::Compaction { .. } => ["min.compaction.lag.ms", "cleanup.policy"].contains(&config),
        Cause::Tombstones { .. } => config == "delete.retention.ms",
        Cause::Tiering => config == TIERING,
        Cause::Growth => false,
    }
}

/// Whether the effective value of a config of `topic`, or else of the brokers, may change in this way. If not, that is
/// reported at `line`.
pub(super) fn permits(
    review: &mut Review,
    line: usize,
    topic: Option<&str>,
    change: &Field,
) -> bool {
    let (name, from, to) = (change.name.as_str(), change.from.as_deref(), change.to.as_deref());
    let is_limit = (CONFIGS.contains(&name) && name != TIERING) || name == OFFSETS_RETENTION;
    let resumes = RESUMING.contains(&name) && topic.is_some_and(|it| review.resumed.contains(it));
    let is_due = |cause| {
        explains(name, cause)
            || resumes && matches!(cause, Cause::Age { .. } | Cause::Compaction { .. })
    };
    let effect = match topic.and_then(|topic| counts(review, topic, is_due)) {
        Some(counts) => counts,
        None if is_limit && shortens(name, from, to) => "can delete data sooner".to_owned(),
        None => return true,
    };
    let [from, to] = [from, to].map(|value| value.unwrap_or("the broker's static value"));
    let owner = topic.map_or("the brokers".to_owned(), |topic| format!("topic {topic}"));
    let is_allowed = review.options.allow_shorter_retention;
    review.confirms(
        line,
        format!("changing {name} of {owner} from {from} to {to} {effect}"),
        is_allowed,
    )
}

/// Whether `topic` may get more partitions. If not, that is reported at `line`.
pub(super) fn permits_growth(review: &mut Review, line: usize, topic: &str) -> bool {
    let what = format!("adding partitions to {topic}");
    let Some(counts) = counts(review, topic, |cause| cause == Cause::Growth) else {
        review.warn(line, format!("{what} maps its keys to other partitions"));
        return true;
    };
    review.confirms(line, format!("{what} {counts}"), false)
}

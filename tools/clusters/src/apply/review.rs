//! What comparing a file with a cluster has found: the diff, the mistakes and the warnings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use jangbu_cli::apply::{ApplyOptions, Kind};
use jangbu_client::Error;
use jangbu_terminal::output::visible;
use jangbu_wire::loss::Loss;
use serde::Serialize;

use super::document::{Mistake, mistake};
use super::file::At;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Create,
    Update,
    Delete,
}

/// One entry of the diff.
#[derive(Debug, Serialize)]
pub(super) struct Change {
    pub action: Action,
    pub kind: &'static str,
    pub name: String,
    pub fields: Vec<Field>,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct Field {
    pub name: String,
    pub from: Option<String>,
    pub to: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Review {
    pub options: ApplyOptions,
    /// Whether conflicts are only warnings. A node must start although its cluster has moved on since the file was written.
    pub tolerates_conflicts: bool,
    pub changes: Vec<Change>,
    pub mistakes: Vec<Mistake>,
    pub warnings: Vec<Mistake>,
    /// What each topic would lose if the whole file were applied.
    pub losses: BTreeMap<String, Vec<Loss>>,
    /// The topics whose pause after a restore the file would end.
    pub resumed: BTreeSet<String>,
    /// How many of the mistakes only lack confirmation.
    pub unconfirmed: usize,
    /// Settings that could not be compared, and are left as they are.
    pub unchecked: Vec<Mistake>,
    /// What the cluster has beyond the file, and keeps.
    pub kept: BTreeMap<Kind, usize>,
    /// Whether a topic was refused for want of brokers.
    pub needs_brokers: bool,
    /// Whether a schema was refused because an import is in progress.
    pub meets_import: bool,
    /// The line of the first `Group:` ACL to create.
    pub new_group_acl: Option<usize>,
}

impl Field {
    pub(super) fn new<T: ToString>(name: &str, from: Option<T>, to: Option<T>) -> Self {
        let [from, to] = [from, to].map(|value| value.as_ref().map(T::to_string));
        Self { name: name.to_owned(), from, to }
    }
}

impl Review {
    /// Adds to the diff. An update without fields is no change.
    pub(super) fn change(
        &mut self,
        action: Action,
        kind: &'static str,
        name: impl ToString,
        fields: Vec<Field>,
    ) {
        if action != Action::Update || !fields.is_empty() {
            self.changes.push(Change { action, kind, name: name.to_string(), fields });
        }
    }

    pub(super) fn refuse(&mut self, line: usize, message: impl ToString) {
        self.mistakes.push(mistake(line, message));
    }

    /// Reports a broker's refusal at the setting that it names, or else at `line`.
    pub(super) fn refused<T>(
        &mut self,
        error: &Error,
        line: usize,
        settings: &BTreeMap<String, At<T>>,
    ) {
        let reason = match error {
            Error::Broker { message: Some(message), .. } => message.as_str(),
            _ => "",
        };
        let named = settings.iter().filter(|(name, _)| reason.contains(*name));
        self.refuse(
            named.max_by_key(|(name, _)| name.len()).map_or(line, |(_, it)| it.line),
            error,
        );
    }

    pub(super) fn warn(&mut self, line: usize, message: impl ToString) {
        let warning = mistake(line, message);
        // An entry with several operations is several ACLs.
        if !self.warnings.iter().rev().take_while(|it| it.line == line).any(|it| *it == warning) {
            self.warnings.push(warning);
        }
    }

    /// Reports a valid setting that the cluster's state rules out. The caller leaves it out of the plan.
    pub(super) fn conflict(&mut self, line: usize, message: String) {
        match self.tolerates_conflicts {
            true => self.warn(line, format!("not applied: {message}")),
            false => self.refuse(line, message),
        }
    }

    /// Whether to make a change that loses data, as `what` says. `is_allowed` if a flag other than `--yes` confirms it.
    pub(super) fn confirms(&mut self, line: usize, what: String, is_allowed: bool) -> bool {
        if is_allowed || self.options.yes {
            self.warn(line, what);
            return true;
        }
        self.unconfirmed += 1;
        self.conflict(line, format!("{what}; confirm it with `jangbu apply --yes`"));
        false
    }

    /// Whether to delete one thing that the file does not list. If not, it is counted.
    pub(super) fn prunes(&mut self, kind: Kind) -> bool {
        let prunes = self.options.prune.contains(&kind);
        if !prunes {
            *self.kept.entry(kind).or_default() += 1;
        }
        prunes
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.action {
            Action::Create => '+',
            Action::Update => '~',
            Action::Delete => '-',
        };
        let fields = self.fields.iter().map(|Field { name, from, to }| match (from, to) {
            (Some(from), Some(to)) => format!("{name} {from} -> {to}"),
            (Some(from), None) => format!("{name} {from} -> (unset)"),
            (None, Some(to)) => format!("{name}={to}"),
            (None, None) => name.clone(),
        });
        let fields = fields.collect::<Vec<_>>().join(", ");
        let colon = if fields.is_empty() { "" } else { ": " };
        f.write_str(&visible(&format!("{sign} {} {}{colon}{fields}", self.kind, self.name)))
    }
}

//! The result of a comparison, as text or JSON and as an exit code. It never holds a record's key or value.

use std::fmt::Display;

use anyhow::ensure;
use jangbu_cli::compare::{Check, CompareArgs};
use jangbu_terminal::output::{self, counted};
use serde::Serialize;
use serde_json::json;

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    Topic,
    Partitions,
    Config,
    Records,
    OpenTransaction,
    Position,
    Acl,
    Quota,
    Schema,
    Unchecked,
}

#[derive(Serialize)]
struct Difference {
    kind: Kind,
    resource: String,
    message: String,
}

#[derive(Default, Serialize)]
pub(super) struct Report {
    pub topics: usize,
    pub partitions: usize,
    /// Committed records on the source.
    pub records: usize,
    pub positions: usize,
    /// These three count the source's.
    pub acls: usize,
    pub quotas: usize,
    pub schemas: usize,
    /// What was left out on purpose, so that nothing is known about it.
    pub skipped: Vec<String>,
    /// Positions that were committed on the target.
    pub synced: usize,
    pub warnings: Vec<String>,
    differences: Vec<Difference>,
}

impl Report {
    /// Starts with what the flags leave out.
    pub(super) fn new(args: &CompareArgs) -> Self {
        let checks = args.skip.iter().map(|check| match check {
            Check::Configs => "configs",
            Check::Groups => "groups",
            Check::GroupConfigs => "group configs",
            Check::Timestamps => "timestamps",
            Check::Acls => "ACLs",
            Check::Quotas => "quotas",
            Check::Schemas => "schemas",
        });
        let filters = [
            ("topics other than", &args.topic),
            ("topics", &args.exclude_topic),
            ("groups other than", &args.group),
            ("groups", &args.exclude_group),
            ("configs", &args.exclude_config),
        ];
        let filters = filters
            .iter()
            .filter(|(_, names)| !names.is_empty())
            .map(|(what, names)| format!("{what} {}", names.join(", ")));
        Self { skipped: checks.map(str::to_owned).chain(filters).collect(), ..Self::default() }
    }

    pub(super) fn add(&mut self, kind: Kind, resource: impl Display, message: impl Display) {
        let (resource, message) = (resource.to_string(), format!("{message:#}"));
        self.differences.push(Difference { kind, resource, message });
    }

    pub(super) fn unchecked(&mut self, resource: impl Display, reason: impl Display) {
        self.add(Kind::Unchecked, resource, format!("not checked: {reason:#}"));
    }

    pub(super) fn finish(&self, as_json: bool) -> anyhow::Result<()> {
        let printed = self.print(as_json);
        // Checked first, because a closed standard output counts as success.
        let count = self.differences.len();
        ensure!(count == 0, "the clusters do not agree: {}", counted(count, "difference"));
        Ok(printed?)
    }

    fn print(&self, as_json: bool) -> std::io::Result<()> {
        if as_json {
            let mut all = json!(self);
            all["agree"] = self.differences.is_empty().into();
            return output::json_line(&all);
        }
        for warning in &self.warnings {
            output::warning(&output::visible(warning), false);
        }
        for Difference { resource, message, .. } in &self.differences {
            output::line(&output::visible(&format!("{resource}: {message}")))?;
        }
        if self.synced > 0 {
            output::line(&format!(
                "committed {} on the target",
                counted(self.synced, "group position")
            ))?;
        }
        let mut counts = vec![
            counted(self.topics, "topic"),
            counted(self.partitions, "partition"),
            counted(self.records, "record"),
        ];
        let optional =
            [(self.acls, "ACL"), (self.quotas, "quota"), (self.schemas, "schema version")];
        counts.extend(
            optional
                .iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, noun)| counted(*count, noun)),
        );
        let skipped = match self.skipped.is_empty() {
            true => String::new(),
            false => format!("; not compared: {}", self.skipped.join("; ")),
        };
        output::line(&output::visible(&format!(
            "{} {} and {}{skipped}",
            if self.differences.is_empty() { "the clusters agree on" } else { "compared" },
            counts.join(", "),
            counted(self.positions, "group position"),
        )))
    }
}

//! The result of a comparison, as text or JSON and as an exit code. It never holds a record's key or value.

use std::fmt::Display;

use anyhow::ensure;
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
    /// Positions that were committed on the target.
    pub synced: usize,
    pub warnings: Vec<String>,
    differences: Vec<Difference>,
}

impl Report {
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
            output::note(&output::visible(&format!("warning: {warning}")));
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
        output::line(&format!(
            "{} {}, {}, {} and {}",
            if self.differences.is_empty() { "the clusters agree on" } else { "compared" },
            counted(self.topics, "topic"),
            counted(self.partitions, "partition"),
            counted(self.records, "record"),
            counted(self.positions, "group position"),
        ))
    }
}

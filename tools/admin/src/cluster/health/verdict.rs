//! The verdict of `jangbu cluster health`, as text and as JSON.

use jangbu_client::{BrokerDisk, DamagedRange, HealthCheck, HealthFinding, HealthStatus};
use jangbu_terminal::output::{self, counted, grouped, visible};
use serde_json::{Value, json};

use super::disks;

#[derive(Debug)]
pub(super) struct Verdict {
    pub(super) checks: Vec<HealthCheck>,
    /// The names of checks that do not count.
    pub(super) ignored: Vec<String>,
    /// The broker of `--can-stop`.
    pub(super) stopping: Option<i32>,
    pub(super) reported_by: Option<i32>,
    pub(super) broker_count: usize,
    pub(super) partition_count: usize,
    pub(super) internal_partition_count: usize,
    pub(super) disks: Vec<BrokerDisk>,
    pub(super) damaged: Vec<DamagedRange>,
}

impl Verdict {
    fn is_ignored(&self, check: &HealthCheck) -> bool {
        self.ignored.iter().any(|name| name == check.name)
    }

    /// The first of the most serious findings that fail the verdict.
    fn worst(&self) -> Option<&HealthFinding> {
        let counted = self.checks.iter().filter(|check| !self.is_ignored(check));
        let findings = counted.flat_map(|check| &check.findings);
        findings
            .filter(|finding| !finding.status.is_healthy())
            .rev()
            .max_by_key(|finding| finding.status)
    }

    pub(super) fn passes(&self) -> bool {
        self.worst().is_none()
    }

    /// `None` if it passes.
    pub(super) fn main_reason(&self) -> Option<&str> {
        self.worst().map(|finding| finding.reason.as_str())
    }

    fn status(&self) -> &'static str {
        match (self.stopping, self.worst().map(|finding| finding.status)) {
            (None, None) => "healthy",
            (None, Some(HealthStatus::Warning)) => "degraded",
            (None, Some(_)) => "critical",
            (Some(_), None) => "safe",
            (Some(_), Some(_)) => "unsafe",
        }
    }

    pub(super) fn headline(&self) -> String {
        match self.stopping {
            None => format!("cluster health: {}", self.status()),
            Some(id) if self.passes() => format!("broker {id} is safe to stop"),
            Some(id) => format!("broker {id} is not safe to stop"),
        }
    }

    pub(super) fn print(&self) -> std::io::Result<()> {
        output::line(&self.lines().join("\n"))?;
        if self.stopping.is_some() { Ok(()) } else { disks::print(&self.disks) }
    }

    fn lines(&self) -> Vec<String> {
        let (brokers, internal) =
            (counted(self.broker_count, "broker"), self.internal_partition_count);
        let mut partitions = counted(self.partition_count - internal, "partition");
        if internal > 0 {
            partitions = format!("{partitions} and {internal} internal");
        }
        let source =
            self.reported_by.map(|id| format!(", as seen by broker {id}")).unwrap_or_default();
        let mut lines = vec![format!("{} ({brokers}, {partitions}{source})", self.headline())];
        let width = self.checks.iter().map(|check| check.name.len()).max().unwrap_or(0);
        let mut checks = Vec::from_iter(&self.checks);
        checks.sort_by_key(|check| std::cmp::Reverse(check.status()));
        for check in checks {
            let status = match self.is_ignored(check) && !check.status().is_healthy() {
                true => "ignored",
                false => check.status().name(),
            };
            let mut details = check.findings.iter().flat_map(details);
            let first = details.next().unwrap_or_default();
            lines.push(
                format!("  {status:<8}  {:<width$}  {first}", check.name).trim_end().to_owned(),
            );
            lines.extend(details.map(|detail| format!("  {:<8}  {:<width$}  {detail}", "", "")));
        }
        lines
    }

    pub(super) fn json(&self) -> Value {
        let check = |check: &HealthCheck| {
            json!({
                "name": check.name,
                "status": check.status().name(),
                "ignored": self.is_ignored(check),
                "findings": check.findings.iter().map(finding_json).collect::<Vec<_>>(),
            })
        };
        let mut value = json!({
            "status": self.status(),
            "reported_by": self.reported_by,
            "broker_count": self.broker_count,
            "partition_count": self.partition_count,
            "checks": self.checks.iter().map(check).collect::<Vec<_>>(),
            "damaged_ranges": crate::cluster::discard::to_json(&self.damaged),
            "disks": self.disks.iter().map(disks::json).collect::<Vec<_>>(),
        });
        match self.stopping {
            None => value["healthy"] = self.passes().into(),
            Some(id) => {
                value["broker"] = id.into();
                value["can_stop"] = self.passes().into();
            }
        }
        value
    }
}

fn details(finding: &HealthFinding) -> Vec<String> {
    let mut lines = vec![visible(&finding.reason)];
    if !finding.partitions.is_empty() {
        let more = match finding.partition_count.saturating_sub(finding.partitions.len()) {
            0 => String::new(),
            more => format!(" and {} more", grouped(more as u64)),
        };
        lines.push(format!("  partitions: {}{more}", visible(&finding.partitions.join(", "))));
    }
    if !finding.remedy.is_empty() {
        lines.push(format!("  remedy: {}", visible(&finding.remedy)));
    }
    lines
}

pub(super) fn finding_json(finding: &HealthFinding) -> Value {
    json!({
        "status": finding.status.name(),
        "reason": finding.reason,
        "remedy": finding.remedy,
        "brokers": finding.brokers.iter().map(|broker| broker.0).collect::<Vec<_>>(),
        "partition_count": finding.partition_count,
        "partitions": finding.partitions,
    })
}

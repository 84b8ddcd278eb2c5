//! `jangbu backup status`: the age of the newest restore point, the last error and known damage.

use anyhow::{Context, ensure};
use indicatif::HumanDuration;
use jangbu_cli::Brokers;
use jangbu_client::{BackupStatus, ClusterHealth, Config};
use jangbu_connection::clusters;
use jangbu_terminal::output::{self, say};
use jangbu_terminal::timestamp::Timestamp;
use serde_json::json;

use super::point_json;

pub(super) async fn run(brokers: &Brokers, json: bool) -> anyhow::Result<()> {
    let cluster = clusters::meant(brokers)?;
    let config = Config::for_brokers(&cluster.brokers).with_client_id("jangbu");
    let status = ClusterHealth::fetch_with(&config, &cluster.security()?).await?.backup()?;
    let status = status.context("backups are off; start every broker with --object-store URL")?;
    let problems = status.findings.iter().filter(|finding| !finding.status.is_healthy());
    let (reasons, remedies): (Vec<&str>, Vec<&str>) =
        problems.map(|finding| (finding.reason.as_str(), finding.remedy.as_str())).unzip();
    let result = json!({
        "healthy": reasons.is_empty(),
        "store": status.store,
        "interval_ms": status.interval.as_millis(),
        "retention_ms": status.retention.as_millis(),
        "newest_point": status.newest.map(|(point, _)| point_json(point.time_ms)),
        "age_ms": status.newest.map(|(_, age)| age.as_millis()),
        "overdue": status.is_overdue,
        "last_error": status.last_error,
        "damaged_objects": status.damaged_objects,
        "problems": reasons,
    });
    let printed = say(json, &text(&status, &reasons), result);
    // Checked first, because a closed standard output alone would exit with 0.
    ensure!(reasons.is_empty(), "the backup is degraded; {}", remedies.join("; "));
    printed
}

fn text(status: &BackupStatus, problems: &[&str]) -> String {
    let newest = status.newest.map_or("none yet".to_owned(), |(point, age)| {
        format!("{} ({} ago)", Timestamp(point.time_ms), HumanDuration(age))
    });
    let (interval, retention) = (status.interval, HumanDuration(status.retention));
    let schedule = format!("every {interval:?}, kept for {retention}");
    let rows = [
        ("store", status.store.as_str()),
        ("points", schedule.as_str()),
        ("newest", newest.as_str()),
        ("last error", status.last_error.as_deref().unwrap_or("none")),
    ];
    let rows = rows.into_iter().chain(problems.iter().map(|problem| ("problem", *problem)));
    let lines = rows.map(|(name, value)| format!("{name:<12}{}", output::visible(value)));
    lines.collect::<Vec<_>>().join("\n")
}

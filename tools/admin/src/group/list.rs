//! `jangbu group list`: all groups, with the lag that their coordinators report.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_cli::Brokers;
use jangbu_client::GroupListing;
use jangbu_connection::connect;
use jangbu_diagnostics::Request;
use jangbu_diagnostics::lag::{Delay, GroupLag};
use jangbu_terminal::output;
use serde_json::json;

use super::{cell, delay};
use crate::diagnose::{self, duration};

pub(super) async fn run(brokers: &Brokers, json: bool) -> anyhow::Result<()> {
    let client = connect(brokers).await?;
    let groups = client.list_groups().await?;
    let coordinators: BTreeSet<_> = groups.iter().map(|group| group.coordinator).collect();
    let mut lags = BTreeMap::new();
    for (broker, report) in diagnose::ask_all(&client, coordinators, &Request::Groups).await {
        let report: Vec<GroupLag> = delay::reported(broker, report, json).unwrap_or_default();
        lags.extend(report.into_iter().map(|it| (it.group, (it.lag, it.delay))));
    }
    let groups = groups.iter().map(|group| (group, lags.remove(&group.id).unwrap_or_default()));
    if json {
        for (group, (lag, delay)) in groups {
            output::json_line(&json!({
                "group": group.id,
                "type": group.kind,
                "state": group.state,
                "protocol": group.protocol_type,
                "coordinator": group.coordinator.0,
                "lag": lag,
                "lag_seconds": delay.lag_seconds,
                "commit_age_seconds": delay.commit_age_seconds,
                "findings": delay.findings,
            }))?;
        }
        return Ok(());
    }
    let rows: Vec<_> = groups.map(|(group, (lag, delay))| row(group, lag, &delay)).collect();
    if rows.is_empty() {
        output::note("no groups found; a group is created when a consumer with a group.id starts");
        return Ok(());
    }
    let header =
        ["GROUP", "TYPE", "STATE", "COORDINATOR", "LAG", "LAG-TIME", "COMMIT-AGE", "STATUS"];
    Ok(output::table(&header, &rows)?)
}

fn row(group: &GroupListing, lag: Option<i64>, delay: &Delay) -> Vec<String> {
    vec![
        cell(Some(&group.id)),
        cell(group.kind.as_deref()),
        cell(group.state.as_deref()),
        group.coordinator.0.to_string(),
        lag.map_or("-".to_owned(), |lag| lag.to_string()),
        duration(lag.and(delay.lag_seconds)),
        duration(delay.commit_age_seconds),
        delay::status(delay),
    ]
}

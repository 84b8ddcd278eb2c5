//! The lag in seconds that a coordinator reports, and what to do about its findings. Kafka reports none.

use std::collections::BTreeMap;

use jangbu_client::{BrokerId, Client, GroupDescription, TopicPartition};
use jangbu_diagnostics::Request;
use jangbu_diagnostics::lag::{Delay, GroupLag, LagCause, LagFinding};
use jangbu_terminal::{incomplete, output};

use super::cell;
use crate::diagnose;

/// The delay in each partition of a group.
pub(super) async fn of_group(
    client: &Client,
    group: &GroupDescription,
    json: bool,
) -> BTreeMap<TopicPartition, Delay> {
    let request = Request::Group(group.id.clone());
    let report = diagnose::ask::<GroupLag>(client, group.coordinator, &request).await;
    let partitions =
        reported(group.coordinator, report, json).into_iter().flat_map(|it| it.partitions);
    partitions.map(|(topic, number, delay)| (TopicPartition::new(topic, number), delay)).collect()
}

/// A coordinator's report. A failure makes the command's result incomplete.
pub(super) fn reported<T>(broker: BrokerId, report: anyhow::Result<T>, json: bool) -> Option<T> {
    let error = match report {
        Ok(report) => return Some(report),
        Err(error) => error,
    };
    if !diagnose::is_unsupported(&error) {
        let text = format!("the lag from coordinator {} is missing: {error}", broker.0);
        incomplete::report(&output::visible(&text), json);
    }
    None
}

/// The causes, as a cell of a table.
pub(super) fn status(delay: &Delay) -> String {
    let labels: Vec<_> = delay.findings.iter().map(|finding| finding.cause.label()).collect();
    cell(Some(&labels.join(", ")))
}

/// Prints each finding with the next step.
pub(super) fn explain(delay: &Delay) -> anyhow::Result<()> {
    for LagFinding { cause, partitions, topic, partition, offset, message } in &delay.findings {
        let others = match partitions.saturating_sub(1) {
            0 => String::new(),
            others => format!(" (and {})", output::counted(others, "other partition")),
        };
        let remedy = match cause {
            LagCause::Overtaken => {
                format!("if a backup has them: jangbu topic restore {topic} --as {topic}-restored")
            }
            LagCause::Expiring => format!(
                "to gain time, raise the limit: jangbu config set topic {topic} retention.ms=DURATION, or retention.bytes=SIZE"
            ),
            LagCause::Stuck => format!(
                "to see the record: jangbu consume {topic} --partition {partition} --offset {offset} --count 1"
            ),
            LagCause::OpenTransaction => {
                format!("to find its producer: jangbu txn list --topic {topic}")
            }
        };
        output::line(&output::visible(&format!("{topic}-{partition}{others}: {message}")))?;
        output::line(&format!("  {}", output::visible(&remedy)))?;
    }
    Ok(())
}

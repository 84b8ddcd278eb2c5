//! `jangbu cluster connections` and `jangbu topic hot`: who causes the load.
//!
//! Not here: the samples (`server/broker/src/load.rs`), and their ranking (`server/diagnostics/src/load.rs`).

use anyhow::bail;
use jangbu_cli::load::{ConnectionsArgs, HotArgs, SampleArgs};
use jangbu_connection::connect;
use jangbu_diagnostics::Request;
use jangbu_diagnostics::load::{
    ConnectionLoad, KeyLoad, KeySample, Load, PartitionLoad, ProducerLoad, Sampling, Subject,
};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::{incomplete, output};
use serde::Serialize;
use serde_json::json;

use crate::diagnose::{self, duration};

/// Has all brokers take a sample. A broker that fails costs only its own part.
async fn sample(args: &SampleArgs, subject: Subject, json: bool) -> anyhow::Result<Load> {
    let sampling = Sampling { subject, duration_ms: args.duration, limit: args.limit };
    let client = connect(&args.brokers).await?;
    let brokers = client.describe_cluster().await?.brokers;
    if !json {
        let time = jangbu_base::config::format_duration_ms(args.duration);
        output::note(&format!("sampling for {time}"));
    }
    let alive = brokers.iter().filter(|broker| broker.alive).map(|broker| broker.id);
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    for (broker, report) in diagnose::ask_all(&client, alive, &Request::Load(sampling)).await {
        match report {
            Ok(report) => reports.push(report),
            Err(error) => failures.push((broker, error)),
        }
    }
    if reports.is_empty() && !failures.is_empty() {
        return Err(failures.swap_remove(0).1);
    }
    let load = Load::merge(reports, args.limit);
    let failures =
        failures.iter().map(|(id, error)| format!("broker {} is missing: {error}", id.0));
    let dead =
        brokers.iter().filter(|it| !it.alive).map(|it| format!("broker {} is down", it.id.0));
    for text in dead.chain(failures).chain(load.warnings.iter().cloned()) {
        incomplete::report(&output::visible(&text), json);
    }
    Ok(load)
}

pub(crate) async fn connections(args: &ConnectionsArgs, json: bool) -> anyhow::Result<()> {
    let subject = Subject::Connections { filter: args.filter.clone() };
    let load = sample(&args.sample, subject, json).await?;
    if json {
        return json_lines(&load.connections);
    }
    let header = [
        "BROKER",
        "PRINCIPAL",
        "CLIENT",
        "SOFTWARE",
        "ADDRESS",
        "IN/S",
        "OUT/S",
        "REQUESTS/S",
        "TOTAL",
        "AGE",
        "LAST-API",
        "THROTTLED",
        "ERRORS",
    ];
    table(&header, &load.connections, connection_row)?;
    output::note(&format!(
        "{} of {}; {} opened during the sample",
        load.connections.len(),
        output::counted(load.connection_count, "connection"),
        load.opened_count
    ));
    Ok(())
}

fn connection_row(it: &ConnectionLoad) -> Vec<String> {
    vec![
        it.broker.to_string(),
        it.principal.clone(),
        cell(&it.client_id),
        cell(it.software.as_deref().unwrap_or_default()),
        it.address.clone(),
        bytes(it.bytes_in_per_second),
        bytes(it.bytes_out_per_second),
        count(it.requests_per_second),
        output::human_bytes(it.bytes_in.saturating_add(it.bytes_out)),
        if it.open { duration(Some(it.age_seconds)) } else { "closed".to_owned() },
        cell(it.last_api.as_deref().unwrap_or_default()),
        duration(Some(it.throttled_seconds.ceil()).filter(|seconds| *seconds > 0.0)),
        it.last_error.as_ref().map_or("0".to_owned(), |last| format!("{} ({last})", it.errors)),
    ]
}

pub(crate) async fn hot(args: &HotArgs, json: bool) -> anyhow::Result<()> {
    let topic = args.topic.as_ref().map(|it| it.topic.clone());
    let subject = match (topic, args.topic.as_ref().and_then(|it| it.only.as_deref())) {
        (topic, None) => Subject::Partitions { topic },
        (Some(topic), Some(&[partition])) => Subject::Partition { topic, partition },
        _ => bail!(BadUsage("name one partition, as in orders:3, or only the topic")),
    };
    let is_single = matches!(subject, Subject::Partition { .. });
    let load = sample(&args.sample, subject, json).await?;
    if is_single && load.keys.is_none() && load.warnings.is_empty() {
        incomplete::report("no keys were sampled: the partition's leader did not respond", json);
    }
    match (is_single, json) {
        (false, true) => json_lines(&load.partitions),
        (true, true) => Ok(output::json_line(&json!({
            "traffic": load.partitions.first(),
            "producers": load.producers,
            "keys": load.keys,
        }))?),
        (_, false) => show(&load, is_single),
    }
}

fn show(load: &Load, is_single: bool) -> anyhow::Result<()> {
    let header = ["TOPIC", "PARTITION", "LEADER", "RECORDS/S", "IN/S", "OUT/S"];
    table(&header, &load.partitions, partition_row)?;
    match load.partitions.first() {
        None => output::note("no records were produced or fetched during the sample"),
        Some(PartitionLoad { topic, partition, .. }) if !is_single => {
            let command = format!("jangbu topic hot {topic}:{partition}");
            output::note(&format!("`{command}` shows the producers and keys of a partition"));
        }
        Some(_) => {}
    }
    if !load.producers.is_empty() {
        output::line("")?;
    }
    table(&["PRINCIPAL", "CLIENT", "HOST", "RECORDS/S", "IN/S"], &load.producers, producer_row)?;
    let Some(KeySample { start_offset, end_offset, records, keys }) = &load.keys else {
        return Ok(());
    };
    if *records > 0 {
        let sampled = output::plural(output::grouped(*records), "record");
        output::line("")?;
        output::line(&format!(
            "keys of {sampled} at offsets {start_offset} to {}:",
            end_offset - 1
        ))?;
    }
    table(&["SHARE", "RECORDS", "BYTES", "KEY"], keys, |key| key_row(key, *records))
}

fn partition_row(it: &PartitionLoad) -> Vec<String> {
    vec![
        it.topic.clone(),
        it.partition.to_string(),
        it.leader.map_or("-".to_owned(), |leader| leader.to_string()),
        count(it.records_in_per_second),
        bytes(it.bytes_in_per_second),
        bytes(it.bytes_out_per_second),
    ]
}

fn producer_row(it: &ProducerLoad) -> Vec<String> {
    let rates = [count(it.records_per_second), bytes(it.bytes_per_second)];
    [&it.principal, &it.client_id, &it.host].map(|it| cell(it)).into_iter().chain(rates).collect()
}

fn key_row(it: &KeyLoad, sampled: u64) -> Vec<String> {
    vec![
        format!("{:.1}%", it.records as f64 * 100.0 / sampled as f64),
        output::grouped(it.records),
        output::human_bytes(it.bytes),
        match &it.key {
            None => "(no key)".to_owned(),
            Some(key) if it.base64 => format!("{key} (base64)"),
            Some(key) => key.clone(),
        },
    ]
}

/// Prints nothing without rows.
fn table<T>(header: &[&str], rows: &[T], row: impl Fn(&T) -> Vec<String>) -> anyhow::Result<()> {
    if !rows.is_empty() {
        output::table(header, &Vec::from_iter(rows.iter().map(row)))?;
    }
    Ok(())
}

fn json_lines(rows: &[impl Serialize]) -> anyhow::Result<()> {
    rows.iter().try_for_each(|row| Ok(output::json_line(&serde_json::to_value(row)?)?))
}

fn cell(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

/// Rounds up, so that only silence is 0.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn whole(rate: f64) -> u64 {
    if rate < 1.0 { rate.ceil() as u64 } else { rate.round() as u64 }
}

fn count(rate: f64) -> String {
    output::grouped(whole(rate))
}

fn bytes(rate: f64) -> String {
    output::human_bytes(whole(rate))
}

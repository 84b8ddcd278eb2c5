//! `jangbu table status`: the state, lag and size of a table, from its destination or from the brokers.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use jangbu_admin::table_statuses;
use jangbu_cli::table::TableStatusArgs;
use jangbu_client::Client;
use jangbu_connection::connect;
use jangbu_diagnostics::table::{TableGap, TableState, TableStatus};
use jangbu_server::config::format_duration_ms;
use jangbu_tables::Settings;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::output::{self, grouped, human_bytes, plural, visible};
use jangbu_terminal::timestamp::Timestamp;

use super::{destination, explain, resume_command};

/// How long a table that was just enabled, or has moved to another broker, may take to report.
const START_WAIT: Duration = Duration::from_secs(10);
pub(super) const POLL: Duration = Duration::from_millis(200);
/// The gaps that are listed as text.
const GAPS_MAX: usize = 10;

pub(super) async fn run(args: &TableStatusArgs, json: bool) -> anyhow::Result<()> {
    let topic = args.topic.as_deref();
    let destination = destination::open(&args.destination, topic.unwrap_or_default())?;
    let client = connect(&args.brokers).await?;
    let tables = match destination.zip(topic) {
        Some((destination, topic)) => {
            let mut settings = Settings::new(topic);
            settings.interval = Duration::from_millis(args.interval);
            let table = destination::existing(client, destination, settings).await?;
            vec![table.inspect().await.map_err(explain)?]
        }
        None => hosted(&client, topic).await?,
    };
    let printed = print(&tables, topic.is_some(), json);
    let problems: Vec<_> = tables.iter().filter(|it| it.state != TableState::Current).collect();
    // Checked first, because a closed standard output alone would exit with 0.
    match problems[..] {
        [] => printed,
        [table] => bail!(problem(table)),
        _ => {
            for table in &problems {
                output::labelled("note", &problem(table), json);
            }
            bail!("{} of {} tables are not current", problems.len(), tables.len())
        }
    }
}

/// The tables that the brokers keep, once they have started: all, or exactly that of `topic`.
pub(super) async fn hosted(
    client: &Client,
    topic: Option<&str>,
) -> anyhow::Result<Vec<TableStatus>> {
    let began = Instant::now();
    loop {
        let mut tables = table_statuses(client).await?;
        if let Some(topic) = topic {
            tables.retain(|table| table.topic == topic);
            client.topic(topic).await?;
            ensure!(
                !tables.is_empty(),
                NotFound(format!(
                    "the brokers keep no table of topic {topic}; name another table with --to or --catalog, or run \
                     `jangbu config set topic {topic} jangbu.table=append`"
                ))
            );
        }
        let is_starting = tables.iter().any(|table| table.state == TableState::Starting);
        if !is_starting || began.elapsed() >= START_WAIT {
            return Ok(tables);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Why a table is not current, and the command that resumes it if one does.
pub(super) fn problem(table: &TableStatus) -> String {
    let state = match table.state {
        TableState::Gap => "has a gap".to_owned(),
        state => format!("is {}", state.label()),
    };
    let reason = table.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    let text = visible(&format!("the table of {} {state}{reason}", table.topic));
    match table.state {
        TableState::Gap => format!("{text}; to accept it, run `{}`", resume_command(&table.topic)),
        TableState::Stopped => {
            format!("{text}; to continue, run `{}`", resume_command(&table.topic))
        }
        _ => text,
    }
}

/// Such as "1,200 rows in 3 files, 18.20 kB".
pub(super) fn size(table: &TableStatus) -> String {
    let (rows, files) = (plural(grouped(table.rows), "row"), plural(grouped(table.files), "file"));
    format!("{rows} in {files}, {}", human_bytes(table.bytes))
}

fn print(tables: &[TableStatus], is_named: bool, json: bool) -> anyhow::Result<()> {
    match tables {
        _ if json => {
            for table in tables {
                output::json_line(&serde_json::to_value(table)?)?;
            }
        }
        [] => output::note(
            "the brokers keep no tables; enable one with `jangbu config set topic TOPIC jangbu.table=append`",
        ),
        [table] if is_named => output::line(&details(table))?,
        _ => output::table(
            &["TOPIC", "MODE", "STATE", "LAG", "ROWS", "FILES", "SIZE", "BROKER"],
            &Vec::from_iter(tables.iter().map(row)),
        )?,
    }
    Ok(())
}

fn row(table: &TableStatus) -> Vec<String> {
    vec![
        table.topic.clone(),
        table.mode.clone(),
        table.state.label().to_owned(),
        lag(table),
        grouped(table.rows),
        grouped(table.files),
        human_bytes(table.bytes),
        table.broker.map_or("-".to_owned(), |id| id.to_string()),
    ]
}

fn lag(table: &TableStatus) -> String {
    let records = plural(grouped(table.lag_records), "record");
    match table.lag_seconds {
        0 => records,
        seconds => format!("{records}, {}", format_duration_ms(seconds.saturating_mul(1000))),
    }
}

fn details(table: &TableStatus) -> String {
    let rows = [
        ("topic", Some(table.topic.clone())),
        ("mode", Some(table.mode.clone())),
        ("state", Some(table.state.label().to_owned())),
        ("broker", table.broker.map(|id| id.to_string())),
        ("location", Some(table.location.clone())),
        ("metadata", table.metadata_location.clone()),
        ("lag", Some(lag(table))),
        ("last commit", table.last_commit_ms.map(|ms| Timestamp(ms).to_string())),
        ("size", Some(size(table))),
        ("undecodable", (table.undecodable > 0).then(|| plural(grouped(table.undecodable), "row"))),
    ];
    let gaps = table.gaps.iter().take(GAPS_MAX).map(|TableGap { partition, from, to }| {
        ("gap", Some(format!("partition {partition}, offsets {from} to {}", to.saturating_sub(1))))
    });
    let more = table.gaps.len().saturating_sub(GAPS_MAX);
    let more = ("gap", (more > 0).then(|| format!("and {more} more; --json lists all")));
    let lines = (rows.into_iter().chain(gaps).chain([more]))
        .filter_map(|(name, value)| Some(format!("{name:<13}{}", visible(&value?))));
    Vec::from_iter(lines).join("\n")
}

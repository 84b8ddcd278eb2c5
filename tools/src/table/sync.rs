//! `jangbu table sync`: runs a table's writer, and shows its progress.
//!
//! Invariant: standard output gets one line, the metadata location or the status as JSON, so that a script can use it.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use jangbu_cli::table::{TableMode, TableSyncArgs};
use jangbu_client::schema::Registry;
use jangbu_connection::{connect, registry};
use jangbu_diagnostics::table::{TableState, TableStatus};
use jangbu_external::registry::NotServed;
use jangbu_tables::{Destination, Error, Mode, Settings, Table, Until};
use jangbu_terminal::explain::with_causes;
use jangbu_terminal::output::{self, grouped, plural, visible};
use jangbu_terminal::progress::{Progress, Unit};
use jangbu_terminal::stop;
use tokio_util::sync::CancellationToken;

use super::status::{problem, size};
use super::{destination, explain};

const TICK: Duration = Duration::from_millis(100);

pub(super) async fn run(args: &TableSyncArgs, json: bool) -> anyhow::Result<()> {
    let destination = destination::open(&args.destination, &args.topic)?;
    let destination = destination.context("use --to or --catalog")?;
    let client = connect(&args.brokers).await?;
    // A mistake must fail now: the writer would wait for it to pass, as for an outage.
    client.topic(&args.topic).await?;
    let registry = find_registry(args).await?;
    if !destination::exists(&destination).await?
        && let Destination::Directory(store) = &destination
    {
        destination::refuse_nesting(&args.destination, store).await?;
        store.create_directory().await?;
    }
    if !args.once && !json {
        let name = visible(&destination.describe());
        output::note(&format!("syncing {} to {name}; Ctrl-C commits and exits", args.topic));
    }
    let table = Arc::new(Table::new(client, registry, destination, settings(args)));
    let (interrupted, ended) = (CancellationToken::new(), CancellationToken::new());
    // In tasks, because the writer converts records on this thread.
    tokio::spawn(forward_stop(interrupted.clone()));
    let watcher = tokio::spawn(watch(Arc::clone(&table), ended.clone(), !args.once, json));
    let until = if args.once { Until::CaughtUp } else { Until::Stopped };
    let outcome = table.sync(until, &interrupted).await;
    ended.cancel();
    watcher.await?;
    let mut status = table.status();
    match outcome {
        Ok(()) => {}
        Err(Error::Stopped(reason)) => {
            (status.state, status.reason) = (TableState::Stopped, Some(reason));
        }
        Err(error) => return Err(explain(error)),
    }
    let printed = print(&status, json);
    // Checked first, because a closed standard output alone would exit with 0.
    if matches!(status.state, TableState::Gap | TableState::Stopped | TableState::Failing) {
        bail!(problem(&status));
    }
    ensure!(
        !(args.once && interrupted.is_cancelled()),
        "interrupted; run the same command to continue after the last commit"
    );
    printed
}

fn settings(args: &TableSyncArgs) -> Settings {
    let mut settings = Settings::new(&args.topic);
    settings.mode = args.mode.map(|mode| match mode {
        TableMode::Append => Mode::Append,
        TableMode::Latest => Mode::Latest,
    });
    settings.interval = Duration::from_millis(args.interval);
    settings.memory = args.memory as u64;
    settings.maintain = !args.no_maintenance;
    settings.keep_snapshots = Duration::from_millis(args.keep_snapshots);
    settings.retention = args.retention.map(Duration::from_millis);
    settings
}

/// The inner error says why it cannot be used. It matters only once a record has a schema, unless `--registry` is given.
async fn find_registry(args: &TableSyncArgs) -> anyhow::Result<Result<Option<Registry>, String>> {
    match registry::client(&args.registry, &args.brokers).await {
        Err(error) if args.registry.registry.is_some() => Err(error),
        Err(error) if error.is::<NotServed>() => Ok(Ok(None)),
        found => Ok(found.map(Some).map_err(|error| with_causes(&error))),
    }
}

async fn forward_stop(interrupted: CancellationToken) {
    stop::asked().await;
    interrupted.cancel();
}

/// Shows a bar until the first backlog is read, and with `follows` a gap and the end of an outage.
async fn watch(table: Arc<Table>, ended: CancellationToken, follows: bool, json: bool) {
    let mut bar: Option<(Progress, u64)> = None;
    let (mut has_begun, mut state) = (false, TableState::Starting);
    while ended.run_until_cancelled(tokio::time::sleep(TICK)).await.is_some() {
        let status = table.status();
        let (read, backlog) = (status.records_read, status.lag_records);
        if !has_begun && (read > 0 || backlog > 0) {
            has_begun = true;
            bar = (backlog > read).then(|| (Progress::new(backlog, Unit::Records), backlog));
        }
        // The backlog counts offsets, so the records of a compacted topic never reach it.
        if let Some((progress, _)) = bar.take_if(|(_, total)| read >= *total || backlog == 0) {
            progress.finish();
        }
        if let Some((progress, _)) = bar.as_mut().filter(|(progress, _)| progress.is_due()) {
            progress.show(read, read);
        }
        // The writer logs its failures itself.
        let text = match (std::mem::replace(&mut state, status.state), status.state) {
            (before, now) if before == now || !follows => continue,
            (_, TableState::Gap) => problem(&status),
            (TableState::Failing, TableState::Current | TableState::Behind) => {
                "the table is syncing again".to_owned()
            }
            _ => continue,
        };
        output::labelled("status", &text, json);
    }
    if let Some((progress, _)) = bar {
        progress.finish();
    }
}

fn print(status: &TableStatus, json: bool) -> anyhow::Result<()> {
    if json {
        return Ok(output::json_line(&serde_json::to_value(status)?)?);
    }
    if status.state != TableState::Stopped {
        let read = plural(grouped(status.records_read), "record");
        output::note(&format!("read {read}; the table has {}", size(status)));
    }
    if status.undecodable > 0 {
        let text = format!(
            "{} so far could not be decoded; see the columns _kafka_error and _kafka_value_bytes",
            plural(grouped(status.undecodable), "record")
        );
        output::labelled("note", &text, false);
    }
    match &status.metadata_location {
        Some(location) => Ok(output::line(&visible(location))?),
        None => Ok(()),
    }
}

//! `jangbu schema`: the subjects, versions and settings of a schema registry.
//!
//! The commands use only Confluent's REST API, so they also work with other registries.

mod config;
mod context;
mod delete;
pub(crate) mod import;
pub(crate) mod infer;
mod list;
pub(crate) mod plan;
pub(crate) mod refusals;
mod register;
pub(crate) mod snapshot;
pub(crate) mod text;

use futures_util::{StreamExt, stream};
use jangbu_client::schema::{self as api, Registry};

use crate::cli::schema::{SchemaCommand, Target};
use crate::progress::{Progress, Unit};
use crate::registry;

/// The read requests that are in flight at once.
const CONCURRENCY: usize = 8;

/// A schema or an export cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadInput(pub String);

/// Runs one of the schema commands.
pub(crate) async fn run(command: &SchemaCommand, json: bool) -> anyhow::Result<()> {
    match command {
        SchemaCommand::List(args) => list::list(args, json).await,
        SchemaCommand::Get(args) => list::get(args, json).await,
        SchemaCommand::Register(args) => register::register(args, json).await,
        SchemaCommand::Check(args) => register::check(args, json).await,
        SchemaCommand::Config(args) => config::run(args, json).await,
        SchemaCommand::Delete(args) => delete::run(args, json).await,
        SchemaCommand::Export(args) => snapshot::export(args, json).await,
        SchemaCommand::Import(args) => import::run(args, json).await,
    }
}

async fn connect(target: &Target) -> anyhow::Result<Registry> {
    registry::client(&target.registry, &target.brokers).await
}

/// `None` for what does not exist.
pub(crate) fn found<T>(result: api::Result<T>) -> api::Result<Option<T>> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        other => other.map(Some),
    }
}

/// Reads something for each item, several at a time and with a progress bar. The results are in the items' order.
pub(crate) async fn read_each<'a, I, T>(
    items: &'a [I],
    label: &'static str,
    read: impl AsyncFn(&'a I) -> anyhow::Result<T>,
) -> anyhow::Result<Vec<T>> {
    let mut progress = Progress::new(items.len() as u64, Unit::Items(label));
    let mut results = stream::iter(items).map(|item| read(item)).buffered(CONCURRENCY);
    let mut all = Vec::with_capacity(items.len());
    while let Some(result) = results.next().await {
        all.push(result.inspect_err(|_| progress.finish())?);
        if progress.is_due() {
            progress.show(all.len() as u64, 0);
        }
    }
    progress.finish();
    Ok(all)
}

/// A count with its noun, such as "1 version" or "1,200 versions".
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{} {noun}{}", crate::output::grouped(count as u64), if count == 1 { "" } else { "s" })
}

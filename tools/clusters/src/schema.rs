//! `jangbu schema`: the subjects, versions and settings of a schema registry.
//!
//! The commands use only Confluent's REST API, so they also work with other registries.

mod config;
mod context;
pub mod copy;
mod delete;
pub(crate) mod import;
pub(crate) mod infer;
mod list;
pub(crate) mod plan;
pub(crate) mod refusals;
mod register;
pub(crate) mod snapshot;
pub(crate) mod text;

use futures_util::future::LocalBoxFuture;
use jangbu_cli::schema::{SchemaCommand, Target};
use jangbu_client::schema::{self as api, Registry};
use jangbu_connection::registry;
use jangbu_terminal::explain::BadInput;
use jangbu_terminal::output::counted;
use jangbu_terminal::progress::read_each;

/// Runs one of the schema commands.
pub fn run(command: &SchemaCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &SchemaCommand, json: bool) -> anyhow::Result<()> {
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

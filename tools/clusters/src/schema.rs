//! `jangbu schema`: the subjects, versions and settings of a schema registry.
//!
//! The commands use only Confluent's REST API, so they also work with other registries.

pub mod compare;
mod config;
mod context;
mod delete;
pub(crate) mod import;
pub(crate) mod infer;
mod list;
pub(crate) mod plan;
mod refusals;
mod register;
pub(crate) mod snapshot;
pub(crate) mod text;

use futures_util::future::LocalBoxFuture;
use jangbu_cli::schema::{SchemaCommand, Target};
use jangbu_client::schema::Registry;
use jangbu_connection::registry;
use jangbu_external::schemas::found;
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

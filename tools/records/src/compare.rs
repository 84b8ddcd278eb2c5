//! `jangbu compare`: checks that two clusters have the same committed records, configs, group positions, ACLs, quotas and schemas.
//!
//! Invariants:
//! - What cannot be checked counts as a difference, unless a flag leaves it out.
//! - The result names whatever was left out.
//! - An offset of one cluster is never compared with an offset of the other.
//! - Nothing is written, except the target's committed offsets with `--sync-groups`.
//!
//! An array of two holds the source's value and then the target's.

mod cluster;
mod configs;
mod groups;
mod keys;
mod log;
mod partitions;
mod positions;
mod records;
mod report;
mod selection;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, ensure};
use futures_util::future::LocalBoxFuture;
use jangbu_cli::Cli;
use jangbu_cli::compare::{Check, CompareArgs};
use jangbu_client::{Client, Config, Security};
use jangbu_connection::clusters;
use jangbu_terminal::explain::BadUsage;

pub use self::cluster::SchemaDifferences;
use self::report::Report;

const SOURCE: usize = 0;
const TARGET: usize = 1;
const SIDES: [&str; 2] = ["source", "target"];

/// One run of the command.
struct Comparison<'a> {
    args: &'a CompareArgs,
    clients: [Client; 2],
    /// The groups whose positions are start offsets.
    share_groups: BTreeSet<String>,
    report: Report,
}

/// Runs `jangbu compare`.
pub fn run<'a>(
    args: &'a CompareArgs,
    cli: &'a Cli,
    schemas: SchemaDifferences,
) -> LocalBoxFuture<'a, anyhow::Result<()>> {
    Box::pin(execute(args, cli, schemas))
}

async fn execute(args: &CompareArgs, cli: &Cli, schemas: SchemaDifferences) -> anyhow::Result<()> {
    ensure!(
        cli.cluster.is_none(),
        BadUsage("--cluster does not apply: name both clusters as arguments")
    );
    ensure!(
        args.checks(Check::Groups) || !args.sync_groups,
        BadUsage("--sync-groups and --skip groups cannot be used together")
    );
    let (source, source_security) =
        connect(&args.source, args.source_config.as_deref()).await.context("on the source")?;
    let (target, target_security) =
        connect(&args.target, args.target_config.as_deref()).await.context("on the target")?;
    let report = Report::new(args);
    let mut comparison =
        Comparison { args, clients: [source, target], share_groups: BTreeSet::new(), report };
    let [source, target] = comparison.both(async |it| Ok(it.describe_cluster().await?)).await?;
    if (source.cluster_id, source.brokers) == (target.cluster_id, target.brokers) {
        comparison.report.warnings.push("the source and the target are the same cluster".into());
    }
    let topics = comparison.select_topics().await?;
    let partitions = comparison.topic_configs(&topics).await?;
    let mut commits = groups::Commits::new();
    if args.checks(Check::Groups) {
        let groups = comparison.select_groups().await?;
        comparison.group_configs().await?;
        commits = comparison.commits(&groups).await?;
    }
    let translations = comparison.partitions(&partitions, &commits).await?;
    comparison.positions(&commits, &translations).await?;
    comparison.acls(&topics).await;
    comparison.quotas().await;
    comparison.schemas(&topics, &[source_security, target_security], schemas).await;
    comparison.report.finish(cli.json)
}

async fn connect(name: &str, config: Option<&Path>) -> anyhow::Result<(Client, Security)> {
    let (brokers, security) = clusters::compared(name, config)?;
    let config = Config::for_brokers(&brokers).with_client_id("jangbu-compare");
    Ok((Client::connect_with(config, security.clone()).await?, security))
}

impl Comparison<'_> {
    /// Reads the same from both clusters. An error names its side.
    async fn both<T>(
        &self,
        read: impl AsyncFn(&Client) -> anyhow::Result<T>,
    ) -> anyhow::Result<[T; 2]> {
        let [source, target] = &self.clients;
        Ok([
            read(source).await.context("on the source")?,
            read(target).await.context("on the target")?,
        ])
    }
}

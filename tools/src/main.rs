//! The binary `jangbu`: server, topics, producer and consumer.
//!
//! Everything a user reads on standard output or as an error goes through `jangbu_terminal::output`.
//! The commands that need no server are in the crates beside this one.

mod apply;
mod backup;
#[cfg(all(target_arch = "x86_64", target_os = "linux"))]
mod cpu;
mod hosted;
mod inspect;
mod log_filter;
mod log_lines;
mod ownership;
mod recover;
mod restore;
mod serve;
#[cfg(feature = "parquet")]
mod table;

use std::process::ExitCode;

use jangbu_admin::{acl, cluster, config, group, init, link, quota, topic, txn, user};
use jangbu_bench as bench;
use jangbu_cli::{self as cli, pages};
use jangbu_clusters::schema;
use jangbu_records::{compare, consume, get, key, produce, redrive};
use jangbu_terminal::{explain, output};

use cli::group::GroupCommand;
use cli::{Cli, ClusterCommand, Command};
use explain::BadUsage;

fn main() -> ExitCode {
    let cli = cli::parse();
    log_filter::log_to_stderr(&cli.command);
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return explain::report(&error.into(), cli.json),
    };
    let owned = ownership::Owned::written_by(&cli.command);
    let done = runtime.block_on(run(&cli));
    let done = done.and(owned.iter().try_for_each(ownership::Owned::hand_over));
    // A read from standard input may never return, so it is not waited for.
    runtime.shutdown_background();
    match done {
        Ok(()) => explain::finished(),
        Err(error) => {
            let code = explain::report(&error, cli.json);
            match &cli.command {
                Command::Serve(args) => serve::failure::report(args, &error).unwrap_or(code),
                _ => code,
            }
        }
    }
}

async fn run(cli: &Cli) -> anyhow::Result<()> {
    if cli.cluster.is_some() && !cli.command.asks_a_cluster() {
        anyhow::bail!(BadUsage(
            "--cluster does not apply: this command does not connect to a cluster"
        ));
    }
    apply::install_registry_checks();
    match &cli.command {
        Command::Serve(args) if args.check => serve::check(args, cli.json),
        Command::Serve(args) => serve::run(args, cli.json).await,
        Command::Run(args) => std::process::exit(jangbu_run::run(args, cli.json).await.into()),
        Command::TestBroker(args) => jangbu_run::test_broker(args, cli.json),
        Command::Probe(args) => jangbu_deploy::probe::run(args, cli.json).await,
        Command::Kubernetes(command) => jangbu_deploy::kubernetes::run(command, cli.json).await,
        Command::Init(args) => init::run(args, cli.json),
        Command::Apply(args) => apply::run(args, cli.json).await,
        Command::Cert(command) => init::cert::run(command, cli.json),
        Command::Topic(command) => topic::run(command, cli.json).await,
        Command::Config(command) => config::run(command, cli.json).await,
        Command::Cluster(ClusterCommand::Export(args)) => apply::export::run(args, cli.json).await,
        Command::Cluster(ClusterCommand::Recover(args)) => recover::run(args, cli.json).await,
        Command::Cluster(command) => cluster::run(command, cli.json).await,
        Command::Backup(command) => backup::run(command, cli.json).await,
        Command::Link(command) => link::run(command, cli.json).await,
        #[cfg(feature = "parquet")]
        Command::Table(command) => table::run(command, cli.json).await,
        #[cfg(not(feature = "parquet"))]
        Command::Table(_) => anyhow::bail!(BadUsage(
            "this build of jangbu does not support Iceberg tables; build it with the feature `parquet`"
        )),
        Command::Restore(args) => restore::run(args, cli.json).await,
        Command::Group(GroupCommand::Redrive(args)) => redrive::run(args, cli.json).await,
        Command::Group(command) => group::run(command, cli.json).await,
        Command::Txn(command) => txn::run(command, cli.json).await,
        Command::User(command) => user::run(command, cli.json).await,
        Command::Acl(command) => acl::run(command, cli.json).await,
        Command::Quota(command) => quota::run(command, cli.json).await,
        Command::Schema(command) => schema::run(command, cli.json).await,
        Command::Compare(args) => compare::run(args, cli, schema::compare::differences).await,
        #[cfg(feature = "dashboard")]
        Command::Top(args) => jangbu_admin::top::run(args, cli.json).await,
        #[cfg(not(feature = "dashboard"))]
        Command::Top(_) => anyhow::bail!(BadUsage(
            "this build of jangbu does not support `jangbu top`; build it with the feature `dashboard`"
        )),
        Command::Produce(args) => produce::run(args, cli.json).await,
        Command::Consume(args) => consume::run(args, cli.json).await,
        Command::Get(args) => get::run(args, cli.json).await,
        Command::Key(command) => key::run(command, cli.json).await,
        Command::Bench(command) => bench::run(command, cli.json).await,
        Command::Completions { shell } => pages::completions(*shell),
        Command::Man { dir } => pages::manual(dir, cli.json),
        Command::Inspect(command) => inspect::run(command, cli.json),
        Command::Version => pages::version(cli.json),
    }
}

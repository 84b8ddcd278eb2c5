//! The arguments of `jangbu table`.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::parser::ValueSource;
use clap::{ArgGroup, Args, CommandFactory, Subcommand, ValueEnum};
use jangbu_base::config::{parse_bytes, parse_duration_ms};

use crate::store_args::StoreArgs;
use crate::{Brokers, Cli, RegistryArgs, positive_duration_ms};

/// Less, as after a forgotten unit, would commit every few records.
const MEMORY_MIN: usize = 1 << 20;
const CATALOG: &str = "External REST catalog";

/// Keep a topic as an Iceberg table.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu table sync orders --to s3://lake/orders
  jangbu table status
  jangbu table resume orders

To let the brokers keep a table, start them with --table-store URL, and run
`jangbu config set topic orders jangbu.table=append`.")]
pub enum TableCommand {
    /// Copy a topic's committed records into a table, each exactly once, and keep it current. Also works against Kafka.
    ///
    /// The table holds its own position, so the command continues wherever it runs next. Ctrl-C commits what was read.
    /// Prints the location of the table's metadata. Exits with 1 if the table has a gap or is stopped.
    #[command(after_help = "\
Examples:
  jangbu table sync orders --to lake/orders --once
  jangbu table sync orders --to s3://lake/orders --retention 90d
  jangbu table sync customers --to s3://lake/customers --mode latest
  jangbu table sync orders --catalog https://catalog.example/api --catalog-token-file token
  jangbu table sync orders --to s3://lake/orders -b kafka:9092 --registry http://registry:8081")]
    Sync(Box<TableSyncArgs>),
    /// Show the state, lag and size of a table, or of all that the brokers keep. Exits with 1 unless each is current.
    #[command(after_help = "\
Examples:
  jangbu table status
  jangbu table status orders --json
  jangbu table status orders --to s3://lake/orders")]
    Status(Box<TableStatusArgs>),
    /// Accept a table's gaps, or continue one that stopped after its topic was recreated or restored, or it was rolled back.
    ///
    /// An append table keeps its rows, reads the whole topic again, and adds the records that it lacks. A latest table is
    /// filled again.
    #[command(after_help = "\
Examples:
  jangbu table resume orders
  jangbu table resume orders --to s3://lake/orders")]
    Resume(Box<TableResumeArgs>),
}

/// Which records a table keeps.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum TableMode {
    /// One row per record
    Append,
    /// One row per key of a compacted topic; a tombstone deletes the row
    Latest,
}

#[derive(Debug, Args)]
#[command(mut_group("destination", |group| group.required(true)))]
pub struct TableSyncArgs {
    /// Topic name
    pub topic: String,
    /// Which records the table keeps [default: the mode of an existing table, otherwise append]
    #[arg(long, value_enum)]
    pub mode: Option<TableMode>,
    /// Exit once the table has the records that the topic had at the start
    #[arg(long)]
    pub once: bool,
    /// Time between commits
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = positive_duration_ms)]
    pub interval: u64,
    /// Memory for buffered rows, and in latest mode for the index of keys
    #[arg(long, value_name = "SIZE", default_value = "512MiB", value_parser = memory)]
    pub memory: usize,
    /// Keep replaced snapshots for this long; it must exceed the longest query
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration_ms)]
    pub keep_snapshots: u64,
    /// In append mode, drop the days whose records are all older than this [default: keep all]
    #[arg(long, value_name = "DURATION", value_parser = positive_duration_ms)]
    pub retention: Option<u64>,
    /// Neither merge files nor expire snapshots, for a catalog that does so itself
    #[arg(long, conflicts_with_all = ["keep_snapshots", "retention"])]
    pub no_maintenance: bool,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub brokers: Brokers,
    #[command(flatten)]
    pub destination: DestinationArgs,
}

#[derive(Debug, Args)]
#[command(mut_group("destination", |group| group.requires("topic")))]
pub struct TableStatusArgs {
    /// Topic name [default: every topic whose table the brokers keep]
    pub topic: Option<String>,
    /// The writer's time between commits, by which the lag is judged
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = positive_duration_ms)]
    #[arg(requires = "destination")]
    pub interval: u64,
    #[command(flatten)]
    pub brokers: Brokers,
    #[command(flatten)]
    pub destination: DestinationArgs,
}

#[derive(Debug, Args)]
pub struct TableResumeArgs {
    /// Topic name
    pub topic: String,
    #[command(flatten)]
    pub brokers: Brokers,
    #[command(flatten)]
    pub destination: DestinationArgs,
}

// Where a table is. No flag takes a secret.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("destination"))]
#[command(group = ArgGroup::new("catalog_login").requires("catalog").conflicts_with("to"))]
pub struct DestinationArgs {
    /// The table's own directory: a local path, file:///DIRECTORY, or s3://, gs:// or az:// with BUCKET/PREFIX
    #[arg(long, value_name = "URL", group = "destination")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub to: Option<String>,
    /// Use this Iceberg REST catalog instead of --to; it assigns the table's location. The URL ends before /v1
    #[arg(long, value_name = "URL", group = "destination", help_heading = CATALOG)]
    pub catalog: Option<String>,
    /// Warehouse of the catalog
    #[arg(long, value_name = "NAME", requires = "catalog", conflicts_with = "to", help_heading = CATALOG)]
    pub warehouse: Option<String>,
    /// Namespace of the table, with dots between levels; created if it is missing
    #[arg(long, value_name = "NAME", default_value = "jangbu", help_heading = CATALOG)]
    #[arg(requires = "catalog", conflicts_with = "to")]
    pub namespace: String,
    /// Name of the table [default: the topic's]
    #[arg(long, value_name = "NAME", requires = "catalog", conflicts_with = "to", help_heading = CATALOG)]
    pub table: Option<String>,
    /// File with a bearer token [default: the value of JANGBU_CATALOG_TOKEN]
    #[arg(long, value_name = "FILE", group = "catalog_login", help_heading = CATALOG)]
    pub catalog_token_file: Option<PathBuf>,
    /// Log in with OAuth 2.0 client credentials, as this client
    #[arg(long, value_name = "ID", group = "catalog_login", help_heading = CATALOG)]
    pub catalog_client_id: Option<String>,
    /// File with the client's secret [default: the value of JANGBU_CATALOG_CLIENT_SECRET]
    #[arg(long, value_name = "FILE", requires = "catalog_client_id", help_heading = CATALOG)]
    pub catalog_client_secret_file: Option<PathBuf>,
    /// OAuth 2.0 token endpoint [default: /v1/oauth/tokens of the catalog]
    #[arg(long, value_name = "URL", requires = "catalog_client_id", help_heading = CATALOG)]
    pub catalog_token_url: Option<String>,
    /// OAuth 2.0 scope [default: catalog]
    #[arg(long, value_name = "SCOPE", requires = "catalog_client_id", help_heading = CATALOG)]
    pub catalog_scope: Option<String>,
    /// Sign requests for this AWS service, such as glue or s3tables, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "SERVICE", group = "catalog_login", help_heading = CATALOG)]
    pub catalog_sigv4: Option<String>,
    /// Region of that service [default: AWS_REGION]
    #[arg(long, value_name = "REGION", requires = "catalog_sigv4", help_heading = CATALOG)]
    pub catalog_region: Option<String>,
    #[command(flatten)]
    pub store: StoreArgs,
}

fn memory(text: &str) -> Result<usize, String> {
    match parse_bytes(text)? {
        ..MEMORY_MIN => Err("must be at least 1MiB".to_owned()),
        bytes => Ok(bytes),
    }
}

/// The flags of this process's `jangbu table` command that `jangbu table resume` takes too, word by word.
pub fn flags_for_resume() -> Vec<String> {
    let all = Cli::command().try_get_matches().unwrap_or_default();
    let Some((_, given)) = all.subcommand().and_then(|(_, table)| table.subcommand()) else {
        return Vec::new();
    };
    let mut words = Vec::new();
    for flag in TableResumeArgs::augment_args(clap::Command::new("resume")).get_arguments() {
        let id = flag.get_id().as_str();
        let is_given = given.value_source(id) == Some(ValueSource::CommandLine);
        let Some(name) = flag.get_long().filter(|_| is_given) else { continue };
        let value = given.get_raw(id).and_then(|mut values| values.next());
        match value.filter(|_| flag.get_action().takes_values()).map(|it| it.to_string_lossy()) {
            Some(value) if flag.is_require_equals_set() || value.starts_with('-') => {
                words.push(format!("--{name}={value}"));
            }
            Some(value) => words.extend([format!("--{name}"), value.into_owned()]),
            None => words.push(format!("--{name}")),
        }
    }
    words
}

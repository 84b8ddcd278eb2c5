//! The arguments of `jangbu compare`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

#[derive(Debug, Args)]
#[command(after_help = "\
Exits with 0 only if the clusters agree, and with 1 if anything differs or cannot be checked. Offsets may differ.
--skip leaves out a check, such as that of schemas without a registry. The last line names what was not compared.
Stop the producers first. A NAME that ends in * is a prefix.

Examples:
  jangbu compare kafka.example:9092 jangbu.example:9092
  jangbu compare kafka.example:9093 prod --source-config client.properties
  jangbu compare old new --topic 'orders,payments.*' --skip groups
  jangbu compare old new --sync-groups")]
pub struct CompareArgs {
    /// The original: a named cluster, or HOST:PORT,...
    pub source: String,
    /// The copy: a named cluster, or HOST:PORT,...
    pub target: String,
    /// Kafka client.properties file with the TLS and SASL settings of the source
    #[arg(long, value_name = "FILE")]
    pub source_config: Option<PathBuf>,
    /// Kafka client.properties file with the TLS and SASL settings of the target
    #[arg(long, value_name = "FILE")]
    pub target_config: Option<PathBuf>,
    /// URLs of the source's schema registry [default: that of the named cluster or the file, otherwise the one that the brokers serve]
    #[arg(long, value_name = "URL")]
    pub source_registry: Option<String>,
    /// URLs of the target's schema registry [default: as for the source]
    #[arg(long, value_name = "URL")]
    pub target_registry: Option<String>,
    /// Compare only these topics, with their ACLs and schemas [default: all but the brokers' and MirrorMaker's own]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub topic: Vec<String>,
    /// Leave out these topics
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub exclude_topic: Vec<String>,
    /// Compare only this group; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    pub group: Vec<String>,
    /// Leave out this group; may be repeated
    #[arg(long, value_name = "NAME")]
    pub exclude_group: Vec<String>,
    /// Leave out these configs
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub exclude_config: Vec<String>,
    /// Leave out these checks
    #[arg(long, value_name = "CHECK,...", value_delimiter = ',', value_enum)]
    pub skip: Vec<Check>,
    /// Accept that the source has deleted its oldest records, or the target those beyond the source's retention
    #[arg(long)]
    pub allow_trimmed: bool,
    /// Commit the equivalent of each source position on the target, where the records agree and the group is stopped
    #[arg(long)]
    pub sync_groups: bool,
}

/// A check that can be left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Check {
    Configs,
    Groups,
    GroupConfigs,
    Timestamps,
    Acls,
    Quotas,
    Schemas,
}

impl CompareArgs {
    pub fn checks(&self, check: Check) -> bool {
        !self.skip.contains(&check)
    }
}

//! The arguments of `jangbu link`.

use std::fmt;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use jangbu_base::config::parse_bytes;

use jangbu_base::config::parse_duration_ms;

use super::{Brokers, positive_duration_ms};

/// Mirror another cluster with the same offsets. Every command is sent to the cluster that holds the copy.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu link create old --source kafka.example:9092
  jangbu link status old
  jangbu link promote old
  jangbu link delete old")]
pub enum LinkCommand {
    /// Mirror the topics, configs, group positions, ACLs and schemas of any Kafka-protocol cluster.
    ///
    /// What it copies is read-only until it is promoted. It refuses for every obstacle that is not waived.
    /// In a filter or a waiver, * stands for any text.
    #[command(after_help = "\
Examples:
  jangbu link create old --source kafka.example:9092
  jangbu link create old --source kafka.example:9093 --credentials kafka.properties --registry https://registry.example
  jangbu link create shop --source kafka.example:9092 --topic 'shop.*' --skip acls,schemas --rate 50MiB
  jangbu link create old --source kafka.example:9092 --waive hidden-topic:payments --waive 'unmatched-filter:*'")]
    Create(Box<CreateArgs>),
    /// Show the state and lag of all links, or of one link's topics, and what is not protected.
    #[command(visible_aliases = ["list", "ls", "describe"], after_help = "\
Examples:
  jangbu link status
  jangbu link status old --partitions
  jangbu link status old --json")]
    Status {
        /// Name of the link [default: all]
        name: Option<String>,
        /// List each partition
        #[arg(long, requires = "name")]
        partitions: bool,
        #[command(flatten)]
        brokers: Brokers,
    },
    /// Stop copying. The mirrors stay readable and read-only.
    #[command(after_help = "Examples:\n  jangbu link pause old")]
    Pause(Named),
    /// Continue copying, and retry the failed mirrors that have not diverged from the source.
    #[command(
        after_help = "Examples:\n  jangbu link resume old\n  jangbu link resume old --topic orders"
    )]
    Resume {
        /// Also copy these topics again, which were deleted here after their promotion
        #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
        topic: Vec<String>,
        #[command(flatten)]
        link: Named,
    },
    /// Make mirrors writable without losing anything, or refuse with every obstacle. Stop the source's producers first.
    ///
    /// It can be repeated after an interruption.
    #[command(after_help = "\
Examples:
  jangbu link promote old --dry-run
  jangbu link promote old
  jangbu link promote old --topic orders,payments
  jangbu link promote old --topic orders --group billing --keep-group audit
  jangbu link promote old --waive parked-records:workers")]
    Promote {
        #[command(flatten)]
        cut: CutArgs,
        /// Also hand over this group, although it still reads a mirror; may be repeated
        #[arg(long, value_name = "NAME", requires = "topic")]
        group: Vec<String>,
        /// Leave this group with the source; may be repeated
        #[arg(long, value_name = "NAME", requires = "topic")]
        keep_group: Vec<String>,
    },
    /// Make mirrors writable as they are, without the source. What was not copied yet is lost, and open transactions are aborted.
    #[command(after_help = "\
Examples:
  jangbu link failover primary --dry-run
  jangbu link failover primary
  jangbu link failover primary --waive shared-group:billing
  jangbu link failover primary --topic orders --json")]
    Failover(CutArgs),
    /// Make the link's jangbu source a mirror of this cluster. A topic continues from its cuts, or is copied whole if it has diverged.
    ///
    /// It promotes the link unless that is done, creates a link of the same name on the former source, and deletes this one.
    #[command(after_help = "\
Examples:
  jangbu link reverse primary
  jangbu link reverse primary --set-aside
  jangbu link reverse primary --cluster standby --source-cluster main --credentials standby.properties")]
    Reverse(Box<ReverseArgs>),
    /// Delete a promoted link. Its topics stay.
    #[command(after_help = "Examples:\n  jangbu link delete old\n  jangbu link delete old --force")]
    Delete {
        #[command(flatten)]
        link: Named,
        /// Fail over the topics that are still mirrors
        #[arg(long)]
        force: bool,
    },
}

/// A link, and the cluster that has it.
#[derive(Debug, Args)]
pub struct Named {
    /// Name of the link
    pub name: String,
    #[command(flatten)]
    pub brokers: Brokers,
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Comma-separated bootstrap brokers of the source. Every node must reach all its brokers
    #[arg(long, value_name = "HOST:PORT,...")]
    pub source: String,
    /// Name of a Kafka client.properties file with the source's TLS and SASL settings, in each node's --link-credentials-dir
    #[arg(long, value_name = "NAME")]
    pub credentials: Option<String>,
    /// Mirror only these topics [default: all but the brokers' own]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub topic: Vec<String>,
    /// Leave out these topics
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub exclude_topic: Vec<String>,
    /// Copy only this group; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    pub group: Vec<String>,
    /// Leave out this group; may be repeated
    #[arg(long, value_name = "NAME")]
    pub exclude_group: Vec<String>,
    /// Do not copy these
    #[arg(long, value_name = "PART,...", value_delimiter = ',', value_enum)]
    pub skip: Vec<Part>,
    /// Comma-separated URLs of the source's schema registry [default: schema.registry.url of the credentials, otherwise the one
    /// that the source's brokers serve]
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
    /// Bytes per second that each node may fetch, for example 50MiB [default: unlimited]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub rate: Option<usize>,
    /// Replicas of each mirrored partition [default: that of new topics]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub replication_factor: Option<u16>,
    /// Keep records until they are this old, whatever the source deletes, for example 24h [default: follow the source]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ms)]
    pub min_retention: Option<u64>,
    /// Accept this obstacle, as the refusal names it; may be repeated. Waivers are part of the definition
    #[arg(long, value_name = "NAME")]
    pub waive: Vec<String>,
    /// Replace the definition of an existing link. Its mirrors continue, and its minimum retention stays unless you give one, or 0
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub link: Named,
}

/// What a link copies beside topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Part {
    Groups,
    Acls,
    Schemas,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

#[derive(Debug, Args)]
pub struct CutArgs {
    /// Only these topics; the link goes on for the others [default: the whole link]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub topic: Vec<String>,
    /// Accept this obstacle, as the refusal or the dry run names it; may be repeated
    #[arg(long, value_name = "NAME")]
    pub waive: Vec<String>,
    /// Change nothing: make the same checks, and list what is not protected. `promote` exits with 1 if it would refuse, as it does
    /// while the source's producers still write
    #[arg(long)]
    pub dry_run: bool,
    /// How long to wait for mirrors that lag, or that have no leader
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = positive_duration_ms)]
    pub timeout: u64,
    #[command(flatten)]
    pub link: Named,
}

#[derive(Debug, Args)]
pub struct ReverseArgs {
    /// The former source, for this command: a named cluster, or HOST:PORT,... [default: the link's source]
    #[arg(long, value_name = "NAME")]
    pub source_cluster: Option<String>,
    /// Kafka client.properties file with this command's TLS and SASL settings for the former source
    #[arg(long, value_name = "FILE")]
    pub source_config: Option<PathBuf>,
    /// The brokers at which the former source reaches this cluster [default: those that it advertises to this command]
    #[arg(long, value_name = "HOST:PORT,...")]
    pub address: Option<String>,
    /// Name of the new link's client.properties file, in the --link-credentials-dir of the former source's nodes
    #[arg(long, value_name = "NAME")]
    pub credentials: Option<String>,
    /// Rename each diverged topic of the former source to TOPIC.diverged-N, and copy the topic whole
    #[arg(long)]
    pub set_aside: bool,
    /// Delete each diverged topic of the former source, and copy it whole. The records that only it has are lost.
    /// With --set-aside, only tiered topics
    #[arg(long)]
    pub discard_diverged: bool,
    /// Accept this obstacle, in the promotion and in the new link; may be repeated. The old link's waivers are not kept
    #[arg(long, value_name = "NAME")]
    pub waive: Vec<String>,
    /// How long to wait for mirrors that lag, or that have no leader
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = positive_duration_ms)]
    pub timeout: u64,
    #[command(flatten)]
    pub link: Named,
}

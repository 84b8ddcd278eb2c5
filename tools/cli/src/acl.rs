//! The arguments of `jangbu acl`. They follow `kafka-acls`, except that `--cluster` names a profile here.

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use jangbu_client::{AclOperation, AclPattern};

use super::Brokers;

/// Add, list and remove access control rules.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu acl add --allow-principal alice --producer --topic flights
  jangbu acl add --allow-principal billing --consumer --topic flights --group billing
  jangbu acl list --topic flights
  jangbu acl remove --principal alice --dry-run")]
pub enum AclCommand {
    /// Allow or deny operations on resources.
    #[command(after_help = ADD_HELP)]
    #[command(visible_alias = "create")]
    Add(AddArgs),
    /// List ACLs.
    #[command(after_help = "\
Examples:
  jangbu acl list
  jangbu acl list --topic flights          (includes the prefixes and the wildcard that apply to it)
  jangbu acl list --principal alice --json")]
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Remove the ACLs that match all of the given flags.
    #[command(after_help = REMOVE_HELP)]
    Remove(RemoveArgs),
}

const ADD_HELP: &str = "\
A principal is NAME, User:NAME, or Group:NAME for the members of a group at the identity provider, on brokers with
--oauth-groups-claim or --oidc-groups-claim. '*' is every user, and as a resource name every resource of its type. A denial
takes precedence. Allowing read, write, delete or alter also allows describe.

Examples:
  jangbu acl add --allow-principal alice --producer --topic flights
  jangbu acl add --allow-principal loader --producer --topic ledger --transactional-id loader
  jangbu acl add --allow-principal billing --consumer --topic flights --group billing
  jangbu acl add --allow-principal team-a --operation all --topic team-a. --pattern prefixed
  jangbu acl add --allow-principal Group:analysts --operation read --topic flights
  jangbu acl add --allow-principal monitor --operation describe --cluster-resource
  jangbu acl add --deny-principal '*' --deny-host 10.0.0.7 --operation write --topic '*'";

const REMOVE_HELP: &str = "\
The flags of an `acl add` remove what it added. A flag that is omitted matches anything, so denials may be removed too.
--dry-run shows the ACLs without removing them.

Examples:
  jangbu acl remove --allow-principal alice --producer --topic flights
  jangbu acl remove --principal alice --dry-run        (every ACL of alice)
  jangbu acl remove --topic team-a. --pattern prefixed";

const RESOURCES: [&str; 4] = ["topics", "groups", "transactional_ids", "cluster_resource"];

/// Which ACLs to add.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("where").required(true).multiple(true).args(RESOURCES)))]
#[command(group(ArgGroup::new("who").required(true).multiple(true).args(["allow_principals", "deny_principals"])))]
#[command(group(ArgGroup::new("what").required(true).multiple(true).args(["operations", "producer", "consumer"])))]
pub struct AddArgs {
    #[command(flatten)]
    pub rules: Rules,
    #[command(flatten)]
    pub resources: Resources,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// Which ACLs to list.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only the ACLs of this principal; may be repeated
    #[arg(long = "principal", value_name = "PRINCIPAL", value_parser = principal)]
    pub principals: Vec<String>,
    #[command(flatten)]
    pub resources: Resources,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// Which ACLs to remove.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).multiple(true).args(RESOURCES)
    .args(["principals", "allow_principals", "deny_principals"])))]
pub struct RemoveArgs {
    /// Principal whose ACLs to remove, whether they allow or deny; may be repeated
    #[arg(long = "principal", value_name = "PRINCIPAL", value_parser = principal,
        conflicts_with_all = ["allow_hosts", "deny_hosts"])]
    pub principals: Vec<String>,
    #[command(flatten)]
    pub rules: Rules,
    #[command(flatten)]
    pub resources: Resources,
    /// Show the ACLs without removing them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// The resources of ACLs.
#[derive(Debug, Args)]
pub struct Resources {
    /// Topic; may be repeated
    #[arg(long = "topic", value_name = "TOPIC", value_parser = NonEmptyStringValueParser::new())]
    pub topics: Vec<String>,
    /// Consumer group; may be repeated
    #[arg(long = "group", value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    pub groups: Vec<String>,
    /// Transactional id; may be repeated
    #[arg(long = "transactional-id", value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    pub transactional_ids: Vec<String>,
    /// The cluster itself, as `--cluster` in kafka-acls
    #[arg(long)]
    pub cluster_resource: bool,
    /// How resource names are matched [default: literal; for `list`, match]
    #[arg(long, alias = "resource-pattern-type", ignore_case = true)]
    pub pattern: Option<Pattern>,
}

/// Who may or may not do what.
#[derive(Debug, Args)]
pub struct Rules {
    /// Principal to allow; may be repeated
    #[arg(long = "allow-principal", value_name = "PRINCIPAL", value_parser = principal)]
    pub allow_principals: Vec<String>,
    /// Principal to deny; may be repeated
    #[arg(long = "deny-principal", value_name = "PRINCIPAL", value_parser = principal)]
    pub deny_principals: Vec<String>,
    /// Client address for --allow-principal; may be repeated [default: any]
    #[arg(long = "allow-host", value_name = "IP", requires = "allow_principals")]
    pub allow_hosts: Vec<String>,
    /// Client address for --deny-principal; may be repeated [default: any]
    #[arg(long = "deny-host", value_name = "IP", requires = "deny_principals")]
    pub deny_hosts: Vec<String>,
    /// Operation; may be repeated
    #[arg(long = "operation", value_name = "OPERATION", value_delimiter = ',', ignore_case = true,
        conflicts_with_all = ["producer", "consumer"])]
    pub operations: Vec<Operation>,
    /// Write, describe and create on the topics; write and describe on the transactional ids
    #[arg(long, requires = "topics", conflicts_with = "deny_principals")]
    pub producer: bool,
    /// Read and describe on the topics; read on the groups
    #[arg(long, requires_all = ["topics", "groups"], conflicts_with = "deny_principals")]
    pub consumer: bool,
    /// With --producer: also idempotent-write on the cluster, which only Kafka before 2.8 needs
    #[arg(long, requires = "producer")]
    pub idempotent: bool,
}

/// How resource names are matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Pattern {
    /// Exactly this name
    Literal,
    /// Every name that starts with it
    Prefixed,
    /// Literal or prefixed; not for `add`
    Any,
    /// Every ACL that applies to this name; not for `add`
    Match,
}

impl From<Pattern> for AclPattern {
    fn from(pattern: Pattern) -> Self {
        match pattern {
            Pattern::Literal => Self::Literal,
            Pattern::Prefixed => Self::Prefixed,
            Pattern::Any => Self::Any,
            Pattern::Match => Self::Match,
        }
    }
}

/// An operation. The aliases are the spellings of `kafka-acls` and of `acl list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Operation {
    All,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    #[value(aliases = ["DescribeConfigs", "describe_configs"])]
    DescribeConfigs,
    #[value(aliases = ["AlterConfigs", "alter_configs"])]
    AlterConfigs,
    #[value(aliases = ["ClusterAction", "cluster_action"])]
    ClusterAction,
    #[value(aliases = ["IdempotentWrite", "idempotent_write"])]
    IdempotentWrite,
    #[value(aliases = ["TwoPhaseCommit", "two_phase_commit"])]
    TwoPhaseCommit,
}

impl From<Operation> for AclOperation {
    fn from(operation: Operation) -> Self {
        match operation {
            Operation::All => Self::All,
            Operation::Read => Self::Read,
            Operation::Write => Self::Write,
            Operation::Create => Self::Create,
            Operation::Delete => Self::Delete,
            Operation::Alter => Self::Alter,
            Operation::Describe => Self::Describe,
            Operation::DescribeConfigs => Self::DescribeConfigs,
            Operation::AlterConfigs => Self::AlterConfigs,
            Operation::ClusterAction => Self::ClusterAction,
            Operation::IdempotentWrite => Self::IdempotentWrite,
            Operation::TwoPhaseCommit => Self::TwoPhaseCommit,
        }
    }
}

/// A principal with its type. Any spelling passes, because `list` and `remove` must reach every stored ACL.
fn principal(text: &str) -> Result<String, String> {
    match text {
        "" => Err("expected NAME, User:NAME or Group:NAME".to_owned()),
        _ if text.contains(':') => Ok(text.to_owned()),
        _ if text.contains([',', ';']) && !text.contains('=') => {
            Err(format!("repeat the flag for each user; if this is one name, write User:{text}"))
        }
        _ => Ok(format!("User:{text}")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::principal;

    #[test]
    fn a_bare_name_is_a_user() {
        for text in ["alice", "User:alice"] {
            assert_eq!(principal(text).as_deref(), Ok("User:alice"));
        }
        assert_eq!(principal("CN=a,O=b").as_deref(), Ok("User:CN=a,O=b"));
        assert_eq!(principal("Group:a:b").as_deref(), Ok("Group:a:b"));
        assert!(["", "bob,eve", "bob; eve"].into_iter().all(|text| principal(text).is_err()));
    }

    proptest! {
        #[test]
        fn a_parsed_principal_parses_to_itself(text in "(User|uSer)?:?.{0,5}") {
            if let Ok(parsed) = principal(&text) {
                assert_eq!(principal(&parsed), Ok(parsed));
            }
        }
    }
}

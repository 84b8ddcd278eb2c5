//! The arguments of `jangbu group`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{ArgGroup, Args, Subcommand};
use jangbu_terminal::timestamp::Timestamp;

use super::Brokers;

/// List, describe and delete consumer and share groups, and reset their offsets.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  jangbu group list
  jangbu group describe billing --watch
  jangbu group reset billing --topic flights --to-earliest --dry-run
  jangbu group delete billing")]
pub enum GroupCommand {
    /// List all groups with their lag.
    #[command(after_help = "Examples:\n  jangbu group list\n  jangbu group list --json")]
    #[command(visible_alias = "ls")]
    List(Brokers),
    /// Show committed offsets (a share group's start offsets), lag and partition assignments.
    #[command(after_help = "\
LAG-TIME is the age of the next unread record, by its timestamp, and COMMIT-AGE the time since the last commit. A
partition is stuck once a record has waited there for a minute, and expiring once that record has used four fifths of
retention.ms or retention.bytes. These need a jangbu broker.

Examples:
  jangbu group describe billing
  jangbu group describe billing --watch        (every 2 seconds, until Ctrl-C)
  jangbu group describe billing --watch=10 --json
  jangbu group describe                        (all groups)")]
    Describe(DescribeArgs),
    /// Print committed offsets as the CSV of `kafka-consumer-groups`, which `group reset --from-file` loads.
    #[command(after_help = EXPORT_HELP)]
    Export(ExportArgs),
    /// Reset a group's committed offsets. The group must have no active members.
    #[command(after_help = RESET_HELP)]
    Reset(ResetArgs),
    /// Delete groups and their committed offsets, or only their offsets for some topics.
    #[command(after_help = "\
Examples:
  jangbu group delete billing
  jangbu group delete billing --topic flights      (deletes only the offsets for that topic)")]
    Delete(DeleteArgs),
    /// Return a share group's failed records to it: those that are parked, and its dead letters.
    #[command(after_help = super::redrive::HELP)]
    Redrive(super::redrive::RedriveArgs),
}

const EXPORT_HELP: &str = "\
One group gives lines of TOPIC,PARTITION,OFFSET, and several or all give GROUP,TOPIC,PARTITION,OFFSET. A group may have
members meanwhile. For a share group, these are its start offsets.

Examples:
  jangbu group export billing > billing.csv
  jangbu group reset billing --from-file billing.csv
  jangbu group export > all-groups.csv";

const RESET_HELP: &str = "\
The group must be empty: stop its members first. A group that does not exist is created. Offsets outside a partition's
range are clamped to its earliest or end offset. --dry-run shows the changes without applying them.
A share group delivers every record from the new start offset on, including those that it had finished.

Examples:
  jangbu group reset billing --topic flights --to-earliest --dry-run
  jangbu group reset billing --all-topics --to-latest
  jangbu group reset billing --topic flights:0,2 --to-offset 1000
  jangbu group reset billing --topic flights --topic delays --shift-by -100
  jangbu group reset billing --all-topics --to-datetime 2026-01-31T12:00:00Z
  jangbu group reset billing --all-topics --by-duration 2h
  jangbu group reset billing --all-topics --to-datetime 2026-01-31 --export > plan.csv
  jangbu group reset billing --from-file plan.csv --dry-run
  jangbu group reset --from-file all-groups.csv
  jangbu group reset workers --share --topic jobs --to-earliest";

/// Which groups to show.
#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// Group names [default: all groups]
    #[arg(value_name = "GROUP")]
    pub groups: Vec<String>,
    /// Refresh repeatedly at this interval in seconds [without a value: 2]
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true, default_missing_value = "2",
        value_parser = clap::value_parser!(u64).range(1..))]
    pub watch: Option<u64>,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// Whose offsets to print.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Group names [default: all groups]
    #[arg(value_name = "GROUP")]
    pub groups: Vec<String>,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// Which offsets to set, and where to.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").required(true).multiple(true).args(["topics", "all_topics", "from_file"])))]
#[command(group(ArgGroup::new("to").required(true)))]
pub struct ResetArgs {
    /// Group name [default with --from-file: every group in the file]
    #[arg(value_name = "GROUP", required_unless_present = "from_file")]
    pub group: Option<String>,
    /// Topic, optionally with a list of partitions; may be repeated
    #[arg(long = "topic", value_name = "TOPIC[:P,P...]")]
    pub topics: Vec<Partitions>,
    /// All topics for which the group has committed offsets
    #[arg(long, conflicts_with = "topics")]
    pub all_topics: bool,
    /// Reset to the earliest offset
    #[arg(long, group = "to")]
    pub to_earliest: bool,
    /// Reset to the end offset
    #[arg(long, group = "to")]
    pub to_latest: bool,
    /// Reset to the current committed offset, clamped to the available range
    #[arg(long, group = "to")]
    pub to_current: bool,
    /// Reset to the first record at or after this time: how long ago (1h), a date (2026-01-31, at 00:00 UTC),
    /// 2026-01-31T12:00:00Z, or milliseconds since the Unix epoch
    #[arg(long, group = "to", value_name = "TIME")]
    #[arg(value_parser = crate::values::time, allow_hyphen_values = true)]
    pub to_datetime: Option<Timestamp>,
    /// Reset to the first record no older than this duration, for example 30s, 10m or 2h
    #[arg(long, group = "to", value_name = "DURATION", value_parser = jangbu_base::config::parse_duration_ms)]
    pub by_duration: Option<u64>,
    /// Reset to this offset
    #[arg(long, group = "to", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    pub to_offset: Option<i64>,
    /// Shift the committed offset by this many records; negative values move it back
    #[arg(long, group = "to", value_name = "RECORDS", allow_negative_numbers = true)]
    pub shift_by: Option<i64>,
    /// Reset to the offsets in this CSV file of `group export` or `kafka-consumer-groups --export`, or `-` for standard
    /// input. --topic selects some of its lines
    #[arg(long, group = "to", value_name = "FILE")]
    pub from_file: Option<PathBuf>,
    /// Print the new offsets as such a file, without applying them
    #[arg(long, conflicts_with = "from_file")]
    pub export: bool,
    /// Create the group as a share group if it does not exist
    #[arg(long)]
    pub share: bool,
    /// Show the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// What to delete.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Group names
    #[arg(value_name = "GROUP", required = true)]
    pub groups: Vec<String>,
    /// Delete only the committed offsets for this topic, or for the listed partitions; may be repeated
    #[arg(long = "topic", value_name = "TOPIC[:P,P...]")]
    pub topics: Vec<Partitions>,
    #[command(flatten)]
    pub brokers: Brokers,
}

/// A topic, or some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partitions {
    /// The topic.
    pub topic: String,
    /// The numbers of its partitions; `None` are all.
    pub only: Option<Vec<i32>>,
}

impl FromStr for Partitions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = || format!("expected TOPIC or TOPIC:0,2, not `{text}`");
        let (topic, numbers) = match text.split_once(':') {
            None => (text, None),
            Some((topic, numbers)) => (topic, Some(numbers)),
        };
        let number = |text: &str| text.parse().ok().filter(|number: &i32| *number >= 0);
        let only = match numbers {
            None => None,
            Some(numbers) => {
                let numbers: Option<Vec<i32>> = numbers.split(',').map(number).collect();
                Some(numbers.ok_or_else(expected)?)
            }
        };
        if topic.is_empty() { Err(expected()) } else { Ok(Self { topic: topic.to_owned(), only }) }
    }
}

#[cfg(test)]
mod tests {
    use super::Partitions;

    #[test]
    fn a_topic_may_name_some_of_its_partitions() {
        let of = |only: Option<&[i32]>| {
            Ok(Partitions { topic: "t".into(), only: only.map(<[i32]>::to_vec) })
        };
        assert_eq!("t".parse(), of(None));
        assert_eq!("t:0,2".parse(), of(Some(&[0, 2])));
        for wrong in ["", ":1", "t:", "t:a", "t:-1", "t:1,,2", "t:1:2"] {
            assert!(wrong.parse::<Partitions>().is_err(), "{wrong}");
        }
    }
}

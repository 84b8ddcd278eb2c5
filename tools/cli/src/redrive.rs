//! The arguments of `jangbu group redrive`.

use clap::Args;

use super::Brokers;

pub(super) const HELP: &str = "\
Without a dead-letter topic, a record that is rejected or reaches the delivery limit is parked. The group receives its parked
records again, and no other group does.

Each dead letter of the group is appended to its source partition as a new record, which every group of that topic receives.
Progress is committed in the same transactions, as the offsets of the group jangbu-redrive-GROUP, so the next run continues
where this one ended. Letters that arrive meanwhile are left for the next run. The dead-letter topic is not changed.

With --only-group nothing is appended: the group receives the original records again, and no other group does. The run stops at a
letter whose original has been deleted, since only its copy could be sent; a run without the flag appends that.

The exit code is 1 if a letter is skipped as forged or without a source, or is sent although its original cannot be checked.

Examples:
  jangbu group redrive workers
  jangbu group redrive workers --dry-run
  jangbu group redrive workers --only-group
  jangbu group redrive workers --limit 100
  jangbu group redrive workers --from dlq.old-jobs --json";

/// Whose failed records to send back.
#[derive(Debug, Args)]
pub struct RedriveArgs {
    /// Share group name
    #[arg(value_name = "GROUP")]
    pub group: String,
    /// Send back only the letters in this topic [default: the group's errors.deadletterqueue.topic.name]
    #[arg(long, value_name = "TOPIC")]
    pub from: Option<String>,
    /// Stop after sending back this many records
    #[arg(long, value_name = "RECORDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Deliver the records of dead letters to this group alone, at their original offsets
    #[arg(long)]
    pub only_group: bool,
    /// Accept letters that differ from their original, cannot be checked, are older than a restore of their topic, or name a topic for which the group has no offsets
    #[arg(long)]
    pub trust_letters: bool,
    /// Show what would be sent back, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub brokers: Brokers,
}

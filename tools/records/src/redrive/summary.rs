//! Counts and prints what a redrive did.
//!
//! Invariant: a letter that was skipped or sent unchecked makes the command fail, unless it is a duplicate or not the group's.
//! So does a parked record that is lost.

use std::collections::BTreeMap;
use std::io;

use jangbu_cli::redrive::RedriveArgs;
use jangbu_client::TopicPartition;
use jangbu_terminal::incomplete;
use jangbu_terminal::output::{self, grouped, visible};
use serde_json::{Value, json};

use super::letter::Source;
use super::progress_group;
use super::scope::Scope;

/// Letters without a source that are named.
const GONE_MAX: usize = 20;

#[derive(Default)]
pub(super) struct Summary {
    /// What was waiting when the run began.
    pub(super) scope: Scope,
    pub(super) redriven: u64,
    /// Those of `redriven` that were parked, and those that were only returned with them.
    pub(super) parked: u64,
    finished: u64,
    /// Parked records that are no longer in the log.
    pub(super) lost: u64,
    pub(super) duplicates: u64,
    /// Records that are not letters of this group.
    pub(super) others: u64,
    /// Letters that differ from their original, or name a topic that the group does not read.
    pub(super) forged: u64,
    /// Records that were sent without a check of their original, or of the group's topics.
    pub(super) unverified: u64,
    partitions: BTreeMap<TopicPartition, u64>,
    gone: u64,
    first_gone: Vec<Source>,
}

impl Summary {
    pub(super) fn add_redriven(&mut self, place: TopicPartition, records: u64) {
        self.redriven += records;
        *self.partitions.entry(place).or_default() += records;
    }

    /// `records` includes `finished`.
    pub(super) fn add_parked(&mut self, place: &TopicPartition, records: u64, finished: u64) {
        if records > 0 {
            self.add_redriven(place.clone(), records);
            self.parked += records.saturating_sub(finished);
            self.finished += finished;
        }
    }

    pub(super) fn add_gone(&mut self, source: Source) {
        self.gone += 1;
        if self.first_gone.len() < GONE_MAX {
            self.first_gone.push(source);
        }
    }

    pub(super) fn print(
        &self,
        args: &RedriveArgs,
        target: Option<&str>,
        json: bool,
    ) -> io::Result<()> {
        if json {
            output::json_line(&self.json(args, target))?;
        } else {
            self.print_text(args, target)?;
        }
        self.faults(args).iter().for_each(|fault| incomplete::report(fault, json));
        Ok(())
    }

    fn print_text(&self, args: &RedriveArgs, target: Option<&str>) -> io::Result<()> {
        let rows = self.partitions.iter().map(|(place, count)| {
            vec![place.topic.to_string(), place.partition.to_string(), grouped(*count)]
        });
        if self.redriven > 0 {
            output::table(&["TOPIC", "PARTITION", "RECORDS"], &rows.collect::<Vec<_>>())?;
        }
        let verb = if args.dry_run { "would send back" } else { "sent back" };
        if self.parked > 0 || target.is_none() {
            let records = output::plural(grouped(self.parked), "parked record");
            output::line(&format!("{verb} {records} to {}", visible(&args.group)))?;
        }
        if let Some(target) = target {
            let letters = self.redriven - self.parked - self.finished;
            let records = output::plural(grouped(letters), "record");
            output::line(&format!("{verb} {records} from {target}"))?;
        }
        let skipped = [
            (
                self.forged,
                "differs from its original, or names a topic that the group does not read",
            ),
            (self.duplicates, "duplicate"),
            (self.others, "not a dead letter of this group"),
            (self.gone, "the source is gone"),
        ];
        for (count, reason) in skipped.into_iter().filter(|(count, _)| *count > 0) {
            output::line(&format!("skipped {}: {reason}", grouped(count)))?;
        }
        self.first_gone.iter().try_for_each(|Source { place, offset, .. }| {
            output::line(&format!(
                "  {}-{} offset {offset}",
                visible(&place.topic),
                place.partition
            ))
        })
    }

    /// What keeps the result from being whole.
    fn faults(&self, args: &RedriveArgs) -> Vec<String> {
        let progress = progress_group(&args.group);
        let forged = format!(
            "skipped as forged; if they are real, reset the offsets of group {} to the first of them and add --trust-letters",
            visible(&progress)
        );
        let unverified = "sent without a check against the original and the group's offsets, so anyone who may write to \
                          the dead-letter topic could have forged them; --trust-letters accepts that";
        let finished = "repeated without having failed, because too many separate records were parked; set \
                        errors.deadletterqueue.topic.name for this group";
        let faults = [
            (self.forged, "letter", &*forged),
            (self.gone, "letter", "skipped because the source is gone"),
            (if args.trust_letters { 0 } else { self.unverified }, "letter", unverified),
            (self.finished, "record", finished),
            (
                self.lost,
                "parked record",
                "skipped, because the log has lost or just deleted them; see `jangbu cluster health`",
            ),
        ];
        let would = if args.dry_run { "would be " } else { "" };
        let found = faults.into_iter().filter(|(count, ..)| *count > 0);
        found
            .map(|(count, noun, what)| {
                format!("{} {would}{what}", output::plural(grouped(count), noun))
            })
            .collect()
    }

    pub(super) fn json(&self, args: &RedriveArgs, target: Option<&str>) -> Value {
        let partitions = self.partitions.iter().map(|(place, count)| {
            json!({ "topic": &*place.topic, "partition": place.partition, "records": count })
        });
        let gone = self.first_gone.iter().map(|Source { place, offset, .. }| {
            json!({ "topic": &*place.topic, "partition": place.partition, "offset": offset })
        });
        json!({
            "group": args.group,
            "dead_letter_topic": target,
            "dry_run": args.dry_run,
            "redriven": self.redriven,
            "parked": self.parked,
            "finished": self.finished,
            "partitions": partitions.collect::<Vec<_>>(),
            "duplicates": self.duplicates,
            "other_records": self.others,
            "forged": self.forged,
            "unverified": self.unverified,
            "source_gone": self.gone,
            "source_gone_examples": gone.collect::<Vec<_>>(),
        })
    }
}

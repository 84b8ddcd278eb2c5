//! The check for records that wait because their share group's dead-letter topic is missing or refuses them, and for those that
//! are parked because it has none.

use std::collections::BTreeMap;

use jangbu_wire::protobuf::health::{BlockedLetters, ParkedRecords};
use prost::Message;

use super::HealthFinding;
use super::HealthStatus::{Notice, Warning};
use super::brokers::unchecked;
use super::view::View;

/// Causes that get a finding of their own.
const CAUSES_MAX: usize = 8;
/// The groups with parked records that one node reports.
const GROUPS_MAX: usize = 100;

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    let mut causes = BTreeMap::<_, (BlockedLetters, Vec<i32>)>::new();
    let mut unnamed = 0_u64;
    for node in &view.snapshot.nodes {
        let Some(vitals) = &node.vitals else { continue };
        unnamed = unnamed.saturating_add(vitals.blocked_letter_count);
        let mut encoded = &vitals.blocked_letters[..];
        let decode = || BlockedLetters::decode_length_delimited(&mut encoded).ok();
        for letters in std::iter::from_fn(decode).take(CAUSES_MAX) {
            let (cause, count) = ((letters.group.clone(), letters.remedy.clone()), letters.count);
            let none = (BlockedLetters { count: 0, ..letters }, Vec::new());
            let (sum, brokers) = causes.entry(cause).or_insert(none);
            sum.count = sum.count.saturating_add(count);
            brokers.push(node.id);
        }
    }
    let mut findings = Vec::new();
    for (letters, brokers) in causes.into_values().take(CAUSES_MAX) {
        let BlockedLetters { group, target, count, reason, remedy } = letters;
        unnamed = unnamed.saturating_sub(count);
        let plural = if count == 1 { "" } else { "s" };
        let reason = format!(
            "{count} dead letter{plural} of group {group:.249} cannot be written to {target:.249}: {reason:.400}"
        );
        findings.push(HealthFinding::new(Warning, reason, &format!("{remedy:.400}"), &brokers));
    }
    if unnamed > 0 {
        let reason = format!("further dead letters that cannot be written: {unnamed}");
        findings.push(HealthFinding::new(Warning, reason, "see the brokers' logs", &[]));
    }
    findings.extend(parked(view));
    findings.extend(unchecked(view));
    findings
}

/// Only notices: a job that a worker has rejected must not hold up a rolling restart.
fn parked(view: &View) -> Vec<HealthFinding> {
    let mut groups = Vec::new();
    for vitals in view.snapshot.nodes.iter().filter_map(|node| node.vitals.as_ref()) {
        let mut encoded = &vitals.parked_records[..];
        let decode = || ParkedRecords::decode_length_delimited(&mut encoded).ok();
        groups.extend(std::iter::from_fn(decode).take(GROUPS_MAX));
    }
    groups.sort_by_key(|parked| std::cmp::Reverse(parked.count));
    let mut findings = Vec::new();
    for ParkedRecords { group, count } in groups.iter().take(CAUSES_MAX) {
        let plural = if *count == 1 { "" } else { "s" };
        let reason = format!("share group {group:.249} has {count} parked record{plural}");
        let remedy = format!(
            "they have failed; run `jangbu group redrive {group:.249}` before retention deletes them"
        );
        findings.push(HealthFinding::new(Notice, reason, &remedy, &[]));
    }
    let others = groups.iter().skip(CAUSES_MAX).map(|parked| parked.count);
    if let Some(count) = others.reduce(u64::saturating_add) {
        let reason = format!("parked records of further groups: {count}");
        findings.push(HealthFinding::new(Notice, reason, "see `jangbu group describe`", &[]));
    }
    findings
}

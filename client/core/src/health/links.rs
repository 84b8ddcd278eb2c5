//! The check for cluster links: their lag, and what the nodes list as not protected.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_wire::protobuf::links::Summary;
use jangbu_wire::protobuf::links::finding::Severity;
use prost::Message;

use super::HealthFinding;
use super::HealthStatus::{Notice, Warning};
use super::brokers::unchecked;
use super::view::View;

const LINKS_MAX: usize = 32;
/// Of one link.
const LISTED_MAX: usize = 20;
const NOTICE_LAG_MS: u64 = 10_000;
const WARNING_LAG_MS: u64 = 300_000;

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    let mut links = BTreeMap::<String, Summary>::new();
    for vitals in view.snapshot.nodes.iter().filter_map(|node| node.vitals.as_ref()) {
        let mut encoded = &vitals.links[..];
        for one in std::iter::from_fn(|| Summary::decode_length_delimited(&mut encoded).ok())
            .take(LINKS_MAX)
        {
            let Some(sum) = links.get_mut(&one.name) else {
                links.insert(one.name.clone(), one);
                continue;
            };
            sum.lag_records = sum.lag_records.saturating_add(one.lag_records);
            sum.stranded_records = sum.stranded_records.saturating_add(one.stranded_records);
            sum.lag_ms = sum.lag_ms.max(one.lag_ms);
            sum.is_unconfirmed |= one.is_unconfirmed;
            sum.findings.extend(one.findings);
        }
    }
    let mut findings: Vec<_> = links.values().take(LINKS_MAX).flat_map(findings).collect();
    findings.extend(unchecked(view));
    findings
}

fn findings(link: &Summary) -> Vec<HealthFinding> {
    let Summary { failure, lag_records, stranded_records, .. } = link;
    let (name, mut found) = (format!("{:.64}", link.name), Vec::new());
    let see = format!("see `jangbu link status {name}`");
    let mut add = |status, reason: String, remedy: &str| {
        let (reason, remedy) = (format!("link {name}{reason:.600}"), format!("{remedy:.600}"));
        found.push(HealthFinding::new(status, reason, &remedy, &[]));
    };
    let records = if link.is_unconfirmed {
        "an unknown number of".to_owned()
    } else {
        lag_records.to_string()
    };
    let lag = format!(" lags by {records} records and {} s", link.lag_ms / 1000);
    if !failure.is_empty() {
        add(Warning, format!(" has failed for {} of its topics; {failure}", link.failed), &see);
    }
    let mut listed = Vec::from_iter(&link.findings);
    listed.sort_by_key(|it| (it.severity() == Severity::Notice, it.cause, &it.name, &it.detail));
    let mut seen = BTreeSet::new();
    listed.retain(|it| seen.insert((it.cause, &it.name, &it.detail)));
    for it in listed.into_iter().take(LISTED_MAX) {
        let status = if it.severity() == Severity::Notice { Notice } else { Warning };
        let waived = if it.is_waived { " (waived)" } else { "" };
        let remedy = if it.remedy.is_empty() { &see } else { &it.remedy };
        add(status, format!(": {}{waived}", it.detail), remedy);
    }
    // Each node has only its share of these records and of the lag.
    if *stranded_records > 0 {
        let reason =
            format!(" is promoted, but its source has received {stranded_records} more records");
        add(Warning, reason, "move the source's remaining producers, and copy these records");
    }
    if link.is_paused && !link.is_ended {
        add(Notice, format!(" is paused, and{lag}"), &format!("`jangbu link resume {name}`"));
    } else if link.lag_ms >= NOTICE_LAG_MS {
        add(if link.lag_ms >= WARNING_LAG_MS { Warning } else { Notice }, lag, &see);
    }
    found
}

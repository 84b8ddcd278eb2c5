//! Cluster links. Lags cover the partitions that this node leads; in seconds, also those without a leader.

use std::fmt::Display;

use super::Sources;
use super::families::{Family, counter, gauge};
use super::page::{Page, seconds};
use jangbu_base::protocol::link_status::{kind_name, kinds};
use jangbu_base::protocol::proto::links::Summary;
use jangbu_base::protocol::proto::links::finding::Kind;

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_link_lag_records",
        "Offsets that the source has beyond the mirrored partitions that this node leads.",
        |from, page| each(from, page, |link| link.lag_records),
    )
    .labels(&["link"]),
    gauge(
        "jangbu_link_lag_seconds",
        "The longest time since one of those partitions, or one without a leader, had everything that the source had.",
        |from, page| each(from, page, |link| seconds(link.lag_ms.saturating_mul(1_000_000))),
    )
    .labels(&["link"]),
    gauge("jangbu_link_mirrors", "Topics of the link that are not promoted.", |from, page| {
        each(from, page, |link| link.mirrors);
    })
    .labels(&["link"]),
    gauge("jangbu_link_failed_mirrors", "Topics of the link that have failed.", |from, page| {
        each(from, page, |link| link.failed);
    })
    .labels(&["link"]),
    gauge("jangbu_link_paused", "1 if the link is paused, otherwise 0.", |from, page| {
        each(from, page, |link| u8::from(link.is_paused && !link.is_ended));
    })
    .labels(&["link"]),
    gauge(
        "jangbu_link_incomplete",
        "1 if this node has a warning about the link, other than its lag and writes to its source, otherwise 0.",
        |from, page| each(from, page, |link| u8::from(is_incomplete(link))),
    )
    .labels(&["link"]),
    gauge(
        "jangbu_link_stranded_records",
        "Offsets that the source has received since the promotion or failover of the partitions that this node leads.",
        |from, page| each(from, page, |link| link.stranded_records),
    )
    .labels(&["link"]),
    gauge(
        "jangbu_link_unprotected",
        "Warnings that this node contributes to the link's list of what is not protected.",
        |from, page| {
            for link in &from.links {
                for (kind, count) in kinds().zip(&link.warning_counts) {
                    page.labelled(&[&link.name, &kind_name(kind)], count);
                }
            }
        },
    )
    .labels(&["link", "kind"]),
    counter("jangbu_link_fetched_bytes_total", "Bytes of records fetched from the source.", |from, page| {
        each(from, page, |link| link.fetched_bytes);
    })
    .labels(&["link"]),
];

fn is_incomplete(link: &Summary) -> bool {
    let mut counts = kinds().zip(&link.warning_counts);
    counts.any(|(kind, count)| *count > 0 && !matches!(kind, Kind::Lag | Kind::Writes))
}

fn each<T: Display>(from: &Sources<'_>, page: &mut Page, value: impl Fn(&Summary) -> T) {
    for link in &from.links {
        page.labelled(&[&link.name], value(link));
    }
}

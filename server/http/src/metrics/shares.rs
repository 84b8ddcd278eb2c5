//! Share groups: the backlog of those that this node coordinates, and the deliveries from the partitions that it leads.
//!
//! Invariant: each of the two has at most as many series as the limit allows, and a group's backlog is exported whole or not at all.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::Sources;
use super::families::{Family, counter, gauge};
use super::page::{Page, plain};
use jangbu_base::resources::metrics::bounded_label;
use jangbu_broker::{Broker, now_ms};
use jangbu_coordinator::Coordinators;
use jangbu_coordinator::share::Stats;
use jangbu_coordinator::share::backlog::{Backlog, by_topic};

/// A group has a series for its members, and these for each topic: backlog, oldest age, waiting dead letters, parked and overtaken records.
const SERIES_PER_TOPIC: usize = 5;

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_share_group_backlog_records",
        "Records that are undelivered, unacknowledged or waiting for the dead-letter topic, by \
         group and topic.",
        |from, page| {
            each(from, page, |all| all.iter().filter_map(|it| it.lag).reduce(i64::saturating_add))
        },
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_share_group_oldest_age_seconds",
        "Age of the first such record by its timestamp, the largest of all partitions, by group \
         and topic; 0 without a backlog.",
        |from, page| {
            let seconds = |ms: i64| plain(ms.unsigned_abs()) / 1e3;
            each(from, page, |all| {
                all.iter().filter_map(|it| it.age_ms(now_ms())).max().map(seconds)
            });
        },
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_share_group_waiting_dead_letters",
        "Records that are not yet written to the dead-letter topic, by group and source topic.",
        |from, page| {
            each(from, page, |all| all.iter().map(|it| it.dead_letters).reduce(i64::saturating_add))
        },
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_share_group_parked_records",
        "Records that failed without a dead-letter topic and that a redrive can return, by group \
         and topic.",
        |from, page| {
            each(from, page, |all| all.iter().map(|it| it.parked).reduce(u64::saturating_add))
        },
    )
    .labels(&["group", "topic"]),
    counter(
        "jangbu_share_group_overtaken_records_total",
        "Records that retention or DeleteRecords removed before the group finished them, by group \
         and topic. It includes transaction markers, and unfinished or parked records at the \
         lost end of a log. It survives restarts.",
        |from, page| {
            each(from, page, |all| all.iter().map(|it| it.overtaken).reduce(u64::saturating_add))
        },
    )
    .labels(&["group", "topic"]),
    gauge("jangbu_share_group_members", "Members of a share group, by group.", |from, page| {
        for group in &from.shares.groups {
            page.labelled(&[&group.name], group.members);
        }
    })
    .labels(&["group"]),
    gauge(
        "jangbu_share_group_stale_partitions",
        "Share partitions whose leader did not respond for this scrape; while nonzero, backlog \
         and age from this node are lower bounds.",
        |from, page| {
            let backlogs = from.shares.groups.iter().flat_map(|group| &group.backlogs);
            page.labelled(&[], backlogs.filter(|it| it.lag.is_none()).count());
        },
    ),
    counter(
        "jangbu_share_partition_redeliveries_total",
        "Deliveries of records after their first, by group, topic and partition; only on the \
         leader, and only while the group consumes the partition.",
        |from, page| {
            for ((group, topic, partition), count) in &from.shares.redeliveries {
                page.labelled(&[group, topic, &partition.to_string()], count);
            }
        },
    )
    .labels(&["group", "topic", "partition"]),
    counter(
        "jangbu_share_deliveries_total",
        "Records that this node has delivered to share consumers, including redeliveries.",
        |from, page| page.value(from.shares.totals.delivered),
    ),
    counter(
        "jangbu_share_redeliveries_total",
        "Deliveries of records after their first.",
        |from, page| page.value(from.shares.totals.redelivered),
    ),
    counter(
        "jangbu_share_acknowledgements_total",
        "Acknowledged records, by type: accept, release or reject.",
        |from, page| {
            let totals = &from.shares.totals;
            page.labelled(&["accept"], totals.accepted);
            page.labelled(&["release"], totals.released);
            page.labelled(&["reject"], totals.rejected);
        },
    )
    .labels(&["type"]),
    counter(
        "jangbu_share_lock_expiries_total",
        "Records whose acquisition lock expired.",
        |from, page| page.value(from.shares.totals.expired),
    ),
    counter(
        "jangbu_share_exhausted_records_total",
        "Records that reached share.delivery.count.limit.",
        |from, page| page.value(from.shares.totals.exhausted),
    ),
    gauge(
        "jangbu_share_acquired_records",
        "Records that share consumers hold in the partitions led by this node.",
        |from, page| page.value(from.shares.acquired),
    ),
    counter(
        "jangbu_share_dead_letters_total",
        "Records that this node has written to dead-letter topics.",
        |from, page| page.value(from.shares.totals.dead_lettered),
    ),
    gauge(
        "jangbu_share_blocked_dead_letters",
        "Records that this node fails to write to dead-letter topics; the health report says why.",
        |from, page| page.value(from.broker.surveys.blocked_letters.count()),
    ),
];

/// The share groups of one scrape.
#[derive(Default)]
pub(super) struct Shares {
    groups: Vec<Group>,
    /// By group, topic and partition.
    redeliveries: Vec<((String, String, i32), u64)>,
    totals: Stats,
    acquired: u64,
    /// Series that exceeded the limit.
    pub(super) omitted: usize,
}

struct Group {
    /// The group id as a label value.
    name: String,
    members: usize,
    backlogs: Vec<Backlog>,
}

impl Shares {
    pub(super) async fn read(broker: &Broker, all: &Coordinators, series_max: usize) -> Self {
        let mut shares = Self { totals: all.shares.totals(), ..Self::default() };
        shares.read_partitions(broker, all, series_max);
        let members = shares.select_groups(all, series_max);
        for (id, backlogs) in all.shares.store.backlogs(members.keys().cloned().collect()).await {
            shares.groups.push(Group { name: bounded_label(&id), members: members[&id], backlogs });
        }
        shares
    }

    /// The member counts of the groups that fit into the limit.
    fn select_groups(
        &mut self,
        all: &Coordinators,
        mut series_left: usize,
    ) -> BTreeMap<String, usize> {
        let mut groups = all.groups.share_groups(|_| true);
        groups.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        let mut selected = BTreeMap::new();
        for group in groups {
            let states = all.shares.store.states(&group.id).unwrap_or_default();
            let topics: BTreeSet<_> = states.into_iter().map(|(topic, ..)| topic).collect();
            let series = 1 + SERIES_PER_TOPIC * topics.len();
            if let Some(left) = series_left.checked_sub(series) {
                series_left = left;
                selected.insert(group.id, group.members.len());
            } else {
                self.omitted += series;
            }
        }
        selected
    }

    /// At the limit, the partitions with the most redeliveries are kept.
    fn read_partitions(&mut self, broker: &Broker, all: &Coordinators, series_max: usize) {
        let mut open = Vec::new();
        all.shares.each(|key, stats| {
            self.acquired += stats.acquired;
            let topic = Uuid::from_slice(&key.topic_id).unwrap_or_default();
            open.push((stats.redelivered, bounded_label(&key.group), topic, key.partition));
        });
        open.sort_unstable();
        self.omitted += open.len().saturating_sub(series_max);
        for (count, group, topic, partition) in open.into_iter().rev().take(series_max) {
            let labels = broker.topic_by_id(topic).map(|it| (group, it.name.clone(), partition));
            self.redeliveries.extend(labels.map(|labels| (labels, count)));
        }
    }
}

fn each<T: std::fmt::Display>(
    from: &Sources<'_>,
    page: &mut Page,
    value: impl Fn(&[Backlog]) -> Option<T>,
) {
    for group in &from.shares.groups {
        for (topic, backlogs) in by_topic(&group.backlogs) {
            if let Some(value) = value(backlogs) {
                page.labelled(&[&group.name, &topic.name], value);
            }
        }
    }
}

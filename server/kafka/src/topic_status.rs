//! The entries of [`jangbu_external::topic_status`], from which `jangbu key delete` learns what delays an erasure or has copies.
//!
//! A source stores nothing about the links that mirror it. But each reads the configs of its topics in every round.

use std::collections::HashMap;

use jangbu_controller::Topic;
use jangbu_external::topic_status::{HELD_UNTIL, LINKED_FROM};
use jangbu_panics::sync::Mutex;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use jangbu_broker::{Broker, now_ms};

/// For each topic. Beyond it, the host that was seen longest ago is forgotten.
const HOSTS_MAX: usize = 16;
/// Deleted topics are forgotten whenever the number of topics reaches a multiple of this.
const SWEEP_TOPICS: usize = 256;

/// The hosts of links, and when each was last seen, by topic id.
#[derive(Default)]
pub(crate) struct LinkedHosts(Mutex<HashMap<Uuid, Vec<(String, i64)>>>);

impl LinkedHosts {
    pub(crate) fn see(&self, broker: &Broker, topic: Uuid, host: &str) {
        let mut topics = self.0.lock();
        if topics.len().is_multiple_of(SWEEP_TOPICS) && !topics.contains_key(&topic) {
            topics.retain(|id, _| broker.topic_by_id(*id).is_some());
        }
        let hosts = topics.entry(topic).or_default();
        hosts.retain(|(other, _)| other != host);
        hosts.insert(0, (host.to_owned(), now_ms()));
        hosts.truncate(HOSTS_MAX);
    }

    /// The entry of this name, if it is one.
    pub(crate) fn status(
        &self,
        topic: &Topic,
        name: &StrBytes,
    ) -> Option<DescribeConfigsResourceResult> {
        let value = match name.as_str() {
            HELD_UNTIL => held_until_ms(topic).to_string(),
            LINKED_FROM => {
                let topics = self.0.lock();
                let hosts = topics.get(&topic.id).into_iter().flatten();
                hosts.map(|(host, ms)| format!("{host}={ms}")).collect::<Vec<_>>().join(",")
            }
            _ => return None,
        };
        let entry = DescribeConfigsResourceResult::default().with_name(name.clone());
        Some(entry.with_value(Some(StrBytes::from_string(value))).with_read_only(true))
    }
}

/// A promotion spares young records, and those that a group has not read for up to a segment's time.
fn held_until_ms(topic: &Topic) -> i64 {
    let hold = topic.mirror.as_ref().and_then(|mirror| mirror.hold.as_ref());
    let promoted = hold.map_or(0, |hold| {
        let has_readers = hold.unread.iter().any(|offset| *offset >= 0);
        let spares_unread = has_readers && topic.settings.deletes_old_records;
        let unread_ms = if spares_unread { topic.extra.segment_ms.unsigned_abs() } else { 0 };
        hold.since_ms.saturating_add_unsigned(hold.retention_min_ms.max(unread_ms))
    });
    topic.retention_paused_until_ms.max(promoted)
}

//! The typed settings of one share group, from its own configs and the broker's.
//!
//! Not here: names and defaults (`group.rs`, `broker/coordination.rs`), the brokers' bounds (`group/bounds.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use super::broker::BrokerConfigs;
use super::group::{BACKOFF, BACKOFF_MAX, DEAD_LETTER_TOPIC, OFFSET_RESET, Values};
use super::value::boolean;

/// Where a share group starts in a partition for which it has no state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the end of the log.
    Latest,
    /// At the start of the log.
    Earliest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl OffsetReset {
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => iso_duration(text.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

/// Parses `PnDTnHnMn.nS` in any case. Each part is optional, and none may be negative.
fn iso_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('+').unwrap_or(&text).strip_prefix('P')?;
    if text.is_empty() || text.ends_with('T') {
        return None;
    }
    let (days, mut time) = text.split_once('T').unwrap_or((text, ""));
    let times = |count: &str, seconds: u64| count.parse::<u64>().ok()?.checked_mul(seconds);
    let mut seconds = if days.is_empty() { 0 } else { times(days.strip_suffix('D')?, 86_400)? };
    for (unit, length) in [('H', 3_600), ('M', 60)] {
        if let Some((count, rest)) = time.split_once(unit) {
            (seconds, time) = (seconds.checked_add(times(count, length)?)?, rest);
        }
    }
    let time = if time.is_empty() { "0" } else { time.strip_suffix('S')? };
    let (whole, fraction) = time.split_once(['.', ',']).unwrap_or((time, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let nanos = format!("{fraction:0<9}").parse().ok()?;
    let duration = Duration::new(seconds.checked_add(times(whole, 1)?)?, nanos);
    // It is subtracted from a timestamp.
    i64::try_from(duration.as_millis()).is_ok().then_some(duration)
}

/// The settings of one share group on this broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareSettings {
    /// Where the group starts in a partition.
    pub offset_reset: OffsetReset,
    /// Whether records of open and aborted transactions are withheld.
    pub read_committed: bool,
    /// How long an acquired record stays locked.
    pub lock_ms: u64,
    /// The most delivery attempts for one record.
    pub delivery_limit: u16,
    /// The most unfinished records per partition.
    pub locks_max: u32,
    /// Whether members may renew their locks.
    pub renew: bool,
    /// How long a member may go without a heartbeat.
    pub session_timeout_ms: u64,
    /// How often members are told to send one.
    pub heartbeat_interval_ms: u64,
    /// The shortest time between two assignments.
    pub assignment_interval_ms: u64,
    /// The delay before the first redelivery; 0 for none.
    pub backoff_ms: u64,
    /// The longest delay before a redelivery.
    pub backoff_max_ms: u64,
    /// Where rejected and exhausted records go.
    pub dead_letter_topic: Option<String>,
    /// Whether a dead letter has the key and value of its record.
    pub copy_record: bool,
    /// The most members.
    pub group_size_max: usize,
    /// The most share sessions on this broker, over all groups.
    pub sessions_max: usize,
    /// The required prefix of a dead-letter topic's name; may be empty.
    pub dead_letter_prefix: String,
    /// Whether a missing dead-letter topic is created.
    pub dead_letter_auto_create: bool,
}

impl Default for ShareSettings {
    fn default() -> Self {
        Self::new(&BTreeMap::new(), &BrokerConfigs::default())
    }
}

impl ShareSettings {
    /// Resolves the settings. A value of the group is clamped to the broker's bounds, which may have changed since it was set.
    pub fn new(group: &BTreeMap<String, String>, broker: &BrokerConfigs) -> Self {
        let values = Values { group, broker };
        let flag = |name| boolean(values.text(name)) == Some(true);
        let ms = |name| u64::from(values.number(name));
        let topic = values.text(DEAD_LETTER_TOPIC);
        Self {
            offset_reset: OffsetReset::parse(values.text(OFFSET_RESET))
                .unwrap_or(OffsetReset::Latest),
            read_committed: values.text("share.isolation.level") == "read_committed",
            lock_ms: ms("share.record.lock.duration.ms"),
            delivery_limit: u16::try_from(values.number("share.delivery.count.limit"))
                .unwrap_or(u16::MAX),
            locks_max: values.number("share.partition.max.record.locks"),
            renew: flag("share.renew.acknowledge.enable"),
            session_timeout_ms: ms("share.session.timeout.ms"),
            heartbeat_interval_ms: ms("share.heartbeat.interval.ms"),
            assignment_interval_ms: ms("share.assignment.interval.ms"),
            backoff_ms: ms(BACKOFF),
            backoff_max_ms: ms(BACKOFF_MAX),
            dead_letter_topic: (!topic.is_empty()).then(|| topic.to_owned()),
            copy_record: flag("errors.deadletterqueue.copy.record.enable"),
            group_size_max: broker.number("group.share.max.size").unwrap_or_default(),
            sessions_max: broker.number("group.share.max.share.sessions").unwrap_or_default(),
            dead_letter_prefix: broker
                .number("errors.deadletterqueue.topic.name.prefix")
                .unwrap_or_default(),
            dead_letter_auto_create: broker
                .boolean("errors.deadletterqueue.auto.create.topics.enable")
                .unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::kafka::tests::{broker, map};

    #[test]
    fn a_value_comes_from_the_group_within_the_bounds_else_the_broker_else_the_default() {
        let group = map(&[
            ("share.record.lock.duration.ms", "1000"),
            ("share.delivery.count.limit", "3"),
            (DEAD_LETTER_TOPIC, ""),
        ]);
        let broker = broker(&[
            ("group.share.min.record.lock.duration.ms", "2000"),
            ("group.share.delivery.count.limit", "4"),
            ("group.share.partition.max.record.locks", "500"),
        ]);
        let set = ShareSettings::new(&group, &broker);
        assert_eq!((set.lock_ms, set.delivery_limit, set.locks_max), (2_000, 3, 500));
        assert_eq!((set.session_timeout_ms, set.renew), (45_000, true));
        assert_eq!((set.dead_letter_topic, set.dead_letter_prefix.as_str()), (None, "dlq."));
    }

    #[test]
    fn durations_follow_iso_8601() {
        for (text, ms) in [
            ("PT1H", 3_600_000),
            ("p2d", 172_800_000),
            ("P1DT1H1M1.5S", 90_061_500),
            ("PT0,001S", 1),
            ("PT0S", 0),
        ] {
            assert_eq!(iso_duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        let malformed = ["", "P", "PT", "P1DT", "1H", "P1H", "P1M", "PT1", "PT1M1H", "PT1.5H"];
        let out_of_range = ["PT-1S", "-PT1S", "PT0.1234567890S", "P999999999999D", "PT1.+5S"];
        for text in malformed.into_iter().chain(out_of_range) {
            assert_eq!(iso_duration(text), None, "{text}");
        }
    }
}

//! The effective configs of one streams group (KIP-1071).

use std::collections::BTreeMap;

use super::broker::BrokerConfigs;
use super::group::Values;

const TAGS: &str = "streams.rack.aware.assignment.tags";

/// A group's own values, and otherwise the broker's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsSettings {
    /// How long a member may go without a heartbeat.
    pub session_timeout_ms: i32,
    /// How often members are told to send one.
    pub heartbeat_interval_ms: i32,
    /// How long an empty group waits for further members.
    pub initial_delay_ms: u32,
    /// The shortest time between two assignments.
    pub assignment_interval_ms: i32,
    /// The standby tasks of each stateful task.
    pub standby_replicas: u32,
    /// The client tags in which the copies of a task should differ.
    pub rack_tags: Vec<String>,
    /// How often members are told to report their task offsets.
    pub task_offset_interval_ms: i32,
    /// Passed on to members.
    pub acceptable_recovery_lag: i64,
    /// The most members.
    pub members_max: usize,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self::new(&BTreeMap::new(), &BrokerConfigs::default())
    }
}

impl StreamsSettings {
    /// Resolves the settings. A value of the group is clamped to the broker's bounds.
    pub fn new(group: &BTreeMap<String, String>, broker: &BrokerConfigs) -> Self {
        let values = Values { group, broker };
        let int = |name| i32::try_from(values.number(name)).unwrap_or(i32::MAX);
        let tags = group.get(TAGS).cloned().or_else(|| broker.number(&format!("group.{TAGS}")));
        let tags = tags.iter().flat_map(|tags| tags.split(',')).map(str::trim);
        Self {
            session_timeout_ms: int("streams.session.timeout.ms"),
            heartbeat_interval_ms: int("streams.heartbeat.interval.ms"),
            initial_delay_ms: values.number("streams.initial.rebalance.delay.ms"),
            assignment_interval_ms: int("streams.assignment.interval.ms"),
            standby_replicas: values.number("streams.num.standby.replicas"),
            rack_tags: tags.filter(|tag| !tag.is_empty()).map(str::to_owned).collect(),
            task_offset_interval_ms: int("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: values
                .text("streams.acceptable.recovery.lag")
                .parse()
                .unwrap_or_default(),
            members_max: broker.number("group.streams.max.size").unwrap_or_default(),
        }
    }
}

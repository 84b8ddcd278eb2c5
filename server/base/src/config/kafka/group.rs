//! Group configs: what is set for a single consumer group (KIP-848), share group (KIP-932) or streams group (KIP-1071).
//!
//! Names and kinds are those of Apache Kafka 4.4.0, and defaults those of the broker.
//!
//! Not here: the bounds that brokers set for them (`group/bounds.rs`).

mod bounds;

use std::collections::BTreeMap;

use super::broker::{BrokerConfigs, broker_config};
use super::describe::{Ask, Row, Source, named_places, row};
use super::share::OffsetReset;
use super::table::rows;
use super::value::{ConfigDef, Invalid, Kind, Valid};
pub(super) use bounds::Values;
pub use bounds::{check_group, group_contradictions};

/// The shortest time between two assignments.
pub const ASSIGNMENT_INTERVAL: &str = "consumer.assignment.interval.ms";
/// How often a member is heard.
pub const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
/// After which silence a member is out.
pub const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
pub(super) const OFFSET_RESET: &str = "share.auto.offset.reset";
pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(super) const BACKOFF: &str = "jangbu.share.redelivery.backoff.ms";
pub(super) const BACKOFF_MAX: &str = "jangbu.share.redelivery.backoff.max.ms";

static ROWS: &[ConfigDef] = rows! {
    "consumer.assignment.interval.ms" Int "0" (min 0) rw "Minimum interval between partition assignments, in ms." => "group.consumer.assignment.interval.ms";
    "consumer.heartbeat.interval.ms" Int "5000" (min 1) rw "Interval between heartbeats of a member, in ms." => "group.consumer.heartbeat.interval.ms";
    "consumer.session.timeout.ms" Int "45000" (min 1) rw "Session timeout of group members, in ms." => "group.consumer.session.timeout.ms";
    "errors.deadletterqueue.copy.record.enable" Boolean "false" () rw "Whether a dead letter has the key and value of the original record.";
    "errors.deadletterqueue.topic.name" String "" () rw "Topic for the records that a share group rejects or that reach the delivery count limit; if empty, they are parked.";
    "jangbu.share.redelivery.backoff.max.ms" Int "300000" (min 0) rw "Maximum delay before a record is delivered again, in ms.";
    "jangbu.share.redelivery.backoff.ms" Int "0" (min 0) rw "Delay before the first redelivery of a record, in ms; it doubles with each delivery. 0 disables the delay.";
    "share.assignment.interval.ms" Int "0" (min 0) rw "Minimum interval between assignments of a share group, in ms." => "group.share.assignment.interval.ms";
    "share.auto.offset.reset" String "latest" () rw "Where a share group starts in a partition: latest, earliest, or by_duration: followed by an ISO 8601 duration such as PT1H.";
    "share.delivery.count.limit" Int "5" (min 2) rw "Maximum number of delivery attempts for a record." => "group.share.delivery.count.limit";
    "share.heartbeat.interval.ms" Int "5000" (min 1) rw "Interval between heartbeats of a share group member, in ms." => "group.share.heartbeat.interval.ms";
    "share.isolation.level" String "read_uncommitted" (one "read_committed" "read_uncommitted") rw "Whether a share group receives the records of open and aborted transactions (read_uncommitted) or not (read_committed).";
    "share.partition.max.record.locks" Int "2000" (min 100) rw "Maximum number of records per partition that were delivered and are not finished yet." => "group.share.partition.max.record.locks";
    "share.record.lock.duration.ms" Int "30000" (min 1000) rw "Time a member has to acknowledge a record before it is released, in ms." => "group.share.record.lock.duration.ms";
    "share.renew.acknowledge.enable" Boolean "true" () rw "Whether members may renew their record locks.";
    "share.session.timeout.ms" Int "45000" (min 1) rw "Session timeout of share group members, in ms." => "group.share.session.timeout.ms";
    "streams.acceptable.recovery.lag" Long "10000" (min 0) rw "Changelog lag up to which a task counts as caught up; passed on to members.";
    "streams.assignment.interval.ms" Int "1000" (min 0) rw "Minimum interval between assignments of a streams group, in ms." => "group.streams.assignment.interval.ms";
    "streams.assignor.name" String "sticky" (one "sticky") rw "Task assignor of a streams group.";
    "streams.assignor.offload.enable" Boolean "true" () rw "Whether assignments are computed on a background thread.";
    "streams.heartbeat.interval.ms" Int "5000" (min 1) rw "Interval between heartbeats of a streams group member, in ms." => "group.streams.heartbeat.interval.ms";
    "streams.initial.rebalance.delay.ms" Int "3000" (min 0) rw "Time an empty streams group waits for more members before its first assignment, in ms." => "group.streams.initial.rebalance.delay.ms";
    "streams.num.standby.replicas" Int "0" (min 0) rw "Number of standby replicas per stateful task." => "group.streams.num.standby.replicas";
    "streams.num.warmup.replicas" Int "2" (0, 20) rw "Maximum number of warm-up tasks in a streams group.";
    "streams.rack.aware.assignment.tags" List "" () rw "Client tags over which the copies of a task are spread." => "group.streams.rack.aware.assignment.tags";
    "streams.session.timeout.ms" Int "45000" (min 1) rw "Session timeout of streams group members, in ms." => "group.streams.session.timeout.ms";
    "streams.task.offset.interval.ms" Int "60000" (min 15000) rw "Interval at which members report their task offsets, in ms.";
};

/// Kafka describes these only where they are set.
const INTERNAL: [&str; 4] = [
    "streams.acceptable.recovery.lag",
    "streams.assignor.offload.enable",
    "streams.num.warmup.replicas",
    "streams.task.offset.interval.ms",
];

/// The group config of that name.
pub(super) fn group_config(name: &str) -> Option<&'static ConfigDef> {
    ROWS.iter().find(|def| def.name == name)
}

/// Checks one group config by itself.
///
/// # Errors
/// [`Invalid::UnknownGroupConfig`], [`Invalid::Value`].
pub(super) fn validate_group_config(name: &str, value: &str) -> Result<(), Invalid> {
    let Some(def) = group_config(name) else {
        return Err(Invalid::UnknownGroupConfig { name: name.to_owned() });
    };
    def.check(value)?;
    let rule = match name {
        OFFSET_RESET if OffsetReset::parse(value.trim()).is_none() => {
            "The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
        }
        DEAD_LETTER_TOPIC if value.trim().starts_with("__") => {
            "DLQ topic name must not start with '__'"
        }
        _ => return Ok(()),
    };
    Err(Invalid::Value { name: name.to_owned(), value: value.to_owned(), rule: rule.to_owned() })
}

/// The configs of a group with these values on a broker with those.
pub fn describe_group(
    group: &BTreeMap<String, String>,
    broker: &BrokerConfigs,
    ask: &Ask<'_>,
) -> Vec<Row> {
    let wanted = ROWS.iter().filter(|def| ask.wants(def.name));
    wanted
        .filter(|def| !INTERNAL.contains(&def.name) || group.contains_key(def.name))
        .map(|def| {
            let own = group.get(def.name).map(|value| (def.name, value.as_str(), Source::Group));
            let inherited = def.broker_synonym.and_then(broker_config);
            let inherited = inherited.into_iter().flat_map(|def| named_places(def, broker));
            let mut places = own.into_iter().chain(inherited);
            let first = places.next();
            let value =
                first.map_or((def.default, Source::Default), |(_, value, at)| (Some(value), at));
            row(def, value, def.read_only, first.into_iter().chain(places), ask)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_has_its_own_values_and_else_those_of_the_broker() {
        let own = BTreeMap::from([(SESSION_TIMEOUT.to_owned(), "50000".to_owned())]);
        let rows = describe_group(&own, &BrokerConfigs::default(), &Ask::default());
        let told: Vec<_> =
            rows.iter().map(|row| (row.name, row.value.as_deref(), row.source)).collect();
        assert_eq!(
            told[..3],
            [
                (ASSIGNMENT_INTERVAL, Some("0"), Source::Default),
                (HEARTBEAT_INTERVAL, Some("5000"), Source::Default),
                (SESSION_TIMEOUT, Some("50000"), Source::Group)
            ]
        );
        assert!(validate_group_config("retention.ms", "5").is_err());
        assert!(validate_group_config(SESSION_TIMEOUT, "0").is_err());
        assert!(validate_group_config(OFFSET_RESET, "none").is_err());
        assert!(validate_group_config(DEAD_LETTER_TOPIC, " __consumer_offsets").is_err());
    }
}

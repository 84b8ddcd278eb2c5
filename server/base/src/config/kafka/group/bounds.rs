//! The bounds that brokers set for group configs, and the checks between configs. The messages are Kafka's.
//!
//! The group config `KIND.NAME` defaults to the broker's `group.KIND.NAME`, and lies between `group.KIND.min.NAME` and
//! `group.KIND.max.NAME`.

use std::collections::BTreeMap;

use super::{BACKOFF, BACKOFF_MAX, ROWS, group_config};
use crate::config::kafka::broker::BrokerConfigs;

/// Each session timeout, with the heartbeat interval that it must exceed.
const TIMERS: [(&str, &str); 3] = [
    (super::SESSION_TIMEOUT, super::HEARTBEAT_INTERVAL),
    ("share.session.timeout.ms", "share.heartbeat.interval.ms"),
    ("streams.session.timeout.ms", "streams.heartbeat.interval.ms"),
];

/// The names of the broker configs that would bound the group config `name`.
fn bound_names(name: &str) -> [String; 2] {
    let (kind, rest) = name.split_once('.').unwrap_or_default();
    let rest = rest.trim_start_matches("num.");
    ["min", "max"].map(|side| format!("group.{kind}.{side}.{rest}"))
}

fn bounds(name: &str, broker: &BrokerConfigs) -> Option<(u32, u32)> {
    let [min, max] = bound_names(name);
    Some((broker.number(&min).unwrap_or(0), broker.number(&max)?))
}

/// The effective configs of a group.
#[derive(Debug, Clone, Copy)]
pub(in crate::config::kafka) struct Values<'a> {
    pub(in crate::config::kafka) group: &'a BTreeMap<String, String>,
    pub(in crate::config::kafka) broker: &'a BrokerConfigs,
}

impl<'a> Values<'a> {
    /// The value of a config that has no broker default.
    pub(in crate::config::kafka) fn text(self, name: &str) -> &'a str {
        let own = self.group.get(name).map(String::as_str);
        own.or_else(|| group_config(name)?.default).unwrap_or_default()
    }

    /// The group's value, clamped to the bounds; else the broker's; else the default.
    pub(in crate::config::kafka) fn number(self, name: &str) -> u32 {
        let (min, max) = bounds(name, self.broker).unwrap_or((0, u32::MAX));
        // Not `clamp`, which panics: cluster-wide and per-broker bounds can cross.
        let own = self.own(name).map(|value| value.max(min).min(max));
        own.or_else(|| self.broker.number(group_config(name)?.broker_synonym?))
            .unwrap_or_else(|| self.text(name).parse().unwrap_or_default())
    }

    fn own(self, name: &str) -> Option<u32> {
        self.group.get(name)?.parse().ok()
    }
}

/// Checks a group's configs against the broker's bounds and each other.
///
/// # Errors
/// The message for INVALID_CONFIG.
pub fn check_group(group: &BTreeMap<String, String>, broker: &BrokerConfigs) -> Result<(), String> {
    let values = Values { group, broker };
    for name in group.keys() {
        if let Some((value, (min, max))) = values.own(name).zip(bounds(name, broker))
            && !(min..=max).contains(&value)
        {
            return Err(format!("{name} must be in the range {min} to {max} inclusive."));
        }
    }
    for (session, heartbeat) in TIMERS {
        if values.number(session) <= values.number(heartbeat) {
            return Err(format!("{session} must be greater than {heartbeat}"));
        }
    }
    match values.number(BACKOFF_MAX) {
        max if max < values.number(BACKOFF) => {
            Err(format!("{BACKOFF} must be less than or equal to {BACKOFF_MAX}, which is {max}"))
        }
        _ => Ok(()),
    }
}

/// Every contradiction between a broker's defaults and bounds for groups.
pub fn group_contradictions(broker: &BrokerConfigs) -> Vec<String> {
    let number = |name: &str| broker.number::<i64>(name);
    let at_least = |name: &str, min: &str| {
        (number(name) < number(min))
            .then(|| format!("{name} must be greater than or equal to {min}"))
    };
    let mut found = Vec::new();
    found.extend(at_least("group.max.session.timeout.ms", "group.min.session.timeout.ms"));
    for def in ROWS {
        let Some(default) = def.broker_synonym else { continue };
        let [min, max] = bound_names(def.name);
        found.extend(at_least(&max, &min));
        found.extend(at_least(default, &min));
        if number(&max).is_some_and(|max| number(default) > Some(max)) {
            found.push(format!("{default} must be less than or equal to {max}"));
        }
    }
    for (session, heartbeat) in TIMERS {
        let (session, heartbeat) = (format!("group.{session}"), format!("group.{heartbeat}"));
        if number(&heartbeat) >= number(&session) {
            found.push(format!("{heartbeat} must be less than {session}"));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::kafka::tests::{broker, map};

    #[test]
    fn a_groups_values_must_fit_the_brokers_bounds_and_each_other() {
        let lenient = broker(&[("group.share.min.session.timeout.ms", "1")]);
        for (name, accepted, refused, message) in [
            ("consumer.session.timeout.ms", "60000", "60001", "range 45000 to 60000"),
            ("share.record.lock.duration.ms", "15000", "14999", "range 15000 to 60000"),
            ("share.partition.max.record.locks", "4000", "4001", "range 100 to 4000"),
            ("share.session.timeout.ms", "5001", "5000", "than share.heartbeat.interval.ms"),
            ("streams.num.standby.replicas", "2", "3", "range 0 to 2"),
            (BACKOFF, "300000", "300001", BACKOFF_MAX),
        ] {
            assert_eq!(check_group(&map(&[(name, accepted)]), &lenient), Ok(()));
            let text = check_group(&map(&[(name, refused)]), &lenient).unwrap_err();
            assert!(text.contains(name) && text.contains(message), "{text}");
        }
    }

    #[test]
    fn broker_configs_that_contradict_each_other_are_named() {
        assert_eq!(group_contradictions(&broker(&[])), [""; 0]);
        for (name, value, other) in [
            ("group.min.session.timeout.ms", "1800001", "group.max.session"),
            ("group.consumer.session.timeout.ms", "44999", "group.consumer.min.session"),
            ("group.consumer.session.timeout.ms", "60001", "group.consumer.max.session"),
            ("group.consumer.min.session.timeout.ms", "90000", "group.consumer.max.session"),
            ("group.consumer.heartbeat.interval.ms", "45000", "group.consumer.session"),
            ("group.share.record.lock.duration.ms", "1000", "group.share.min.record"),
            ("group.share.heartbeat.interval.ms", "45000", "group.share.session"),
        ] {
            let found = group_contradictions(&broker(&[(name, value)]));
            assert!(found.iter().any(|it| it.contains(name) && it.contains(other)), "{found:?}");
        }
    }
}

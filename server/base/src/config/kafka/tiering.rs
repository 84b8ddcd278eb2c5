//! The topic configs of tiered storage (KIP-405, KIP-950, KIP-1241), and the rules between them.
//!
//! Invariant: a topic that is not tiered, and was not before the change, takes any combination.

use std::collections::BTreeMap;

use super::broker::BrokerConfigs;
use super::settings::{number, text};
use super::value::{Invalid, boolean, elements};

const ENABLE: &str = "remote.storage.enable";
/// As a local retention: the same as the total.
const INHERITED: i64 = -2;
/// By time and by size: the total retention, the local retention and the copy lag.
const LIMITS: [[&str; 3]; 2] = [
    ["retention.ms", "local.retention.ms", "remote.copy.lag.ms"],
    ["retention.bytes", "local.retention.bytes", "remote.copy.lag.bytes"],
];

/// The typed settings. Values that stand for another config are resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tiering {
    /// `remote.storage.enable`.
    pub enabled: bool,
    /// `remote.log.copy.disable`.
    pub copy_disabled: bool,
    /// `remote.log.delete.on.disable`.
    pub delete_on_disable: bool,
    /// Negative is no limit, here and below.
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
    /// A segment joins the remote tier once its newest record is this old, ...
    pub copy_lag_ms: i64,
    /// ... or this many bytes follow it.
    pub copy_lag_bytes: i64,
}

impl Tiering {
    pub(super) fn new(
        topic: &BTreeMap<String, String>,
        broker: &BrokerConfigs,
    ) -> Result<Self, Invalid> {
        let flag = |name| text(name, topic, broker).map(|text| boolean(text).unwrap_or(false));
        let [by_time, by_size] = LIMITS.map(|names| limits(names, topic, broker));
        let [_, local_retention_ms, copy_lag_ms] = by_time?;
        let [_, local_retention_bytes, copy_lag_bytes] = by_size?;
        Ok(Self {
            enabled: flag(ENABLE)?,
            copy_disabled: flag("remote.log.copy.disable")?,
            delete_on_disable: flag("remote.log.delete.on.disable")?,
            local_retention_ms,
            local_retention_bytes,
            copy_lag_ms,
            copy_lag_bytes,
        })
    }

    /// Whether records move to the remote tier.
    pub fn copies(&self) -> bool {
        self.enabled && !self.copy_disabled
    }

    /// Whether the copy lag lets a segment of this age join the remote tier, with `newer_bytes` after it.
    pub fn is_lag_over(&self, age_ms: i64, newer_bytes: u64) -> bool {
        let by_time = (self.copy_lag_ms >= 0).then_some(age_ms.max(0) >= self.copy_lag_ms);
        let by_size = u64::try_from(self.copy_lag_bytes).ok().map(|lag| newer_bytes >= lag);
        by_time.max(by_size).unwrap_or(true)
    }
}

/// The resolved values of one line of [`LIMITS`].
fn limits(
    names: [&str; 3],
    topic: &BTreeMap<String, String>,
    broker: &BrokerConfigs,
) -> Result<[i64; 3], Invalid> {
    let [total, local, lag] = names.map(|name| number::<i64>(name, text(name, topic, broker)?));
    let (total, local, lag) = (total?, local?, lag?);
    let local = if local == INHERITED { total } else { local };
    Ok([total, local, if lag < 0 { local } else { lag }])
}

/// Checks a change of a topic's configs, whose single values are valid. Returns whether it turns tiering on.
///
/// # Errors
/// [`Invalid::Value`] for the first rule that is violated.
pub fn check_tiering(
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
    broker: &BrokerConfigs,
) -> Result<bool, Invalid> {
    let was_enabled = before.get(ENABLE).and_then(|value| boolean(value.trim())) == Some(true);
    let tiering = Tiering::new(after, broker)?;
    let refuse = |name: &str, rule: &str| -> Result<bool, Invalid> {
        let value = text(name, after, broker)?.to_owned();
        Err(Invalid::Value { name: name.to_owned(), value, rule: rule.to_owned() })
    };
    if was_enabled && !tiering.enabled && !tiering.delete_on_disable {
        let rule = "It is invalid to disable remote storage without deleting remote data. Set \
                    remote.log.delete.on.disable=true to delete it, or keep it readable with \
                    remote.storage.enable=true,remote.log.copy.disable=true";
        return refuse(ENABLE, rule);
    }
    if !tiering.enabled {
        return Ok(false);
    }
    if elements(text("cleanup.policy", after, broker)?).any(|word| word == "compact") {
        return refuse(
            "cleanup.policy",
            "A topic with remote.storage.enable=true cannot be compacted",
        );
    }
    if boolean(text("jangbu.key.index", after, broker)?) == Some(true) {
        return refuse(
            "jangbu.key.index",
            "A topic with remote.storage.enable=true cannot have a key index",
        );
    }
    for names @ [total_name, local_name, lag_name] in LIMITS {
        let [total, local, lag] = limits(names, after, broker)?;
        if total >= 0 && !(0..=total).contains(&local) {
            let rule = format!("Value must not be more than {total_name}, which is {total}");
            return refuse(local_name, &rule);
        }
        if tiering.copy_disabled && local != total {
            let rule = format!(
                "With remote.log.copy.disable=true, the value must be -2 or equal to {total_name}"
            );
            return refuse(local_name, &rule);
        }
        if local >= 0 && lag > local {
            let rule = format!("Value must not be more than {local_name}, which is {local}");
            return refuse(lag_name, &rule);
        }
    }
    Ok(!was_enabled)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ON: &str = "remote.storage.enable=true";

    fn map(text: &str) -> BTreeMap<String, String> {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The error is the name of the refused config.
    fn change(before: &str, after: &str) -> Result<bool, String> {
        match check_tiering(&map(before), &map(after), &BrokerConfigs::default()) {
            Err(Invalid::Value { name, .. }) => Err(name),
            result => Ok(result.unwrap()),
        }
    }

    #[test]
    fn contradictions_are_refused_only_on_tiered_topics() {
        for configs in [
            "cleanup.policy=compact,delete",
            "jangbu.key.index=true",
            "local.retention.ms=-1",
            "local.retention.ms=6 retention.ms=5",
            "local.retention.bytes=6 retention.bytes=5",
            "local.retention.bytes=6 remote.log.copy.disable=true",
            "remote.copy.lag.ms=6 local.retention.ms=5",
            "remote.copy.lag.bytes=6 retention.bytes=5",
        ] {
            let name = configs.split_once('=').unwrap().0;
            assert_eq!(change("", &format!("{ON} {configs}")), Err(name.to_owned()));
            assert_eq!(change("", configs), Ok(false));
        }
    }

    #[test]
    fn tiering_is_turned_off_only_together_with_its_data() {
        assert_eq!(change("", ON), Ok(true));
        assert_eq!(change(ON, &format!("{ON} remote.log.copy.disable=true")), Ok(false));
        assert_eq!(change(ON, ""), Err(ENABLE.to_owned()));
        assert_eq!(change(ON, "remote.log.delete.on.disable=true"), Ok(false));
    }

    #[test]
    fn either_copy_lag_releases_a_segment() {
        let is_over = |configs, age_ms, bytes| {
            let tiering = Tiering::new(&map(configs), &BrokerConfigs::default()).unwrap();
            tiering.is_lag_over(age_ms, bytes)
        };
        assert!(is_over("", -5, 0));
        assert!(is_over("remote.copy.lag.ms=-1 retention.ms=-1", 0, 0));
        let both = "remote.copy.lag.ms=10 local.retention.bytes=20";
        assert!(!is_over(both, 9, 19) && is_over(both, 10, 0) && is_over(both, 0, 20));
    }
}

//! The topic configs that decide which records remain, as values that can be compared.

/// The topic configs whose change can delete records.
pub const CONFIGS: [&str; 6] = [
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "remote.storage.enable",
];

/// A change of a topic's own value of one of these ends the pause of retention and compaction after a restore.
pub const RESUMING: [&str; 3] = ["retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms"];

/// The broker config that decides how long committed offsets remain. A group that has lost them can skip records.
pub const OFFSETS_RETENTION: &str = "offsets.retention.minutes";

/// What a user confirms before [`OFFSETS_RETENTION`] is lowered.
pub const OFFSETS_RISK: &str = "a lower offsets.retention.minutes can expire the offsets of idle groups, which then skip records";

/// Which records a topic keeps. The default keeps all of them.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// The age at which records are deleted, if they are.
    pub retention_ms: Option<u64>,
    /// The size of a partition beyond which records are deleted, if they are.
    pub retention_bytes: Option<u64>,
    /// Whether only the latest record of each key remains.
    pub compacts: bool,
    /// How long a compacted topic keeps a tombstone.
    pub tombstone_ms: u64,
    /// How long a record is exempt from compaction.
    pub compaction_lag_ms: u64,
    /// Whether keys are looked up without compaction.
    pub is_indexed: bool,
    /// Whether old records are only in the object store.
    pub is_tiered: bool,
    /// Whether the broker replaces the producer's timestamps.
    pub uses_append_time: bool,
}

impl Policy {
    /// From a topic's effective configs. A missing or invalid limit is none; the broker refuses the latter.
    pub fn from_configs<'a>(config: impl Fn(&str) -> Option<&'a str>) -> Self {
        let is = |name: &str, word: &str| {
            config(name).is_some_and(|it| it.trim().eq_ignore_ascii_case(word))
        };
        let number = |name: &str| config(name).and_then(limit);
        let policies = config("cleanup.policy").unwrap_or("delete");
        let deletes = has(policies, "delete");
        Self {
            retention_ms: number("retention.ms").filter(|_| deletes),
            retention_bytes: number("retention.bytes").filter(|_| deletes),
            compacts: has(policies, "compact"),
            tombstone_ms: number("delete.retention.ms").unwrap_or(u64::MAX),
            compaction_lag_ms: number("min.compaction.lag.ms").unwrap_or(u64::MAX),
            is_indexed: is("jangbu.key.index", "true"),
            is_tiered: is("remote.storage.enable", "true"),
            uses_append_time: is("message.timestamp.type", "LogAppendTime"),
        }
    }
}

/// Whether a limit or `cleanup.policy` that goes from one value to another can delete data sooner, whatever the topic
/// holds and whatever its other configs are. An unknown value can.
pub fn shortens(name: &str, from: Option<&str>, to: Option<&str>) -> bool {
    let (Some(from), Some(to)) = (from, to) else { return true };
    if name == "cleanup.policy" {
        return ["compact", "delete"].into_iter().any(|it| has(to, it) && !has(from, it));
    }
    limit(to).unwrap_or(u64::MAX) < limit(from).unwrap_or(u64::MAX)
}

fn has(list: &str, element: &str) -> bool {
    list.split(',').any(|it| it.trim() == element)
}

/// A negative number is no limit.
fn limit(value: &str) -> Option<u64> {
    u64::try_from(value.trim().parse::<i64>().ok()?).ok()
}

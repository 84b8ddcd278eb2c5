//! By when the values of a deleted key are gone, and what has copies: one pure function of [`Facts`].
//!
//! ```text
//! tombstone ──compaction or retention──> log ──erase deadline──> disks ──backup window──> backups and the tier
//! ```
//!
//! Invariant: a time is an upper bound while the brokers run and keep their configs. Without one, the reason is given instead.
//! The rules are those of the server's `tasks/compaction.rs` and `tasks/housekeeping.rs`, and of its backup's `plan.rs` and `expiry.rs`.

mod text;

use jangbu_base::config::format_duration_ms;
use jangbu_terminal::timestamp::Timestamp;
use serde::Serialize;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// Expired batches stay for a 64th of the retention time, but at most this long.
const SLACK_MAX_MS: i64 = 600_000;
/// A later time means that a config is unlimited.
const FOREVER_MS: i64 = 1000 * 365 * DAY_MS;
const ALWAYS_UNCHECKED: [&str; 3] = [
    "other encodings of the key, such as another spacing of JSON or another schema version",
    "mirrors whose link has not read the topic since the brokers started, and other replicators",
    "topics that were restored, derived or set aside from this one, exports, tables that the brokers do not keep now, disk snapshots, store/lost and former backup stores",
];

/// What is known about a cluster. An error says why something is not.
#[derive(Debug, Clone)]
pub(super) struct Facts {
    pub(super) now_ms: i64,
    pub(super) topic: String,
    pub(super) log: Result<Log, String>,
    pub(super) disks: Result<Disks, String>,
    pub(super) backup: Result<Option<Backup>, String>,
    pub(super) letters: Vec<Letters>,
    /// The hosts of links that have read the topic, and when they last did.
    pub(super) mirrors: Vec<(String, i64)>,
    /// The links that have copied it into this cluster, and their source's brokers.
    pub(super) sources: Vec<(String, String)>,
    /// The ids of its conflicts.
    pub(super) conflicts: Vec<String>,
    /// What this run has failed to check.
    pub(super) unchecked: Vec<String>,
    /// What no run can check, because the brokers are Kafka or an older jangbu.
    pub(super) unsupported: Vec<String>,
}

/// What removes records from a topic.
#[derive(Debug, Clone, Default)]
pub(super) struct Log {
    pub(super) compaction: Option<Compaction>,
    /// `None` if records do not expire by time.
    pub(super) retention_ms: Option<i64>,
    pub(super) has_size_limit: bool,
    /// How far timestamps may be ahead of the clock; 0 if none is.
    pub(super) ahead_ms: i64,
    /// Neither compaction nor retention runs before this time.
    pub(super) held_until_ms: i64,
    /// The time between two rounds of the cleaner.
    pub(super) backoff_ms: i64,
    /// The time between two passes of retention.
    pub(super) check_ms: i64,
    pub(super) is_tiered: bool,
    /// The mode of the Iceberg table that the brokers keep.
    pub(super) table: Option<String>,
    /// What stops both for an unknown time.
    pub(super) obstacle: Option<String>,
}

/// The topic configs of these names.
#[derive(Debug, Clone, Copy)]
pub(super) struct Compaction {
    pub(super) min_lag_ms: i64,
    pub(super) max_lag_ms: i64,
    pub(super) segment_ms: i64,
    /// Whether `min.cleanable.dirty.ratio` is 0.
    pub(super) is_eager: bool,
    pub(super) delete_retention_ms: i64,
}

#[derive(Debug, Clone)]
pub(super) struct Disks {
    /// The longest of any broker.
    pub(super) erase_deadline_ms: i64,
    /// Why a broker may miss it.
    pub(super) obstacle: Option<String>,
}

#[derive(Debug, Clone)]
pub(super) struct Backup {
    pub(super) interval_ms: i64,
    pub(super) retention_ms: i64,
    pub(super) is_thinned: bool,
    /// Why objects may stay for longer.
    pub(super) obstacle: Option<String>,
}

/// A dead-letter topic with copies of the key's records.
#[derive(Debug, Clone)]
pub(super) struct Letters {
    pub(super) topic: String,
    pub(super) records: u64,
    pub(super) log: Result<Log, String>,
}

/// The fields are documented with the HTTP API's `Erasure`.
#[derive(Debug, Serialize)]
pub(super) struct Verdict {
    log: Deadline,
    disks: Deadline,
    tier: Option<Deadline>,
    backups: Deadline,
    copies: Vec<Copy>,
    notes: Vec<String>,
    unchecked: Vec<String>,
}

#[derive(Debug, Clone, Serialize)]
struct Deadline {
    state: State,
    by_ms: Option<i64>,
    reason: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    By,
    Never,
    Unknown,
    /// There is no such place.
    None,
}

#[derive(Debug, Serialize)]
struct Copy {
    kind: &'static str,
    name: String,
    records: Option<u64>,
    description: String,
    disks: Deadline,
    backups: Deadline,
    remedy: String,
}

impl Deadline {
    fn by(ms: i64, reason: String) -> Self {
        match ms {
            ..FOREVER_MS => Self { state: State::By, by_ms: Some(ms), reason },
            _ => Self::without(State::Never, reason),
        }
    }

    fn without(state: State, reason: impl Into<String>) -> Self {
        Self { state, by_ms: None, reason: reason.into() }
    }

    /// The deadline of a later stage. It has none unless this one has.
    fn then(&self, next: impl FnOnce(i64) -> Self) -> Self {
        self.by_ms.map_or_else(
            || Self::without(self.state, "it follows their removal from the log"),
            next,
        )
    }
}

impl Verdict {
    /// For a key without a value. When its tombstone was written is not known.
    pub(super) fn of_absent_key(mut self) -> Self {
        let note = "the key has no value now; these times count from now, so those of its deletion are earlier and still hold";
        self.notes.insert(0, note.to_owned());
        self
    }
}

pub(super) fn verdict(facts: &Facts) -> Verdict {
    let log = in_log(&facts.log, true, facts);
    let (disks, backups) = (on_disks(&log, facts), in_backups(&log, facts));
    let known = facts.log.as_ref().ok();
    let tier = known.filter(|log| log.is_tiered).map(|_| backups.clone());
    let notes = known.and_then(|log| log.compaction).map(|it| {
        format!(
            "the key itself stays in its tombstone for {} longer (delete.retention.ms), and while that is its partition's last record",
            duration(it.delete_retention_ms)
        )
    });
    let unchecked = facts
        .unchecked
        .iter()
        .chain(&facts.unsupported)
        .cloned()
        .chain(ALWAYS_UNCHECKED.map(str::to_owned));
    Verdict {
        log,
        disks,
        tier,
        backups,
        copies: copies(facts),
        notes: notes.into_iter().collect(),
        unchecked: unchecked.collect(),
    }
}

/// Compaction removes only the values that a tombstone follows.
fn in_log(log: &Result<Log, String>, has_tombstone: bool, facts: &Facts) -> Deadline {
    let now_ms = facts.now_ms;
    let log = match log {
        Err(reason) | Ok(Log { obstacle: Some(reason), .. }) => {
            return Deadline::without(State::Unknown, reason);
        }
        Ok(log) => log,
    };
    let compaction = log.compaction.filter(|_| has_tombstone);
    let interval_ms = facts.backup.iter().flatten().map(|it| it.interval_ms).sum();
    let compacted = compaction.and_then(|it| compacted(log, it, now_ms, interval_ms));
    let expired = log.retention_ms.map(|ms| expired(log, ms, now_ms));
    let Some((ms, mut reason)) = compacted.into_iter().chain(expired).min() else {
        let (state, reason) = match (compaction, log.has_size_limit) {
            (Some(_), _) => (
                State::Unknown,
                "compaction has no deadline, and waits for min.cleanable.dirty.ratio; set max.compaction.lag.ms",
            ),
            (None, true) => {
                (State::Unknown, "only retention.bytes removes records; set retention.ms")
            }
            (None, false) if log.compaction.is_some() => {
                (State::Never, "compaction keeps the latest value of each key")
            }
            (None, false) => (
                State::Never,
                "the topic is not compacted, and its records do not expire; set retention.ms, or trim it",
            ),
        };
        return Deadline::without(state, reason);
    };
    if log.held_until_ms >= FOREVER_MS {
        return Deadline::without(
            State::Never,
            "retention and compaction are paused; change retention.ms to resume them",
        );
    }
    if log.held_until_ms > now_ms {
        reason += &format!(
            "; a restore or a promotion holds that back until {}",
            Timestamp(log.held_until_ms)
        );
    }
    if log.ahead_ms >= FOREVER_MS {
        return Deadline::without(
            State::Unknown,
            "some timestamps are in the future, and message.timestamp.after.max.ms is unlimited",
        );
    }
    if log.ahead_ms > 0 {
        reason += "; some timestamps are in the future";
    }
    Deadline::by(ms.saturating_add(log.ahead_ms), reason)
}

/// The tombstone must leave the active segment, which is sampled eight times per segment time, and then be due.
/// The cleaner also waits until a restore point has it.
fn compacted(log: &Log, it: Compaction, now_ms: i64, interval_ms: i64) -> Option<(i64, String)> {
    let roll_ms = it.segment_ms.min(it.max_lag_ms);
    let (due_ms, name, configured) = match it.is_eager && it.segment_ms < it.max_lag_ms {
        true => (0, "segment.ms", it.segment_ms),
        false => (it.max_lag_ms, "max.compaction.lag.ms", it.max_lag_ms),
    };
    let wait_ms = roll_ms.saturating_add(roll_ms / 8).max(due_ms).max(it.min_lag_ms);
    let (name, configured) = if wait_ms == it.min_lag_ms {
        ("min.compaction.lag.ms", wait_ms)
    } else {
        (name, configured)
    };
    let wait_ms = wait_ms.max(interval_ms.saturating_mul(2));
    // One round samples the tombstone, one finds it due, and the third is left for the pass.
    let by_ms = sum([now_ms.max(log.held_until_ms), wait_ms, log.backoff_ms.saturating_mul(3)]);
    let reason = || format!("compaction removes the values ({name} is {})", duration(configured));
    (wait_ms < FOREVER_MS).then(|| (by_ms, reason()))
}

/// Records expire in the order of their offsets, so a value's own timestamp gives no earlier bound.
fn expired(log: &Log, retention_ms: i64, now_ms: i64) -> (i64, String) {
    let expiry_ms = sum([now_ms, retention_ms, (retention_ms / 64).min(SLACK_MAX_MS)]);
    let cause = if log.compaction.is_some() { "" } else { "the topic is not compacted, so " };
    let reason = format!(
        "{cause}the values stay until they expire (retention.ms is {})",
        duration(retention_ms)
    );
    (expiry_ms.max(log.held_until_ms).saturating_add(log.check_ms), reason)
}

fn on_disks(log: &Deadline, facts: &Facts) -> Deadline {
    log.then(|removed_ms| match &facts.disks {
        Err(reason) | Ok(Disks { obstacle: Some(reason), .. }) => {
            Deadline::without(State::Unknown, reason)
        }
        Ok(Disks { erase_deadline_ms: ms, .. }) => Deadline::by(
            removed_ms.saturating_add(*ms),
            format!("brokers erase removed records within {} (erase_deadline_ms)", duration(*ms)),
        ),
    })
}

/// New restore points lack the values after the erase deadline. The older ones then have to expire.
fn in_backups(log: &Deadline, facts: &Facts) -> Deadline {
    let backup = match &facts.backup {
        Ok(None) => return Deadline::without(State::None, "the cluster has no backup"),
        Err(reason) => return Deadline::without(State::Unknown, reason),
        Ok(Some(backup)) => backup,
    };
    log.then(|removed_ms| match (&facts.disks, &backup.obstacle) {
        (Err(reason), _) | (_, Some(reason)) => Deadline::without(State::Unknown, reason),
        (Ok(disks), None) => {
            // The three newest points never expire, and the point before the window's start may stand for a day.
            let points_ms = backup.interval_ms.saturating_mul(4);
            let thinned_ms = if backup.is_thinned { DAY_MS } else { 0 };
            let collector_ms = 2 * (backup.retention_ms / 8).min(HOUR_MS);
            let window_ms = sum([backup.retention_ms, points_ms, thinned_ms, collector_ms]);
            Deadline::by(
                sum([removed_ms, disks.erase_deadline_ms, window_ms]),
                format!(
                    "restore points that have the values are kept for {}",
                    duration(backup.retention_ms)
                ),
            )
        }
    })
}

fn copies(facts: &Facts) -> Vec<Copy> {
    let topic = &facts.topic;
    let letters = facts.letters.iter().map(|Letters { topic, records, log }| {
        let removed = in_log(log, false, facts);
        let disks = on_disks(&removed, facts);
        let is_compacted = log.as_ref().is_ok_and(|log| log.compaction.is_some());
        let how = match is_compacted {
            true => format!("remove them with `jangbu key delete {topic}`"),
            false => format!("wait for their retention, or run `jangbu topic trim {topic} --all`, which also deletes all other letters"),
        };
        Copy {
            kind: "dead_letters",
            name: topic.clone(),
            records: Some(*records),
            description: format!(
                "dead-letter topic {topic} has {} of the key",
                jangbu_terminal::output::plural(records, "record")
            ),
            backups: in_backups(&removed, facts),
            disks: if removed.by_ms.is_some() { disks } else { removed },
            remedy: format!("{how}; a redrive would write them back"),
        }
    });
    let elsewhere = |kind, name: &String, description, remedy| {
        let unknown = Deadline::without(State::Unknown, "it depends on the other cluster");
        Copy {
            kind,
            name: name.clone(),
            records: None,
            description,
            disks: unknown.clone(),
            backups: unknown,
            remedy,
        }
    };
    let mirrors = facts.mirrors.iter().map(|(host, seen_ms)| {
        let description = format!("a cluster link at {host} mirrors {topic}, last seen {}", Timestamp(*seen_ms));
        let remedy = "a running link copies the tombstone; run `jangbu key delete --dry-run` there for its deadlines, \
            or without --dry-run after a promotion";
        elsewhere("mirror", host, description, remedy.to_owned())
    });
    let sources = facts.sources.iter().map(|(link, brokers)| {
        let description = format!("link {link} has copied {topic} from the cluster at {brokers}");
        elsewhere("link_source", brokers, description, "delete the key there".to_owned())
    });
    let conflicts = facts.conflicts.iter().map(|id| Copy {
        disks: Deadline::without(State::Never, "records that were set aside do not expire"),
        backups: Deadline::without(State::None, "they are not backed up"),
        ..elsewhere(
            "conflict",
            id,
            format!("conflict {id} holds records of {topic}, which may have the key"),
            "inspect and discard it with `jangbu cluster conflicts`".to_owned(),
        )
    });
    letters.chain(mirrors).chain(sources).chain(conflicts).chain(in_table(facts)).collect()
}

fn in_table(facts: &Facts) -> Option<Copy> {
    let (topic, log) = (&facts.topic, facts.log.as_ref().ok()?);
    let mode = log.table.as_ref()?;
    let (disks, remedy) = match log.compaction.filter(|_| mode == "latest") {
        Some(compaction) => (
            Deadline::without(
                State::Unknown,
                format!(
                    "a current table erases the row within {}, but one that is stopped, failing or behind keeps it",
                    duration(compaction.max_lag_ms.min(DAY_MS))
                ),
            ),
            format!("check that `jangbu table status {topic}` stays current"),
        ),
        None => (
            Deadline::without(State::Never, "an append table keeps every record"),
            "set jangbu.table.retention.ms, or delete the table's files".to_owned(),
        ),
    };
    Some(Copy {
        kind: "table",
        name: topic.clone(),
        records: None,
        description: format!("the brokers keep {topic} as an Iceberg table in the mode {mode}"),
        disks,
        backups: Deadline::without(State::None, "tables are not backed up"),
        remedy,
    })
}

fn sum<const N: usize>(terms: [i64; N]) -> i64 {
    terms.into_iter().fold(0, i64::saturating_add)
}

fn duration(ms: i64) -> String {
    format_duration_ms(ms.unsigned_abs())
}

#[cfg(test)]
mod tests;

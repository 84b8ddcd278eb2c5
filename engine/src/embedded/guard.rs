//! Counts the records that other options would delete from a log.
//!
//! Not here: what counts as a loss (`jangbu_wire::loss`).

use std::time::{Duration, SystemTime};

use jangbu_wire::loss::{Budget, Change, Contents, Keys, Loss, Needs, assess};

use super::error::{Error, Result};
use super::gaps;
use super::log::Log;
use super::options::LogOptions;
use crate::clock::now_ms;
use crate::ids::Offset;

impl Log {
    /// About how many of its records [`Store::log_with`](super::Store::log_with) would delete with these options. Changes
    /// nothing, and may read up to 64 MiB. Records that cannot be examined count as deleted.
    #[must_use]
    pub fn would_delete(&self, options: LogOptions) -> u64 {
        total(&self.losses(options))
    }

    /// Fails if `options` would delete records.
    pub(super) fn check_keeps(&self, options: LogOptions) -> Result<()> {
        let losses = self.losses(options);
        if losses.is_empty() {
            return Ok(());
        }
        let each: Vec<_> = losses.iter().map(ToString::to_string).collect();
        let reason = format!("the new options of the log {:?} {}", self.name(), each.join(" and "));
        Err(Error::WouldDelete { records: total(&losses), reason })
    }

    fn losses(&self, options: LogOptions) -> Vec<Loss> {
        let (before, after) = (self.options().kept(), options.kept());
        let causes = Change { before, after, grows: false, resumes: false }.causes(now_ms());
        if causes.is_empty() {
            return Vec::new();
        }
        let (needs, start, end) = (Needs::of(&causes), self.start(), self.end());
        let offsets = Offset(start.cast_signed())..Offset(end.cast_signed());
        let gaps = gaps::find(&self.open.partition, offsets).unwrap_or_default();
        let below = |end: u64| gaps.records(start.cast_signed()..end.cast_signed());
        let records = below(end);
        let expired = needs.before_ms.and_then(|ms| {
            let since = Duration::from_millis(ms.max(0).unsigned_abs());
            self.offset_at(SystemTime::UNIX_EPOCH + since).ok().map(below)
        });
        let size = if needs.bytes { self.open.partition.size().ok() } else { None };
        let keys = if needs.keys { self.read_keys(start, end, records) } else { None };
        let bytes = size.map(|it| it.live_bytes);
        let contents = Contents { records: Some(records), expired, bytes, ..Contents::default() };
        assess(&causes, &[contents.with_keys(keys.as_ref())])
    }

    fn read_keys(&self, start: u64, end: u64, records: u64) -> Option<Keys> {
        let (mut keys, mut budget) = (Keys::default(), Budget::default());
        if !budget.admit(records) {
            return None;
        }
        for record in self.read(start) {
            let record = record.ok()?;
            if record.offset() >= end {
                break;
            }
            if !keys.read(record.key(), record.value.as_deref(), &mut budget) {
                return None;
            }
        }
        Some(keys)
    }
}

/// One record can go for several causes.
fn total(losses: &[Loss]) -> u64 {
    losses.iter().fold(0, |sum: u64, loss| sum.saturating_add(loss.records).min(loss.total))
}

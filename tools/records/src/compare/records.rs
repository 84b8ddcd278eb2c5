//! Compares two copies of a partition record by record, in constant memory.
//!
//! Copies that differ get a second look: by key if the topic is compacted (`keys.rs`), and otherwise aligned at their ends,
//! in case one has deleted more of its oldest records.

use jangbu_client::Record;
use jangbu_terminal::output::counted;

use super::keys::{self, Table};
use super::log::Log;
use super::positions::Translation;
use super::{SIDES, SOURCE, TARGET};

/// What a topic's configs mean for its comparison.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Rules {
    pub is_compacted: bool,
    pub has_timestamps: bool,
    pub expired_before_ms: i64,
    pub has_size_limit: bool,
}

#[derive(Debug)]
pub(super) enum Verdict {
    /// The copies agree, except for the surplus.
    Same(Translation, [Surplus; 2]),
    Different(String),
}

/// The oldest records of one copy, which the other has deleted.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Surplus {
    pub count: usize,
    pub last_offset: Option<i64>,
    pub newest_ms: Option<i64>,
}

impl Surplus {
    pub(super) fn add(&mut self, offset: i64, timestamp_ms: Option<i64>) {
        self.count += 1;
        self.last_offset = self.last_offset.max(Some(offset));
        self.newest_ms = self.newest_ms.max(timestamp_ms);
    }
}

/// Returns the verdict and the number of records on the source. `positions` are in ascending order.
pub(super) async fn compare(
    logs: &mut [impl Log; 2],
    rules: Rules,
    positions: &[i64],
    table: &Table,
) -> anyhow::Result<(Verdict, usize)> {
    let offsets = logs.each_ref().map(Log::offsets);
    let translation = || Translation::new(positions, offsets.clone());
    let (verdict, mut counts) = in_order(logs, rules, [0, 0], translation()).await?;
    let Verdict::Different(first) = verdict else { return Ok((verdict, counts[SOURCE])) };
    if rules.is_compacted {
        return keys::compare(logs, rules, translation(), table).await;
    }
    for (log, count) in logs.iter_mut().zip(&mut counts) {
        while log.next().await?.is_some() {
            *count += 1;
        }
    }
    let [source, target] = counts;
    let shorter = if source < target { SOURCE } else { TARGET };
    if source != target && offsets[shorter].start > 0 {
        let skip = counts.map(|count| count - counts[shorter]);
        if let (same @ Verdict::Same(..), _) = in_order(logs, rules, skip, translation()).await? {
            return Ok((same, source));
        }
    }
    let [a, b] = counts.map(|count| counted(count, "record"));
    Ok((Verdict::Different(format!("{first} (the source has {a}, the target {b})")), source))
}

/// Stops at the first difference. Also returns how many records it has read after the skipped ones.
async fn in_order(
    logs: &mut [impl Log; 2],
    rules: Rules,
    skip: [usize; 2],
    mut translation: Translation,
) -> anyhow::Result<(Verdict, [usize; 2])> {
    let (mut surplus, mut counts) = ([Surplus::default(); 2], [0, 0]);
    for ((log, surplus), skip) in logs.iter_mut().zip(&mut surplus).zip(skip) {
        log.rewind();
        while surplus.count < skip
            && let Some(old) = log.next().await?
        {
            surplus.add(old.offset, old.record.timestamp_ms);
        }
    }
    let only = |side: usize, offset| {
        format!("only the {} has the records from its offset {offset}", SIDES[side])
    };
    loop {
        let next = [logs[SOURCE].next().await?, logs[TARGET].next().await?];
        counts = [SOURCE, TARGET].map(|side| counts[side] + usize::from(next[side].is_some()));
        let message = match next {
            [None, None] => return Ok((Verdict::Same(translation, surplus), counts)),
            [Some(source), None] => only(SOURCE, source.offset),
            [None, Some(target)] => only(TARGET, target.offset),
            [Some(source), Some(target)] => {
                let Some(part) = differing_part(&source.record, &target.record, rules) else {
                    translation.pair(source.offset, target.offset);
                    continue;
                };
                format!(
                    "the {part} differ at source offset {} and target offset {}",
                    source.offset, target.offset
                )
            }
        };
        return Ok((Verdict::Different(message), counts));
    }
}

fn differing_part(a: &Record, b: &Record, rules: Rules) -> Option<&'static str> {
    let parts = [
        ("keys", a.key != b.key),
        ("values", a.value != b.value),
        ("headers", a.headers != b.headers),
        ("timestamps", rules.has_timestamps && a.timestamp_ms != b.timestamp_ms),
    ];
    parts.into_iter().find_map(|(part, differs)| differs.then_some(part))
}

#[cfg(test)]
mod tests;

//! Compares two copies of a compacted partition by the latest record of each key. A tombstone equals an absent key.
//!
//! Invariant: memory is bounded. A pass keeps the keys with the lowest hashes that fit, and the next pass goes on from there.

use std::collections::{BTreeMap, HashMap};

use aws_lc_rs::digest::{Context, SHA256};
use jangbu_client::{Received, Record};
use jangbu_terminal::output::counted;
use tokio::sync::Mutex;

use super::log::Log;
use super::positions::Translation;
use super::records::{Rules, Surplus, Verdict};
use super::{SIDES, SOURCE, TARGET};

/// About 150 MB.
pub(super) const KEYS_MAX: usize = 1_000_000;

/// How many keys fit in memory. One partition at a time holds the lock and uses that memory.
pub(super) type Table = Mutex<usize>;

type Hash = [u8; 16];

/// The latest record of a key.
#[derive(Clone, Copy)]
struct Latest {
    content: Hash,
    offset: i64,
    timestamp_ms: i64,
    is_tombstone: bool,
}

/// Returns the verdict and the number of records on the source.
pub(super) async fn compare(
    logs: &mut [impl Log; 2],
    rules: Rules,
    mut translation: Translation,
    table: &Table,
) -> anyhow::Result<(Verdict, usize)> {
    let keys_max = table.lock().await;
    let (mut tally, mut next, mut count) = (Tally::default(), Some(Hash::default()), 0);
    while let Some(from) = next.take() {
        let mut keys = BTreeMap::<Hash, [Option<Latest>; 2]>::new();
        let mut neighbours = Neighbours::default();
        count = 0;
        for (side, log) in logs.iter_mut().enumerate() {
            log.rewind();
            while let Some(received) = log.next().await? {
                let (key, latest) = summarise(&received, rules);
                count += usize::from(side == SOURCE);
                neighbours.see(side, latest, &translation);
                if key >= from && next.is_none_or(|end| key < end) {
                    keys.entry(key).or_default()[side] = Some(latest);
                }
                if keys.len() > *keys_max {
                    next = keys.pop_last().map(|(key, _)| key);
                }
            }
        }
        neighbours.pair(&mut translation);
        keys.into_values().for_each(|latest| tally.add(latest, &mut translation));
    }
    let is_trimmed = logs.each_ref().map(|log| log.offsets().start > 0);
    Ok((tally.verdict(translation, is_trimmed), count))
}

fn summarise(Received { offset, record, .. }: &Received, rules: Rules) -> (Hash, Latest) {
    let Record { key, value, headers, timestamp_ms } = record;
    let timestamp_ms = timestamp_ms.unwrap_or_default();
    let time = timestamp_ms.to_be_bytes();
    let fields = [key.as_deref(), value.as_deref(), rules.has_timestamps.then_some(&time[..])];
    let headers = headers.iter().flat_map(|it| [Some(it.name.as_bytes()), it.value.as_deref()]);
    let content = hash(fields.into_iter().chain(headers));
    // A record without a key predates the cleanup policy, and replaces no other.
    let key = if key.is_some() { hash([key.as_deref()]) } else { content };
    (key, Latest { content, offset: *offset, timestamp_ms, is_tombstone: value.is_none() })
}

fn hash<'a>(fields: impl IntoIterator<Item = Option<&'a [u8]>>) -> Hash {
    let mut context = Context::new(&SHA256);
    for field in fields {
        context.update(&field.map_or(usize::MAX, <[u8]>::len).to_be_bytes());
        context.update(field.unwrap_or_default());
    }
    *context.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

/// The source's records next to each group position. If the target still has them, they make the translation exact even
/// among superseded records.
#[derive(Default)]
struct Neighbours {
    /// The previous source record and its section.
    previous: Option<(Latest, usize)>,
    /// By content: on each side, the number of occurrences and the last offset.
    seen: HashMap<Hash, [(usize, i64); 2]>,
}

impl Neighbours {
    fn see(&mut self, side: usize, record: Latest, translation: &Translation) {
        if side == SOURCE {
            let section = translation.section(record.offset);
            let previous = self.previous.replace((record, section));
            if previous.map_or(0, |(_, section)| section) != section {
                if let Some((before, _)) = previous {
                    self.seen.entry(before.content).or_insert([(1, before.offset), (0, 0)]);
                }
                self.seen.entry(record.content).or_default();
            }
        }
        if let Some(seen) = self.seen.get_mut(&record.content) {
            seen[side] = (seen[side].0 + 1, record.offset);
        }
    }

    /// A record that occurs twice identifies no offset.
    fn pair(self, translation: &mut Translation) {
        for seen in self.seen.into_values() {
            if let [(1, source), (1, target)] = seen {
                translation.pair(source, target);
            }
        }
    }
}

#[derive(Default)]
struct Tally {
    /// Keys whose latest records differ, and the offsets of one of them.
    changed: usize,
    example: Option<[i64; 2]>,
    /// Keys that only this side has.
    surplus: [Surplus; 2],
    /// The offsets of the oldest record that both have.
    first_shared: Option<[i64; 2]>,
}

impl Tally {
    fn add(&mut self, latest: [Option<Latest>; 2], translation: &mut Translation) {
        match latest {
            [Some(a), Some(b)] if a.content == b.content => {
                translation.pair(a.offset, b.offset);
                let offsets = [a.offset, b.offset];
                self.first_shared = Some(self.first_shared.unwrap_or(offsets).min(offsets));
            }
            [Some(a), Some(b)] => {
                self.changed += 1;
                self.example = Some([a.offset, b.offset]);
            }
            _ => {
                for (surplus, only) in self.surplus.iter_mut().zip(latest) {
                    if let Some(only) = only.filter(|it| !it.is_tombstone) {
                        surplus.add(only.offset, Some(only.timestamp_ms));
                    }
                }
            }
        }
    }

    fn verdict(self, translation: Translation, is_trimmed: [bool; 2]) -> Verdict {
        let mut found = Vec::from_iter(self.example.map(|[source, target]| {
            let keys = counted(self.changed, "key");
            format!("the latest records of {keys} differ, as at source offset {source} and target offset {target}")
        }));
        for (side, other) in [(SOURCE, TARGET), (TARGET, SOURCE)] {
            let Surplus { count, last_offset: Some(last), .. } = self.surplus[side] else {
                continue;
            };
            if !is_trimmed[other] || self.first_shared.is_some_and(|first| first[side] < last) {
                let keys = counted(count, "key");
                found.push(format!(
                    "the {} lacks {keys}, as at {} offset {last}",
                    SIDES[other], SIDES[side]
                ));
            }
        }
        match found.is_empty() {
            true => Verdict::Same(translation, self.surplus),
            false => Verdict::Different(found.join("; ")),
        }
    }
}

//! Compares the records of all partitions, a few at a time, up to the offsets that were stable at the start.
//!
//! Invariant: a partition with an open transaction, or one that is written to meanwhile, does not agree.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use anyhow::Context;
use futures_util::{StreamExt, stream};
use jangbu_client::{Client, Gaps, Isolation, PartitionGaps, Position, TopicPartition};
use jangbu_terminal::output::counted;
use jangbu_terminal::progress::{Progress, Unit};

use super::groups::Commits;
use super::keys::{KEYS_MAX, Table};
use super::log::Reader;
use super::positions::Translation;
use super::records::{self, Rules, Surplus, Verdict};
use super::report::Kind;
use super::{Comparison, SIDES, SOURCE, TARGET};

const CONCURRENCY: usize = 8;
const TICK: Duration = Duration::from_millis(100);
/// Ticks to wait for elections, and for the markers of transactions that have just ended.
const SETTLE_TICKS: u32 = 20;

type Offsets = BTreeMap<TopicPartition, i64>;
type Outcome = anyhow::Result<(Verdict, usize)>;

/// The offsets of one cluster. Partitions without a leader are missing.
struct Bounds {
    start: Offsets,
    stable: Offsets,
    end: Offsets,
    gaps: PartitionGaps,
}

impl Bounds {
    async fn read(client: &Client, places: &[TopicPartition]) -> anyhow::Result<Self> {
        let mut ticks = 0;
        loop {
            // In this order, only a transaction can leave the stable offset below the end.
            let (end, gaps) = client.ends_with_gaps(places, Isolation::Uncommitted).await?;
            let stable = client.stable_offsets(places).await?;
            if (stable == end && end.len() == places.len()) || ticks == SETTLE_TICKS {
                let start = client.offsets(places, Position::Earliest).await?;
                return Ok(Self { start, stable, end, gaps });
            }
            ticks += 1;
            tokio::time::sleep(TICK).await;
        }
    }

    fn committed(&self, place: &TopicPartition) -> Option<(Range<i64>, Gaps)> {
        Some((*self.start.get(place)?..*self.stable.get(place)?, self.gaps.of(place).clone()))
    }

    /// Why there may be records beyond those that were compared. `now` has the current end offsets.
    fn doubt(&self, place: &TopicPartition, now: &Offsets) -> Option<(Kind, String)> {
        let stable = self.stable.get(place)?;
        if self.end.get(place) > Some(stable) {
            return Some((
                Kind::OpenTransaction,
                format!("an open transaction hides the records from offset {stable}"),
            ));
        }
        let message = "not checked to its end: it changed during the comparison";
        (now.get(place) != Some(stable)).then(|| (Kind::Unchecked, message.to_owned()))
    }
}

impl Comparison<'_> {
    /// Returns the translation of each partition that agrees.
    pub(super) async fn partitions(
        &mut self,
        partitions: &BTreeMap<TopicPartition, Rules>,
        commits: &Commits,
    ) -> anyhow::Result<BTreeMap<TopicPartition, Translation>> {
        let places: Vec<_> = partitions.keys().cloned().collect();
        let bounds = self.both(async |client| Bounds::read(client, &places).await).await?;
        let outcomes = self.read_all(partitions, commits, &bounds).await;
        let ends = self.both(async |it| Ok(it.offsets(&places, Position::Latest).await?)).await?;
        let mut translations = BTreeMap::new();
        for (place, outcome) in outcomes {
            let resource = format!("partition {place}");
            let mut translation = self.judge(&resource, outcome, partitions[&place]);
            for ((side, bounds), ends) in SIDES.iter().zip(&bounds).zip(&ends) {
                if let Some((kind, message)) = bounds.doubt(&place, ends) {
                    self.report.add(kind, &resource, format!("{message} on the {side}"));
                    translation = None;
                }
            }
            translations.extend(translation.map(|translation| (place, translation)));
        }
        Ok(translations)
    }

    async fn read_all(
        &self,
        partitions: &BTreeMap<TopicPartition, Rules>,
        commits: &Commits,
        bounds: &[Bounds; 2],
    ) -> BTreeMap<TopicPartition, Outcome> {
        let (done, table) = (Cell::new(0), Table::new(KEYS_MAX));
        let compare = async |place: &TopicPartition| -> Outcome {
            let [source, target] = [SOURCE, TARGET].map(|side| {
                let offsets = bounds[side].committed(place);
                let offsets =
                    offsets.with_context(|| format!("it has no leader on the {}", SIDES[side]));
                offsets.map(|it| Reader::new(SIDES[side], &self.clients[side], place, it, &done))
            });
            let groups = commits.get(place).into_iter().flat_map(BTreeMap::values);
            let positions: BTreeSet<i64> = groups.filter_map(|offsets| offsets[SOURCE]).collect();
            let positions = Vec::from_iter(positions);
            records::compare(&mut [source?, target?], partitions[place], &positions, &table).await
        };
        let ranges =
            bounds.iter().flat_map(|side| partitions.keys().filter_map(|it| side.committed(it)));
        let total = ranges.map(|(range, gaps)| gaps.records(range)).sum();
        let mut progress = Progress::new(total, Unit::Items("offsets read"));
        let each = stream::iter(partitions.keys()).map(async |it| (it.clone(), compare(it).await));
        let mut all = std::pin::pin!(each.buffer_unordered(CONCURRENCY).collect());
        loop {
            if let Ok(outcomes) = tokio::time::timeout(TICK, &mut all).await {
                progress.finish();
                return outcomes;
            }
            if progress.is_due() {
                progress.show(done.get(), 0);
            }
        }
    }

    fn judge(&mut self, resource: &str, outcome: Outcome, rules: Rules) -> Option<Translation> {
        let (verdict, count) =
            outcome.inspect_err(|error| self.report.unchecked(resource, error)).ok()?;
        self.report.partitions += 1;
        self.report.records += count;
        let (mut translation, surplus) = match verdict {
            Verdict::Same(translation, surplus) => (translation, surplus),
            Verdict::Different(message) => {
                self.report.add(Kind::Records, resource, message);
                return None;
            }
        };
        // A size limit never empties a partition.
        let may_expire = |old: Surplus| {
            old.newest_ms < Some(rules.expired_before_ms)
                || (rules.has_size_limit && old.count < count)
        };
        for (side, old) in surplus.into_iter().enumerate().filter(|(_, old)| old.count > 0) {
            let message = format!(
                "only the {} still has the oldest {}",
                SIDES[side],
                counted(old.count, "record")
            );
            let objection = if side == SOURCE && !may_expire(old) {
                "its retention does not explain that"
            } else if !self.args.allow_trimmed {
                "--allow-trimmed accepts that"
            } else {
                self.report.warnings.push(format!("{resource}: {message}"));
                continue;
            };
            self.report.add(Kind::Records, resource, format!("{message}; {objection}"));
            return None;
        }
        // No group would read what the source has deleted.
        if let Some(offset) = surplus[TARGET].last_offset {
            translation.pair(i64::MIN, offset);
        }
        Some(translation)
    }
}

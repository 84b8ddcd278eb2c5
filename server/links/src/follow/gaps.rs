//! Lists the mirrors that lack records below their end, because this cluster had deleted them before a reversal.
//!
//! Invariant: a promotion is refused while a mirror lacks records that the topic's retention would keep. After the next reversal,
//! no cluster would have them.

use std::ops::Range;

use futures_util::{StreamExt, stream};
use jangbu_base::protocol::link_findings::{Cause, Severity, finding, with_severity};
use jangbu_base::protocol::proto::links::{Finding, State};
use jangbu_broker::now_ms;

use super::ends::place;
use crate::layout::{Bound, Layout};
use crate::runner::{Led, Runner, state_of};

/// Topics that are checked at the same time.
const PARALLEL_MAX: usize = 16;
const REMEDY: &str = "before a promotion, delete the mirror to copy it again";

/// A partition, and the offsets that only its source has.
type Gap<'a> = (&'a Led, Range<i64>);

impl Runner {
    /// At most one finding for each topic.
    pub(super) async fn gaps(&self, layout: &Layout, led: &[Led]) -> Vec<Finding> {
        let mut mirroring: Vec<_> =
            led.iter().filter(|it| state_of(&it.topic) == State::Mirroring).collect();
        mirroring.sort_by_key(|it| it.topic.id);
        let topics = mirroring.chunk_by(|a, b| a.topic.id == b.topic.id);
        let checks: Vec<_> = topics.map(|partitions| self.gap_of(layout, partitions)).collect();
        let found: Vec<_> = stream::iter(checks).buffered(PARALLEL_MAX).collect().await;
        found.into_iter().flatten().collect()
    }

    async fn gap_of(&self, layout: &Layout, partitions: &[&Led]) -> Option<Finding> {
        let gaps: Vec<_> = partitions.iter().filter_map(|it| missing_start(it)).collect();
        let Some(first) = gaps.first() else {
            return partitions.iter().find_map(|it| self.compacted_here(it));
        };
        let retained = Box::pin(self.first_retained(layout, &gaps)).await;
        let (Led { topic, index, .. }, offsets) = retained.unwrap_or(first);
        let (name, first, last) = (&topic.name, offsets.start, offsets.end - 1);
        let detail = format!("{name}-{index} lacks the source's offsets {first} to {last}");
        let remedy = format!("{REMEDY}, or `jangbu topic trim` them on the source");
        Some(match retained {
            Some(_) => finding(Cause::MissingRecords, name, &detail, &remedy),
            None => {
                let detail = detail + ", which are past its retention";
                with_severity(
                    finding(Cause::MissingRecords, name, &detail, REMEDY),
                    Severity::Notice,
                )
            }
        })
    }

    /// A former source has compacted by its own configs, and without the other cluster's minimum retention.
    fn compacted_here(&self, Led { topic, index, partition, .. }: &Led) -> Option<Finding> {
        let (name, end) = (&topic.name, partition.compacted().end);
        let cut_ms = topic
            .mirror
            .as_ref()
            .map(|it| it.cut_ms)
            .filter(|ms| *ms > 0 && end > partition.bounds().log_start)?;
        let detail = format!(
            "{name}-{index} was compacted here below offset {end}, so it may lack records that the source has"
        );
        let found = finding(Cause::CompactedMirror, name, &detail, REMEDY);
        match topic.settings.compact {
            true => (now_ms().abs_diff(cut_ms) < self.link.spec.retention_min_ms)
                .then(|| with_severity(found, Severity::Notice)),
            false => Some(found),
        }
    }

    /// The first of a topic's `gaps` that may have records within its retention. The source has the others only because of a
    /// minimum retention.
    async fn first_retained<'a>(
        &self,
        layout: &Layout,
        gaps: &'a [Gap<'a>],
    ) -> Option<&'a Gap<'a>> {
        let topic = &gaps.first()?.0.topic;
        let expires = topic.settings.deletes_old_records && topic.settings.retention_ms >= 0;
        let Some(source) = self.source().await.ok().filter(|_| expires) else {
            return gaps.first();
        };
        let places: Vec<_> = gaps.iter().map(|(led, _)| place(led)).collect();
        let retained = Bound::Since(now_ms().saturating_sub(topic.settings.retention_ms));
        let firsts = layout.offsets(&*source, &places, retained).await;
        gaps.iter().find(|(led, offsets)| {
            !matches!(firsts.get(&place(led)), Some(Ok(first)) if !(0..offsets.end).contains(first))
        })
    }
}

fn missing_start(led: &Led) -> Option<Gap<'_>> {
    let own = led.partition.bounds().log_start.0;
    let progress = led.progress.lock();
    let start = progress.source_start.filter(|start| (0..own).contains(start))?;
    (progress.source_gaps.count(start..own) > 0).then_some((led, start..own))
}

//! Asks the source's leaders for the ends of the partitions that this node leads, and trims the topics that were set aside.
//!
//! A fetch session cannot confirm that a mirror is current: a throttled or deposed leader sends empty responses too.

use std::time::Duration;

use futures_util::future::join_all;
use jangbu_base::protocol::link_findings::{Cause, finding};
use jangbu_base::protocol::proto::links::{Finding, State};
use jangbu_broker::survey;
use jangbu_engine::Offset;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::{FINDINGS_MAX, Part};
use crate::copier::follow_start;
use crate::layout::{self, Bound, Layout, Place};
use crate::runner::{Led, Runner, ago, state_of};
use crate::source::Result;

/// How long the word of two brokers on the leaders counts.
const CONFIRMATION_AGE_MAX: Duration = Duration::from_secs(5);
const TRIM_TIMEOUT: Duration = Duration::from_secs(2);

impl Runner {
    /// A failure shows as an unconfirmed lag. The source of a promoted topic is expected to go away.
    pub(super) async fn follow_ends(&self) -> Result<Vec<Finding>> {
        let _ = timeout(TRIM_TIMEOUT, self.trim_tails()).await;
        let copy = |led: &Led| Led {
            copier: None,
            topic: led.topic.clone(),
            partition: led.partition.clone(),
            progress: led.progress.clone(),
            ..*led
        };
        let led: Vec<_> = self.led.lock().values().map(copy).collect();
        if led.is_empty() {
            return Ok(Vec::new());
        }
        let checked = async {
            let layout = self.confirmed_layout(Instant::now(), ago(CONFIRMATION_AGE_MAX)).await?;
            self.confirm_ends(&layout, &led).await?;
            let _ = timeout(TRIM_TIMEOUT, self.follow_kept_starts(&layout, &led)).await;
            Ok(self.gaps(&layout, &led).await)
        };
        let checked: Result<_> = checked.await;
        checked.or_else(|reason| {
            led.iter().for_each(|one| one.progress.lock().doubt(reason.clone()));
            let is_mirror = |name| self.broker().topic(name).is_some_and(|it| it.is_mirror());
            let last = self.findings_of(Part::Ends);
            Ok(last.iter().filter(|it| is_mirror(&it.name)).cloned().collect())
        })
    }

    /// The topics with tiered records that this node may be unable to read. A reversal relies on those of promoted ones.
    pub(super) fn unreadable_tiers(&self) -> Vec<Finding> {
        let mut topics = self.topics(&[State::Mirroring, State::Promoted]);
        topics.retain(|topic| self.led_partitions(topic).any(|(_, it)| it.has_remote_records()));
        let cause = match &self.broker().store {
            _ if topics.is_empty() => return Vec::new(),
            None => format!("broker {} has no --object-store", self.broker().id()),
            Some(store) if store.is_down() => "the object store is unavailable".to_owned(),
            Some(_) if survey::backup(self.broker()).damaged_objects == 0 => return Vec::new(),
            Some(_) => "the object store has damaged or missing objects".to_owned(),
        };
        let describe = |name: &String| {
            let detail =
                format!("the tiered records of {name} may be unreadable here, because {cause}");
            let remedy = "repair the object store, and run `jangbu backup verify`";
            finding(Cause::UnreadableTier, name, &detail, remedy)
        };
        topics.iter().map(|topic| &topic.name).take(FINDINGS_MAX).map(describe).collect()
    }

    async fn confirm_ends(&self, layout: &Layout, led: &[Led]) -> Result<()> {
        let known: Vec<_> =
            led.iter().filter(|one| layout.source_of(&one.topic).is_some()).collect();
        for one in &known {
            let epoch = layout.leader(&one.topic.name, one.index).map_or(-1, |leader| leader.epoch);
            if let Some((_, attempt)) =
                one.progress.lock().attempt.take_if(|(used, _)| *used < epoch)
            {
                attempt.cancel();
            }
        }
        let (source, at) = (self.source().await?, Instant::now());
        let places: Vec<_> = known.iter().map(|one| place(one)).collect();
        let mut ends = layout.offsets_with_gaps(&*source, &places, Bound::End).await;
        for one in led {
            let missing = || Err(layout::missing(&one.topic.name));
            match ends.remove(&place(one)).unwrap_or_else(missing) {
                Ok((end, gaps)) => {
                    let mut progress = one.progress.lock();
                    progress.source_gaps = gaps;
                    progress.observe(end, at);
                }
                Err(reason) => one.progress.lock().doubt(reason),
            }
        }
        Ok(())
    }

    /// Deletes what the minimum retention has kept, once it is old enough. An idle partition gets no response that would.
    async fn follow_kept_starts(&self, layout: &Layout, led: &[Led]) -> Result<()> {
        let is_fetched = |one: &&Led| {
            state_of(&one.topic) == State::Mirroring && one.progress.lock().is_verified()
        };
        let led: Vec<_> =
            led.iter().filter(|_| self.link.spec.retention_min_ms > 0).filter(is_fetched).collect();
        let places: Vec<_> = led.iter().map(|one| place(one)).collect();
        let starts = layout.offsets(&*self.source().await?, &places, Bound::Start).await;
        let trims = led.iter().filter_map(|one| {
            let start = Offset(*starts.get(&place(one))?.as_ref().ok()?);
            let end = one.partition.bounds().high_watermark;
            Some(follow_start(self, &one.partition, start.min(end)))
        });
        join_all(trims).await;
        Ok(())
    }

    /// Deletes what a topic that was set aside has in common with its mirror, once the mirror has it. What the mirror
    /// did not get, because the source had deleted it, stays for the minimum retention.
    async fn trim_tails(&self) {
        for topic in self.topics(&[]) {
            let id = topic.mirror.as_ref().and_then(|it| Uuid::from_slice(&it.set_aside_id).ok());
            let Some(aside) = id.and_then(|id| self.broker().topic_by_id(id)) else { continue };
            let tail = aside.mirror.as_ref().and_then(|it| it.tail.clone()).unwrap_or_default();
            let ids = topic.partitions.iter().map(|it| it.group).collect();
            let (tail, logs) = (&tail, &self.broker().reported_ranges(&ids).await);
            let trims = self.led_partitions(&aside).filter_map(|(index, partition)| {
                let (at, own) = (usize::try_from(index).ok()?, partition.bounds().log_start);
                let (cut, start) = (*tail.cuts.get(at)?, Offset(*tail.starts.get(at)?));
                let log = logs.get(&topic.partition(index)?.group).filter(|it| it.end >= cut)?;
                (own < start).then_some(async move {
                    match log.start <= own.0 {
                        true => partition.delete_before(Some(start)).await.map(drop),
                        false => follow_start(self, &partition, start).await,
                    }
                })
            });
            join_all(Vec::from_iter(trims)).await;
        }
    }
}

pub(super) fn place(led: &Led) -> Place {
    (led.topic.name.clone(), led.index)
}

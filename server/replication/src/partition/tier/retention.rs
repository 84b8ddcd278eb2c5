//! Retention of a tiered partition, on its leader: what joins the remote tier, what leaves the disk, and what leaves the log.
//!
//! In the remote tier, retention by time is exact to the batch, and retention by size to the segment.

use jangbu_base::config::kafka::{ExtraSettings, Tiering, TopicSettings};
use jangbu_base::protocol::proto::partition as proto;
use jangbu_base::protocol::proto::remote::Extent;
use jangbu_base::protocol::proto::remote::extent::Kind;
use jangbu_boxed::boxed;
use jangbu_engine::rules::succession::gap_bytes;
use jangbu_engine::{EntryKind, Gaps, Offset, Term};
use prost::Message;

use super::cache::Unavailable;
use super::state::Offer;
use super::view::View;
use crate::partition::{Error, Partition};
use crate::retention::{self, Limits};

/// Leader epochs of the remote tier that are replicated. An older one is taken to end where the first of them begins.
const EPOCHS_MAX: usize = 128;

impl Partition {
    /// Where the log would begin by these limits, if that is after where it begins. Expired batches are left until the first
    /// of them is overdue by `slack_ms`. The batches of `gaps` do not count toward its size. May read the disk and the store.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Remote`].
    #[boxed]
    pub async fn expired_records(
        &self,
        mut limits: Limits,
        slack_ms: i64,
        gaps: &Gaps,
    ) -> Result<Option<Offset>, Error> {
        let mut start = self.expired(limits, slack_ms).await?;
        for gap in gaps.iter().rev() {
            let is_kept = start.is_some_and(|start| start.0 < gap.end);
            let Some(kept) = limits.kept_bytes.as_mut().filter(|_| is_kept) else { break };
            *kept = kept.saturating_add(gap_bytes(gap.end.abs_diff(gap.start)));
            start = self.expired(limits, slack_ms).await?;
        }
        Ok(start)
    }

    #[boxed]
    async fn expired(&self, limits: Limits, slack_ms: i64) -> Result<Option<Offset>, Error> {
        if !self.has_remote_records() {
            let start = self.locally_expired(limits, slack_ms).await?;
            if !self.has_remote_records() {
                return Ok(start);
            }
        }
        let (mut by_size, mut by_time) = (Ok(None), Ok(None));
        if let Some(kept) = limits.kept_bytes {
            by_size = self.start_by_size(kept).await;
        }
        if let Some(before) = limits.expired_before_ms {
            by_time = self.start_by_time(before, slack_ms).await;
        }
        // During an outage, a limit that needs the store must not suspend the other.
        let start = match (by_size, by_time) {
            (Ok(start @ Some(_)), Err(_)) | (Err(_), Ok(start @ Some(_))) => start,
            (by_size, by_time) => by_size?.max(by_time?),
        };
        Ok(start.filter(|start| *start > self.bounds().log_start))
    }

    async fn start_by_size(&self, kept: u64) -> Result<Option<Offset>, Error> {
        let limits = Limits { expired_before_ms: None, kept_bytes: Some(kept) };
        if let Some(start) = self.locally_expired(limits, 0).await? {
            return Ok(Some(start));
        }
        let extents = self.remote_extents();
        let Some(end) = extents.last().map(|last| Offset(last.end)) else { return Ok(None) };
        let missing = kept.saturating_sub(self.on_disk(move |log| log.bytes_from(end)).await?);
        if missing == 0 {
            return Ok(Some(end));
        }
        Ok(self.search_remote(|view| view.start_keeping(&extents, missing)).await?.map(Offset))
    }

    async fn start_by_time(&self, before: i64, slack_ms: i64) -> Result<Option<Offset>, Error> {
        let (oldest, overdue) =
            (*self.progress.tier.oldest.lock(), before.saturating_sub(slack_ms));
        if oldest.is_some_and(|(at, time)| at == self.bounds().log_start.0 && time >= overdue) {
            return Ok(None);
        }
        let limits = Limits { expired_before_ms: Some(before), kept_bytes: None };
        let local = self.locally_expired(limits, slack_ms).await?;
        let search = |view: &View<'_>| {
            let first = view.first_unexpired(before)?;
            *self.progress.tier.oldest.lock() = first;
            let after_all = local.max(Some(Offset(view.end().min(view.local_start))));
            Ok(first.map(|(start, _)| Offset(start)).or(after_all))
        };
        Ok(self.search_remote(search).await?.or(local))
    }

    /// Adds the offered segments to the remote tier, and moves the replicated local start as local retention says.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Log`].
    #[boxed]
    pub async fn advance_tier(
        &self,
        settings: &TopicSettings,
        extra: &ExtraSettings,
        now_ms: i64,
    ) -> Result<(), Error> {
        let offered = self.progress.tier.offered.lock().clone();
        let Some(Offer { term, extents: offered, compacted_end }) = offered else { return Ok(()) };
        let (tier, start) = (self.progress.tier.get(), self.bounds().log_start.0);
        let offered = &offered[offered.partition_point(|extent| extent.end <= start)..];
        let (Some(first), Some(last)) = (offered.first(), offered.last()) else { return Ok(()) };
        let held = tier.local_start.max(self.local_start().0);
        let is_usable = term == self.group.leadership().term
            && first.start <= start
            && (held..=self.last_stable().0).contains(&last.end)
            && offered.windows(2).all(|pair| pair[0].end == pair[1].start);
        if !is_usable {
            return Ok(());
        }
        let mut local_start = held;
        if let Some(limits) = retention::local_limits(settings, extra, now_ms)
            && held < last.end
        {
            let slack_ms = retention::slack_ms(&retention::local(settings, extra), extra);
            let wanted = self.locally_expired(limits, slack_ms).await?;
            local_start = wanted.map_or(held, |wanted| wanted.0.clamp(held, last.end));
        }
        let needed = tier.extents.last().map_or(local_start, |last| last.end.max(local_start));
        let extents = self.past_copy_lag(offered, needed, &extra.tiering, now_ms).await?;
        let identity = |extent: &Extent| (extent.object, extent.end);
        if (local_start, compacted_end) == (held, tier.compacted_end)
            && extents.iter().map(identity).eq(tier.extents.iter().map(identity))
        {
            return Ok(());
        }
        let (extents, epochs) = (extents.to_vec(), self.epochs_between(start, local_start));
        let (term, sequence) = (term.0, tier.sequence + 1);
        let tier =
            proto::Tier { term, sequence, start, local_start, extents, epochs, compacted_end };
        self.set_tier(tier).await
    }

    /// The prefix of `offered` that begins below `needed` or may join the tier now.
    async fn past_copy_lag<'a>(
        &self,
        mut offered: &'a [Extent],
        needed: i64,
        tiering: &Tiering,
        now_ms: i64,
    ) -> Result<&'a [Extent], Error> {
        let Some(end) = offered.last().map(|last| last.end).filter(|end| *end > needed) else {
            return Ok(offered);
        };
        let mut newer_bytes = self.on_disk(move |log| log.bytes_from(Offset(end))).await?;
        while let Some((last, rest)) = offered.split_last()
            && last.start >= needed
            && (tiering.copy_disabled
                || !tiering
                    .is_lag_over(now_ms.saturating_sub(last.retention_timestamp), newer_bytes))
        {
            (offered, newer_bytes) = (rest, newer_bytes.saturating_add(last.bytes));
        }
        Ok(offered)
    }

    fn epochs_between(&self, start: i64, local_start: i64) -> Vec<proto::EpochStart> {
        let epochs = self.epochs();
        let begun = |offset| epochs.partition_point(|epoch| epoch.start_offset.0 <= offset);
        let end = begun(local_start);
        let first = begun(start).saturating_sub(1).max(end.saturating_sub(EPOCHS_MAX));
        let kept = epochs.iter().take(end).skip(first);
        kept.map(|it| proto::EpochStart { term: it.term.0, offset: it.start_offset.0 }).collect()
    }

    /// Deletes the records that are only remote, and forgets the tier.
    ///
    /// # Errors
    /// As [`Partition::set_log_start`].
    #[boxed]
    pub async fn delete_tier(&self) -> Result<(), Error> {
        let (term, tier) = (self.group.leadership().term.0, self.progress.tier.get());
        *self.progress.tier.offered.lock() = None;
        let start = self.set_log_start(Offset(tier.local_start)).await?.0;
        if start < tier.local_start {
            return Ok(());
        }
        self.set_tier(proto::Tier {
            term,
            sequence: tier.sequence + 1,
            start,
            ..Default::default()
        })
        .await
    }

    async fn set_tier(&self, tier: proto::Tier) -> Result<(), Error> {
        let epoch = crate::partition::epoch_of(Term(tier.term));
        let command = proto::Command { command: Some(proto::command::Command::SetTier(tier)) };
        let proposal = {
            let _order = self.order.lock().await;
            self.check_leader(epoch)?;
            self.group.propose(EntryKind::Command, command.encode_to_vec().into()).await?
        };
        proposal.await?;
        Ok(())
    }
}

impl View<'_> {
    /// The start of the last segment from which `extents` have at least `bytes`.
    fn start_keeping(
        &self,
        extents: &[Extent],
        mut bytes: u64,
    ) -> Result<Option<i64>, Unavailable> {
        for extent in extents.iter().rev() {
            if extent.bytes < bytes {
                bytes -= extent.bytes;
            } else if extent.kind() == Kind::Page {
                return self.start_keeping(&self.children(extent)?, bytes);
            } else {
                return Ok(Some(extent.start));
            }
        }
        Ok(None)
    }

    /// The first offset that is not older than `before`, and its timestamp. Batches without one expire with their segment.
    fn first_unexpired(&self, before: i64) -> Result<Option<(i64, i64)>, Unavailable> {
        let start = self.tier.start;
        let mut visit = |segment: &Extent| {
            let newest = segment.retention_timestamp;
            if newest != segment.max_timestamp {
                return Ok(Some((segment.start.max(start), newest)));
            }
            let batch = self.first_batch(segment, start, |max| max < 0 || max >= before)?;
            Ok(batch.map(|batch| {
                let time = if batch.max_timestamp < 0 { newest } else { batch.max_timestamp };
                (batch.base_offset.0.max(start), time)
            }))
        };
        let may_match = |extent: &Extent| extent.retention_timestamp >= before;
        self.search(&self.tier.extents, start, &may_match, &mut visit)
    }
}

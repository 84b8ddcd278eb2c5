//! Proposes the batches of one response at their source offsets, with gaps where the source has none.
//!
//! Nothing of the produce path's validation applies: the source has accepted these batches.

use std::time::Duration;

use bytes::Bytes;
use jangbu_base::resources::disk::{Grant, RETRY};
use jangbu_broker::load::Writer;
use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use jangbu_engine::Offset;
use jangbu_engine::batch::Header;
use jangbu_engine::rules::succession::gap_batches;
use jangbu_produce::at_rest::stored_form;
use jangbu_replication::partition::{MirrorTail, epoch_of};
use tokio::time::{Instant, sleep};

use super::{Copier, Cursor, Stop};
use crate::batches::{self, Unusable, Verdict};
use crate::fetcher::Fetched;

/// A longer gap would take more than 2^17 entries.
const GAP_MAX: i64 = 1 << 48;
/// How long a batch waits for a flush to free space on the disk.
const SPACE_WAIT: Duration = Duration::from_secs(3);
/// The lag that a mirror can have in ordinary operation.
const LAG_USUAL_MS: i64 = 5_000;

impl Copier {
    pub(super) fn split(
        &self,
        fetched: &mut Fetched,
        position: Offset,
    ) -> Result<Vec<(Header, Bytes)>, Stop> {
        let batches = batches::split(std::mem::take(&mut fetched.records));
        batches.map_err(|unusable| self.refuse(unusable, position))
    }

    pub(super) async fn append(
        &self,
        cursor: &mut Cursor,
        batches: Vec<(Header, Bytes)>,
        source_end: i64,
    ) -> Result<(), Stop> {
        let deleted = || "the mirror was deleted".to_owned();
        let topic = self.runner.broker().topic_by_id(self.topic.id).ok_or_else(deleted)?;
        let (is_probe, has_batches) = (cursor.is_probing(), !batches.is_empty());
        if cursor.position > cursor.tail.next() {
            // The source may start within its first batch.
            let first = batches.first().map(|(header, _)| header.base_offset.min(cursor.position));
            let is_empty = source_end <= cursor.position.0;
            let Some(end) = first.or(is_empty.then_some(cursor.position)) else { return Ok(()) };
            self.skip_deleted(&topic, cursor, end).await?;
        }
        for (header, bytes) in batches {
            let end = cursor.tail.next();
            let verdict = batches::judge((&header, &bytes), end, cursor.last.as_ref(), is_probe);
            match verdict {
                Verdict::Known => continue,
                Verdict::Refetch => break,
                Verdict::Diverged => return Err(self.diverged(&header)),
                Verdict::Empty | Verdict::Append => {}
            }
            if header.base_offset > end || !header.is_original() {
                self.check_tombstones(&topic, cursor).await?;
            }
            let tail = &mut cursor.tail;
            enter_epoch(tail, &topic, header.leader_epoch, header.base_offset.max(end)).await?;
            if verdict == Verdict::Empty {
                fill(tail, Offset(header.last_offset().0 + 1)).await?;
            } else {
                fill(tail, header.base_offset).await?;
                self.store(tail, &topic, &header, bytes).await?;
            }
        }
        if has_batches {
            cursor.position = cursor.tail.next();
        }
        Ok(())
    }

    /// Passes the offsets below `end`, which the source has deleted.
    async fn skip_deleted(
        &self,
        topic: &Topic,
        cursor: &mut Cursor,
        end: Offset,
    ) -> Result<(), Stop> {
        let ((name, index), mirror) = (&self.place, topic.mirror.clone().unwrap_or_default());
        let first = match usize::try_from(*index).ok().and_then(|at| mirror.first_offsets.get(at)) {
            Some(first) => *first,
            None if mirror.first_offsets.is_empty() => -1,
            None => 0,
        };
        let start = cursor.tail.next().0.max(first);
        // Without a first offset, a new mirror begins wherever its source does.
        let is_owed =
            first >= 0 || start > 0 || mirror.has_caught_up || self.progress.lock().has_caught_up;
        if is_owed && self.progress.lock().source_gaps.skip(start) < cursor.position.0 {
            let last = cursor.position.0 - 1;
            let warning = format!(
                "the source deleted offsets {start} to {last} of {name}-{index} before they were copied"
            );
            self.warn(warning, true).await?;
        }
        enter_epoch(&mut cursor.tail, &self.topic, cursor.leader.epoch, cursor.position).await?;
        // Their markers may be among the deleted offsets, and their records are.
        cursor.tail.abort_open(end, now_ms()).await?;
        fill(&mut cursor.tail, end).await
    }

    async fn store(
        &self,
        tail: &mut MirrorTail,
        topic: &Topic,
        header: &Header,
        bytes: Bytes,
    ) -> Result<(), Stop> {
        let (broker, (name, index)) = (self.runner.broker(), &self.place);
        if bytes.len() > broker.config.request_bytes_max {
            return Err(Stop::Unsupported(format!(
                "the batch at offset {} of {name}-{index} has {} bytes; raise request_bytes_max, and resume the link",
                header.base_offset,
                bytes.len()
            )));
        }
        let bytes = stored_form(broker, topic, &self.partition, bytes).await;
        let _grant = self.admit(topic, &bytes).await?;
        tail.append(bytes, header).await?;
        broker.metrics.produced(header, Some(&topic.traffic));
        if let Some(tap) = broker.load.tap() {
            tap.produced(self.partition.id(), header, Writer::Link);
        }
        Ok(())
    }

    async fn admit(&self, topic: &Topic, bytes: &Bytes) -> Result<Grant, Stop> {
        let broker = self.runner.broker();
        let placed = topic.partition(self.place.1);
        let replicas = placed.map_or(&[][..], |placed| &placed.brokers);
        let (cost, mut deadline) = (broker.disk.cost_of(bytes, topic.settings.keyed()), None);
        loop {
            let cause = match broker.admit_batch(&self.partition, replicas, cost) {
                Ok(grant) => return Ok(grant),
                Err(cause) => cause,
            };
            let now = Instant::now();
            if cause.since().is_some() || now >= *deadline.get_or_insert(now + SPACE_WAIT) {
                return Err(broker
                    .disk
                    .refuse(format_args!("mirror {}", topic.name), cause)
                    .into());
            }
            sleep(RETRY).await;
        }
    }

    /// The source has compacted offsets that the mirror has yet to copy. If that was long enough ago, it has also removed
    /// tombstones and markers for records that the mirror has.
    async fn check_tombstones(&self, topic: &Topic, cursor: &Cursor) -> Result<(), Stop> {
        let Some(mirror) = topic.mirror.as_ref().filter(|it| it.warning.is_empty()) else {
            return Ok(());
        };
        let bounds = self.partition.bounds();
        let lag_ms = {
            let progress = self.progress.lock();
            // An adopted topic has been behind since its cut.
            let since_ms = Some(mirror.cut_ms).filter(|ms| *ms > 0 && !mirror.has_caught_up);
            let since_ms = since_ms.unwrap_or(mirror.since_ms);
            let known_ms = cursor.last.map_or(0, |last| last.max_timestamp).max(since_ms);
            match progress.has_caught_up {
                true => i64::try_from(progress.lag(Instant::now()).as_millis()).unwrap_or(i64::MAX),
                false => now_ms().saturating_sub(known_ms),
            }
        };
        let is_stale = topic.settings.compact
            && bounds.log_start < bounds.high_watermark
            && lag_ms > topic.settings.delete_retention_ms.max(LAG_USUAL_MS);
        if !is_stale
            || self
                .runner
                .broker()
                .topic_by_id(topic.id)
                .is_none_or(|now| now.mirror != topic.mirror)
        {
            return Ok(());
        }
        let name = &topic.name;
        self.warn(format!("{name} lagged by more than delete.retention.ms, and may keep keys that the source has deleted"), false).await
    }

    fn refuse(&self, unusable: Unusable, offset: Offset) -> Stop {
        let (name, index) = &self.place;
        match unusable {
            Unusable::Format(magic) => Stop::Unsupported(format!(
                "offset {offset} of {name}-{index} has message format {magic}; only format 2 can be mirrored"
            )),
            Unusable::Corrupt(reason) => Stop::Retry(format!(
                "the source returned a corrupt batch at offset {offset} of {name}-{index}: {reason}"
            )),
        }
    }

    fn diverged(&self, header: &Header) -> Stop {
        let ((name, index), offset) = (&self.place, header.base_offset);
        Stop::Diverged(format!(
            "the source was truncated: it has other records at offset {offset} of {name}-{index}"
        ))
    }
}

/// It precedes the gap before its batch, so that the last recorded epoch always reaches the end of the log.
async fn enter_epoch(
    tail: &mut MirrorTail,
    topic: &Topic,
    epoch: i32,
    offset: Offset,
) -> Result<(), Stop> {
    if epoch >= tail.epoch().min(epoch_of(topic.term_floor())) {
        return Err(Stop::Retry(format!("waiting for a leader epoch above the source's {epoch}")));
    }
    Ok(tail.enter_epoch(epoch, offset).await?)
}

async fn fill(tail: &mut MirrorTail, end: Offset) -> Result<(), Stop> {
    if end.0 - tail.next().0 > GAP_MAX {
        return Err(Stop::Unsupported(format!(
            "the source's offset {end} is too far from {}",
            tail.next()
        )));
    }
    for batch in gap_batches(tail.next(), end) {
        let gap = Header::parse_stored(&batch).expect("a gap is a valid batch");
        tail.append(batch, &Header { base_offset: tail.next(), ..gap }).await?;
    }
    Ok(())
}

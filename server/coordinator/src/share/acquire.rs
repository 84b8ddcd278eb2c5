//! Reads the log for a fetch and acquires records from it.
//!
//! Invariants:
//! - Reads are sized by the records that can be acquired, not by the fetch's byte limit or the backlog.
//! - Response memory is reserved before a read, and never waited for while other fetches wait to read.
//! - Records that are not sent become available again, also if the fetch is cancelled.

use std::sync::Arc;

use jangbu_base::resources::responses::{Reserved, ResponseMemory};
use jangbu_boxed::boxed;
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::isolation::Isolation;
use jangbu_engine::{Entry, Offset};
use jangbu_replication::partition::Error;
use kafka_protocol::ResponseError;

use super::chunk::Chunk;
use super::partition::{Demand, Inner, SharePartition};
use super::selection::{Acquired, Selection, Wanted, count_of};
use super::stats::Stats;
use super::window::Holder;

/// What a fetch leaves of a read is kept for the next.
const READ_BYTES_MIN: usize = 32 << 10;
const READ_BYTES_MAX: usize = 4 << 20;
const PREFETCH_BYTES_MIN: usize = 512 << 10;
/// Bounds the work of one attempt among aborted batches or scattered redeliveries.
const READS_MAX: usize = 32;

/// What one partition adds to a response.
#[derive(Debug)]
pub struct Delivery {
    pub batches: Vec<Entry>,
    /// Ascending.
    pub ranges: Vec<Acquired>,
    pub records: u32,
    /// Of the batches.
    pub bytes: usize,
    /// It is the last delivery of one record, which must be the only one that its member holds.
    pub is_last: bool,
    pub reserved: Reserved,
    pub claim: Claim,
}

/// The locks of a delivery. Dropping it gives them back, without counting a delivery.
#[derive(Debug)]
#[must_use]
pub struct Claim {
    pub(super) share: Arc<SharePartition>,
    pub(super) number: u64,
    /// The load whose window has the locks.
    owner: u64,
    records: u32,
    redelivered: u32,
}

impl Claim {
    /// Leaves the records with the member, whose response is about to be sent.
    pub fn keep(mut self) {
        let (delivered, redelivered) =
            (std::mem::take(&mut self.records).into(), self.redelivered.into());
        self.share.count(
            &mut self.share.inner.lock(),
            Stats { delivered, redelivered, ..Stats::default() },
        );
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.records > 0 {
            self.share.update(&mut self.share.inner.lock(), |window, _| window.undo(self.number));
        }
    }
}

/// The read that the next available records need.
#[derive(Debug, Clone, Copy)]
struct Plan {
    from: i64,
    bytes: usize,
    isolation: Isolation,
    is_redelivery: bool,
}

/// Response memory that grows without waiting.
struct Memory<'a> {
    pool: &'a ResponseMemory,
    reserved: Reserved,
    bytes: usize,
}

impl Memory<'_> {
    fn grow_to(&mut self, bytes: usize) -> bool {
        if bytes > self.bytes {
            let more = (bytes - self.bytes).max(READ_BYTES_MIN);
            let Some(reserved) = self.pool.reserve_now(more) else { return false };
            self.reserved.add(reserved);
            self.bytes += more;
        }
        true
    }
}

impl SharePartition {
    /// Acquires available records for `member`. Does not wait for records, the object store or a repair.
    ///
    /// # Errors
    /// If this node no longer leads the partition, or cannot read it.
    #[boxed]
    pub async fn acquire(
        self: &Arc<Self>,
        member: &Arc<str>,
        mut wanted: Wanted,
    ) -> Result<Option<Delivery>, ResponseError> {
        if !self.log.has_quorum() {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        wanted.bytes_max = wanted.bytes_max.min(self.node.broker.response_memory.share_bytes());
        let (plan, selection, claim) = {
            let mut inner = self.inner.lock();
            self.check_open(&inner)?;
            if inner.window.is_none() {
                drop(inner);
                self.touch(Demand::Fetch);
                return Ok(None);
            }
            inner.claims += 1;
            let (number, owner) = (inner.claims, inner.stored.owner);
            let selection =
                Selection::new(wanted, Holder { claim: number, member: Arc::clone(member) });
            let Some(plan) = self.plan(&inner, &selection) else { return Ok(None) };
            (
                plan,
                selection,
                Claim { share: Arc::clone(self), number, owner, records: 0, redelivered: 0 },
            )
        };
        // Boxed, so that a waiting fetch stays small.
        Box::pin(self.deliver(plan, selection, claim)).await
    }

    async fn deliver(
        &self,
        first: Plan,
        mut selection: Selection,
        mut claim: Claim,
    ) -> Result<Option<Delivery>, ResponseError> {
        let pool = &self.node.broker.response_memory;
        let bytes = first.bytes.max(pool.batch_bytes());
        let reserved = if selection.wanted.is_first {
            Some(pool.reserve(bytes).await)
        } else {
            pool.reserve_now(bytes)
        };
        let Some(reserved) = reserved else { return Ok(None) };
        let mut memory = Memory { pool, reserved, bytes };
        let filled = self.fill(&mut selection, &mut claim, &mut memory).await;
        let is_current = {
            let inner = self.inner.lock();
            self.check_open(&inner)?;
            inner.window.is_some() && inner.stored.owner == claim.owner
        };
        if selection.records == 0 || !is_current {
            return filled.map(|()| None);
        }
        // After an error, the next fetch meets it again.
        let Selection { batches, ranges, records, bytes, is_last, .. } = selection;
        pool.note_batch(batches.iter().map(|batch| batch.payload.len()).max().unwrap_or(0));
        memory.reserved.shrink(bytes);
        Ok(Some(Delivery {
            batches,
            ranges,
            records,
            bytes,
            is_last,
            reserved: memory.reserved,
            claim,
        }))
    }

    async fn fill(
        &self,
        selection: &mut Selection,
        claim: &mut Claim,
        memory: &mut Memory<'_>,
    ) -> Result<(), ResponseError> {
        let mut chunks = self.chunks.lock().await;
        for _ in 0..READS_MAX {
            let Some(plan) = self.plan(&self.inner.lock(), selection) else { break };
            let log_start = self.log.bounds().log_start.0;
            if plan.from < log_start {
                self.follow_log_start(&mut self.inner.lock(), log_start);
            } else if let Some(chunk) = chunks.get(plan.from, plan.isolation) {
                self.take(chunk, selection, claim, memory);
            } else if memory.grow_to(selection.bytes + plan.bytes) || selection.records == 0 {
                let Some(chunk) = self.read(plan).await? else { break };
                self.take(&chunk, selection, claim, memory);
                chunks.keep(chunk, plan.isolation, plan.is_redelivery, &self.node.chunk_bytes);
            } else {
                break;
            }
        }
        Ok(())
    }

    /// `None` if `selection` can get no more records.
    fn plan(&self, inner: &Inner, selection: &Selection) -> Option<Plan> {
        let records = selection.wanted.records_max.saturating_sub(selection.records);
        let isolation = inner.isolation();
        let window = inner.verified().filter(|_| records > 0 && !selection.is_full)?;
        let (free, count) = window.available(selection.end()..isolation.end(&self.log).0)?;
        let bytes = inner.record_bytes.saturating_mul(records.min(count_of(&free)) as usize);
        let bytes = bytes.min(selection.wanted.bytes_max.saturating_sub(selection.bytes));
        let bytes = (bytes + READ_BYTES_MIN).min(READ_BYTES_MAX);
        Some(Plan { from: free.start, bytes, isolation, is_redelivery: count > 0 })
    }

    fn take(
        &self,
        chunk: &Chunk,
        selection: &mut Selection,
        claim: &mut Claim,
        memory: &mut Memory<'_>,
    ) {
        let mut inner = self.inner.lock();
        if inner.stored.owner != claim.owner {
            selection.is_full = true;
            return;
        }
        self.update(&mut inner, |window, now| {
            selection.take(window, chunk, now, |bytes| memory.grow_to(bytes))
        });
        (claim.records, claim.redelivered) = (selection.records, selection.redelivered);
    }

    /// `None` if the records are not at hand. The share partition's task wakes a fetch to try again.
    async fn read(&self, plan: Plan) -> Result<Option<Chunk>, ResponseError> {
        let recoding = &self.node.broker.recoding;
        let chunk =
            match Chunk::read(&self.log, plan.isolation, plan.from, plan.bytes, recoding).await {
                Ok(chunk) if chunk.offsets.contains(&plan.from) => chunk,
                Ok(_)
                | Err(
                    Error::Remote(_) | Error::Log(jangbu_engine::Error::OffsetOutOfRange { .. }),
                ) => return Ok(None),
                Err(error) if self.log.is_repairing(&error, Some(Offset(plan.from))) => {
                    return Ok(None);
                }
                Err(error) => return Err(partition_code(&error)),
            };
        if let Some(bytes) = chunk.record_bytes() {
            self.inner.lock().record_bytes = bytes;
        }
        let end = Offset(chunk.offsets.end);
        if !plan.is_redelivery && self.log.has_after(end) {
            let bytes = (2 * plan.bytes).clamp(PREFETCH_BYTES_MIN, READ_BYTES_MAX);
            self.log.prefetch(end, bytes, bytes);
        }
        Ok(Some(chunk))
    }
}

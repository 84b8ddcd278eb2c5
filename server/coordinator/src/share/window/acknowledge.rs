//! Checks a member's acknowledgements against its locks and applies them, all or none.
//!
//! As in Kafka, offsets below the start offset are ignored, so a repeated acknowledgement may succeed.

use std::ops::Range;

use jangbu_base::protocol::proto::share::Cause;
use kafka_protocol::ResponseError;

use super::{Status, Window, length};

pub(super) const GAP: u8 = 0;
pub(super) const ACCEPT: u8 = 1;
pub(super) const RELEASE: u8 = 2;
pub(super) const REJECT: u8 = 3;
pub(super) const RENEW: u8 = 4;

/// An acknowledgement batch, whose form the handler has checked. Those of one partition ascend without overlap.
#[derive(Debug, Clone, Copy)]
pub struct Acknowledgement<'a> {
    pub first: i64,
    /// Inclusive.
    pub last: i64,
    /// One for all offsets, or one for each.
    pub types: &'a [u8],
}

impl Acknowledgement<'_> {
    /// The runs of offsets that have one type.
    fn runs(&self) -> impl Iterator<Item = (Range<i64>, u8)> {
        let mut end = self.first;
        self.types.chunk_by(u8::eq).map(move |run| {
            let start = end;
            end = match self.types {
                [_] => self.last.saturating_add(1),
                _ => start.saturating_add_unsigned(run.len() as u64),
            };
            (start..end, run[0])
        })
    }
}

impl Window {
    /// Returns the version that must be stored before the response: 0 if they only renew locks.
    pub(in crate::share) fn acknowledge(
        &mut self,
        member: &str,
        batches: &[Acknowledgement<'_>],
        now: i64,
    ) -> Result<u64, ResponseError> {
        let start = self.spans.first().map_or(self.next, |span| span.offsets.start);
        for batch in batches {
            if batch.last >= self.next {
                // Kafka's codes for offsets that were never acquired.
                return Err(if self.spans.is_empty() {
                    ResponseError::InvalidRecordState
                } else {
                    ResponseError::InvalidRequest
                });
            }
            if !batch
                .runs()
                .all(|(run, kind)| self.allows(member, run.start.max(start)..run.end, kind))
            {
                return Err(ResponseError::InvalidRecordState);
            }
        }
        let mut is_stored = false;
        for (offsets, kind) in batches.iter().flat_map(Acknowledgement::runs) {
            is_stored |= kind != RENEW;
            self.apply(offsets, kind, now);
        }
        self.version += u64::from(is_stored);
        Ok(if is_stored { self.version } else { 0 })
    }

    fn allows(&self, member: &str, offsets: Range<i64>, kind: u8) -> bool {
        if offsets.is_empty() {
            return true;
        }
        let spans = self.spans[self.position(offsets.start)..].iter();
        let mut held = 0;
        for span in spans.take_while(|span| span.offsets.start < offsets.end) {
            if !span.status.is_held_by(member) {
                return false;
            }
            held += span.offsets.end.min(offsets.end) - span.offsets.start.max(offsets.start);
        }
        // The broker finishes gaps itself, and a client may report them too.
        (kind == GAP || held == offsets.end - offsets.start)
            && (kind != RENEW || self.rules.may_renew)
    }

    fn apply(&mut self, offsets: Range<i64>, kind: u8, now: i64) {
        self.edit(offsets, |span, rules, stats| {
            let count = length(&span.offsets);
            match kind {
                ACCEPT => {
                    stats.accepted += count;
                    span.status = Status::Finished;
                }
                RELEASE => {
                    stats.released += count;
                    span.status = rules.failed(span, now, stats);
                }
                REJECT => {
                    stats.rejected += count;
                    span.status = rules.archived(Cause::Rejected);
                }
                RENEW => {
                    if let Status::Acquired { until, .. } = &mut span.status {
                        *until = now.saturating_add_unsigned(rules.lock_ms);
                    }
                }
                _ => span.status = Status::Finished,
            }
        });
    }
}

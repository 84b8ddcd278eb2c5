//! Converts a window to and from its stored form, in which an acquired record is available with its previous count.

use jangbu_base::protocol::proto::share::{Range, State};

use super::{Rules, Span, Status, Window, length};
use crate::groups::share::Parked;
use crate::share::stats::Stats;

impl Window {
    /// Drops what lies beyond `log_end`: those records were lost, and others may take their offsets. The unfinished and parked
    /// ones count as overtaken.
    pub(in crate::share) fn load(state: &State, log_end: i64, rules: Rules, now: i64) -> Self {
        let next = state.next.min(log_end).max(0);
        let mut spans: Vec<Span> = Vec::with_capacity(state.unfinished.len());
        for range in &state.unfinished {
            let floor = spans.last().map_or(0, |span| span.offsets.end);
            let offsets = range.first.max(floor)..range.last.saturating_add(1).min(next);
            let count = u16::try_from(range.delivery_count).unwrap_or(u16::MAX);
            let status = match range.archiving {
                Some(_) => Status::Archiving(range.archiving()),
                // The clock of the previous leader may have been ahead.
                None => Status::available_at(
                    range.not_before_ms.min(rules.backoff_end(count, now)),
                    now,
                ),
            };
            if !offsets.is_empty() {
                let redrives = u16::try_from(range.redrives).unwrap_or(u16::MAX);
                spans.push(Span { offsets, count, status, redrives });
            }
        }
        let unfinished = spans.iter().map(|span| length(&span.offsets)).sum();
        // A new or reset state is written once, so that it has an epoch by which lost records can be told.
        let version = u64::from(next != state.next || state.written_epoch == 0);
        let overtaken = state.overtaken.saturating_add(Self::lost(state, next));
        let requeued = state.requeued.clone();
        let mut parked = Parked::decode(&state.parked);
        parked.keep(0..next);
        Self {
            rules,
            spans,
            next,
            unfinished,
            overtaken,
            requeued,
            parked,
            version,
            stats: Stats::default(),
        }
    }

    /// The number of unfinished and parked records of `state` from `log_end` on.
    pub(in crate::share) fn lost(state: &State, log_end: i64) -> u64 {
        let ranges = state.unfinished.iter().filter(|range| range.last >= log_end);
        let counts = ranges.map(|it| length(&(it.first.max(log_end)..it.last.saturating_add(1))));
        counts.fold(Parked::count_in(&state.parked, log_end), u64::saturating_add)
    }

    /// Without the fields that fence writes.
    pub(in crate::share) fn state(&self) -> State {
        let mut unfinished: Vec<_> = self.spans.iter().map(stored).collect();
        unfinished.dedup_by(|next, range| {
            let is_continued = *next == Range { first: range.last + 1, last: next.last, ..*range };
            if is_continued {
                range.last = next.last;
            }
            is_continued
        });
        State {
            next: self.next,
            unfinished,
            overtaken: self.overtaken,
            requeued: self.requeued.clone(),
            parked: self.parked.encode(),
            ..State::default()
        }
    }

    /// The records that wait to become dead letters.
    pub(in crate::share) fn letters(&self) -> Vec<Range> {
        self.spans.iter().map(stored).filter(|range| range.archiving.is_some()).collect()
    }
}

fn stored(span: &Span) -> Range {
    let mut range = Range {
        first: span.offsets.start,
        last: span.offsets.end - 1,
        delivery_count: span.count.into(),
        redrives: span.redrives.into(),
        ..Range::default()
    };
    match span.status {
        Status::Delayed { until } => range.not_before_ms = until,
        Status::Acquired { .. } => range.delivery_count -= 1,
        Status::Archiving(cause) => range.set_archiving(cause),
        Status::Available | Status::Finished | Status::Parked => {}
    }
    range
}

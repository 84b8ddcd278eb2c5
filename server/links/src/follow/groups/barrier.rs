//! The ends that the mirrors must reach before some group positions apply.
//!
//! They are read after the positions, so they cover all output of the input below those. A transaction's markers are written after
//! its offsets show, so an end also covers the end of each transaction that was open.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::time::Duration;

use jangbu_base::config::links::selects_topic;
use jangbu_base::protocol::proto::links::State;
use jangbu_engine::PartitionId;
use jangbu_replication::mutation::{self, Mutation};
use tokio::time::Instant;
use uuid::Uuid;

use crate::follow::INTERVAL;
use crate::follow::topics::{GRACE, is_filling};
use crate::layout::{self, Bound, Place};
use crate::runner::{Runner, ago};
use crate::source::Result;

/// A transaction that stays open for this long while its partition has a leader had not been committed.
const MARKER_PATIENCE: Duration = Duration::from_secs(15);

/// The log start and the high watermark of mirrored partitions.
pub(super) type Ranges = HashMap<PartitionId, Range<i64>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Unknown,
    /// Transactions that began below this offset may still be open.
    Open(i64),
    Known(i64),
}

impl End {
    /// After the source has returned its last stable offset, and then its end.
    fn advance(self, stable: i64, end: i64, is_overdue: bool) -> Self {
        match self {
            Self::Known(_) => self,
            Self::Unknown if stable < end => Self::Open(end),
            Self::Open(open) if stable < open && !is_overdue => self,
            Self::Unknown | Self::Open(_) => Self::Known(end),
        }
    }
}

#[derive(Debug)]
pub(super) struct Barrier {
    /// After the positions were read.
    pub(super) begun: Instant,
    /// Since when every leader has responded.
    steady_since: Instant,
    /// The topics that were promoted before the positions were read.
    promoted: BTreeSet<Uuid>,
    /// `None` until the source's partitions are listed.
    ends: Option<BTreeMap<Place, End>>,
}

impl Barrier {
    pub(super) fn new(promoted: BTreeSet<Uuid>) -> Self {
        Self { begun: Instant::now(), steady_since: Instant::now(), promoted, ends: None }
    }

    /// Whether a mirror has been cut since the positions were read. It never gets what it lacked, so they never apply.
    pub(super) fn is_void(&self, runner: &Runner) -> bool {
        runner.is_ended() || !promoted(runner).is_subset(&self.promoted)
    }

    /// Reads the ends that are not known yet.
    pub(super) async fn read(&mut self, runner: &Runner) -> Result<()> {
        let read = self.read_missing(runner).await;
        if read != Ok(true) {
            self.steady_since = Instant::now();
        }
        read.map(drop)
    }

    /// Returns whether every leader responded.
    async fn read_missing(&mut self, runner: &Runner) -> Result<bool> {
        let (begun, is_overdue) = (self.begun, self.steady_since.elapsed() >= MARKER_PATIENCE);
        let since = begun.max(ago(INTERVAL));
        let layout = runner.confirmed_layout(since, since).await?;
        let ends = self.ends.get_or_insert_with(|| {
            let selected =
                layout.topics.iter().filter(|(name, _)| selects_topic(&runner.link.spec, name));
            let places = selected.flat_map(|(name, it)| layout::places(name, it.leaders.len()));
            places.map(|place| (place, End::Unknown)).collect()
        });
        let is_exempt = runner.exemptions(begun);
        ends.retain(|(name, _), _| !is_exempt(name));
        let missing = ends.iter().filter(|(_, end)| !matches!(end, End::Known(_)));
        let places: Vec<_> = missing.map(|(place, _)| place.clone()).collect();
        let source = runner.source().await?;
        let stable = layout.offsets(&*source, &places, Bound::Stable).await;
        let found = layout.offsets(&*source, &places, Bound::End).await;
        let mut is_steady = true;
        for (place, stable) in stable {
            match (ends.get_mut(&place), stable, found.get(&place)) {
                (Some(known), Ok(stable), Some(Ok(end))) => {
                    *known = known.advance(stable, *end, is_overdue)
                }
                _ => is_steady = false,
            }
        }
        Ok(is_steady)
    }

    /// Why the positions do not apply yet, if they do not.
    pub(super) fn obstacle(&self, runner: &Runner, ranges: &Ranges) -> Option<String> {
        if self.is_void(runner) {
            return Some("a mirror has been promoted since they were read".to_owned());
        }
        let Some(ends) = &self.ends else {
            return Some("the source's ends are unknown".to_owned());
        };
        if mutation::is_on(Mutation::HastyPositions) {
            return None;
        }
        let image = runner.broker().controller.image();
        ends.iter().find_map(|((name, index), end)| {
            let placed = image.topic(name).and_then(|topic| topic.partition(*index));
            let own = placed.and_then(|placed| ranges.get(&placed.group)).map(|range| range.end);
            let reason = match end {
                End::Known(end) if own.unwrap_or(0) >= *end => return None,
                End::Known(_) => "lacks records that the source had when they were read",
                End::Open(_) => "has an open transaction on the source",
                End::Unknown => "has no confirmed end on the source",
            };
            Some(format!("{name}-{index} {reason}"))
        })
    }
}

pub(super) fn promoted(runner: &Runner) -> BTreeSet<Uuid> {
    runner.topics(&[State::Promoting, State::Promoted]).iter().map(|topic| topic.id).collect()
}

impl Runner {
    /// Whether a topic does not hold back the positions that were read at `begun`. Each that does not is listed elsewhere.
    fn exemptions(&self, begun: Instant) -> impl Fn(&str) -> bool {
        let has_topics = self.checkpoint().has_topics || !self.has_records();
        move |name| match self.broker().topic(name) {
            None => has_topics && begun.elapsed() >= GRACE,
            Some(topic) => {
                topic.mirror.as_deref().filter(|_| self.owns(&topic)).is_none_or(|mirror| {
                    !matches!(mirror.state(), State::Mirroring | State::Adopting)
                        || is_filling(mirror)
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_covers_the_markers_of_the_transactions_that_were_open() {
        assert_eq!(End::Unknown.advance(10, 10, false), End::Known(10));
        let open = End::Unknown.advance(4, 10, true);
        assert_eq!(open, End::Open(10));
        assert_eq!(open.advance(4, 12, false), open);
        assert_eq!(
            open.advance(11, 15, false),
            End::Known(15),
            "a later transaction does not count"
        );
        assert_eq!(
            open.advance(4, 15, true),
            End::Known(15),
            "an unrelated job holds nothing back for long"
        );
    }
}

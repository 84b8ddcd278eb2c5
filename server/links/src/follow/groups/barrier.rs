//! The ends that the mirrors must reach before some group positions apply.
//!
//! They are read after the positions, so they cover all output of the input below those. A transaction's markers are written after
//! its offsets show, so an end also covers the end of each transaction that was open, unless the source says that it is not committed.
//!
//! Any topic may be a job's output. So each that the link selects counts until it is failed over or waived, even without a working mirror.
//! A promoted one has what the source had up to its cuts.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::config::links::selects_topic;
use jangbu_base::protocol::link_findings::{Cause, is_waived, ranked};
use jangbu_base::protocol::proto::links::{Finding, State};
use jangbu_controller::Topic;
use jangbu_controller::links::Item;
use jangbu_engine::PartitionId;
use jangbu_replication::mutation::{self, Mutation};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::follow::INTERVAL;
use crate::layout::{self, Bound, Layout, Place};
use crate::runner::{Runner, ago, is_failed_over, state_of};
use crate::source::Result;

/// Most transactions end sooner. After this, and then this often, the source is asked whether those that are open are committed.
const MARKER_WAIT: Duration = Duration::from_secs(5);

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
    /// After the source has said whether every committed transaction has its marker, then its last stable offset, and then its end.
    fn advance(self, is_marked: bool, stable: i64, end: i64) -> Self {
        match self {
            Self::Known(_) => self,
            Self::Unknown if stable < end => Self::Open(end),
            Self::Open(open) if stable < open && !is_marked => self,
            Self::Unknown | Self::Open(_) => Self::Known(end),
        }
    }
}

#[derive(Debug)]
pub(super) struct Barrier {
    /// After the positions were read.
    begun: Instant,
    /// When the source was last asked about its transactions, or else `begun`.
    asked: Instant,
    /// The topics that were promoted before the positions were read.
    promoted: BTreeSet<Uuid>,
    /// `None` until the source's partitions are listed.
    ends: Option<BTreeMap<Place, End>>,
    /// Of the source's topics at that time.
    ids: BTreeMap<String, Uuid>,
    waivers: Vec<String>,
    /// Why the source may have a topic that the link does not see.
    hidden: Option<String>,
}

impl Barrier {
    pub(super) fn new(promoted: BTreeSet<Uuid>, waivers: Vec<String>) -> Self {
        let (begun, ids) = (Instant::now(), BTreeMap::new());
        Self { begun, asked: begun, promoted, ends: None, ids, waivers, hidden: None }
    }

    /// Whether a mirror has been cut since the positions were read. It never gets what it lacked, so they never apply.
    pub(super) fn is_void(&self, runner: &Runner) -> bool {
        runner.is_ended() || !promoted(runner).is_subset(&self.promoted)
    }

    /// Reads the ends that are not known yet.
    pub(super) async fn read(&mut self, runner: &Runner) -> Result<()> {
        let since = self.begun.max(ago(INTERVAL));
        let layout = runner.confirmed_layout(since, since).await?;
        if self.ends.is_none() {
            // Until the upgrade is final, no waiver can be stored.
            let found = if runner.is_upgraded() {
                runner.hidden_topics(&layout).await?
            } else {
                Vec::new()
            };
            let is_open = |it: &Finding| it.cause() == Cause::HiddenTopic && !it.is_waived;
            self.hidden =
                ranked(found, &self.waivers).into_iter().find(is_open).map(|it| it.detail);
            if self.hidden.is_some() {
                return Ok(());
            }
            self.list(runner, &layout);
        }
        let (ids, ends) = (&self.ids, self.ends.get_or_insert_default());
        // A mirror fails once the source confirms that its topic is deleted, and not just hidden.
        let exists = |name: &String| {
            layout.topics.get(name).is_some_and(|it| it.id == ids[name])
                || copy_of(runner, name, ids[name])
                    .is_some_and(|it| state_of(&it) == State::Mirroring)
        };
        ends.retain(|(name, _), _| exists(name));
        let places_where = |is_it: fn(&End) -> bool| {
            Vec::from_iter(ends.iter().filter(|(_, end)| is_it(end)).map(|(it, _)| it.clone()))
        };
        let open = places_where(|end| matches!(end, End::Open(_)));
        let missing = places_where(|end| !matches!(end, End::Known(_)));
        let (source, mut marked) = (runner.source().await?, BTreeSet::new());
        if !open.is_empty() && self.asked.elapsed() >= MARKER_WAIT {
            let response = timeout(MARKER_WAIT, source.marked(&open)).await;
            (self.asked, marked) =
                (Instant::now(), response.into_iter().flatten().flatten().collect());
        }
        let stable = layout.offsets(&*source, &missing, Bound::Stable).await;
        let found = layout.offsets(&*source, &missing, Bound::End).await;
        for (place, stable) in stable {
            if let (Some(known), Ok(stable), Some(Ok(end))) =
                (ends.get_mut(&place), stable, found.get(&place))
            {
                *known = known.advance(marked.contains(&place), stable, *end);
            }
        }
        Ok(())
    }

    /// Notes the partitions that may have the output of the positions.
    fn list(&mut self, runner: &Runner, layout: &Layout) {
        let mirrors = runner.topics(&[State::Mirroring]);
        let mirrors = mirrors.iter().map(|it| (&it.name, (it.id, it.partitions.len())));
        let listed = layout.topics.iter().map(|(name, it)| (name, (it.id, it.leaders.len())));
        let (kept, ends) = (runner.kept(), self.ends.get_or_insert_default());
        for (name, (id, count)) in BTreeMap::from_iter(mirrors.chain(listed)) {
            let own = runner.broker().topic(name).filter(|it| runner.owns(it));
            let causes: &[_] = match own.as_deref().map(state_of) {
                _ if own.as_deref().is_some_and(is_failed_over) => continue,
                _ if kept.contains(&Item::DeletedTopic(name.clone(), id)) => continue,
                Some(State::Failed) => &[Cause::FailedMirror],
                Some(State::Promoting | State::Promoted) => {
                    &[Cause::StrandedRecords, Cause::StrandedTopic, Cause::UnmirroredTopic]
                }
                Some(_) if layout.topics.contains_key(name) => &[],
                Some(_) => &[Cause::HiddenTopic],
                None => &[Cause::UnmirroredTopic],
            };
            let is_accepted = causes.iter().any(|cause| is_waived(&self.waivers, *cause, name));
            if selects_topic(&runner.link.spec, name) && !is_accepted {
                self.ids.insert(name.clone(), id);
                ends.extend(layout::places(name, count).map(|place| (place, End::Unknown)));
            }
        }
    }

    /// Why the positions do not apply yet, if they do not.
    pub(super) fn obstacle(&self, runner: &Runner, ranges: &Ranges) -> Option<String> {
        if self.is_void(runner) {
            return Some("a mirror has been promoted since they were read".to_owned());
        }
        let Some(ends) = &self.ends else {
            return Some(self.hidden.as_deref().unwrap_or("the source's ends are unknown").into());
        };
        if mutation::is_on(Mutation::HastyPositions) {
            return None;
        }
        ends.iter().find_map(|((name, index), end)| {
            let copy = copy_of(runner, name, self.ids[name]);
            let cuts = copy.as_ref().filter(|it| !it.is_mirror()).and_then(|it| it.mirror.as_ref());
            let placed = copy.as_ref().and_then(|topic| topic.partition(*index));
            let own = match cuts {
                Some(mirror) => mirror.cuts.get(usize::try_from(*index).ok()?).map(|it| it.offset),
                None => placed.and_then(|placed| ranges.get(&placed.group)).map(|range| range.end),
            };
            let reason = match end {
                End::Known(end) if own.unwrap_or(0) >= *end => return None,
                End::Known(_) if cuts.is_some() => "is written on the source after its promotion",
                End::Known(_) if copy.is_none_or(|it| state_of(&it) == State::Failed) => {
                    "has no working mirror, and may hold their output"
                }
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

/// The link's mirror of the source's topic with this name and id, if all its records up to any cuts are the source's.
fn copy_of(runner: &Runner, name: &str, id: Uuid) -> Option<Arc<Topic>> {
    let topic = runner.broker().topic(name).filter(|topic| runner.owns(topic))?;
    let mirror = topic.mirror.as_ref()?;
    let is_copy = match mirror.state() {
        State::Mirroring | State::Promoting | State::Promoted => {
            topic.id == id || !mirror.has_source_id
        }
        State::Failed => topic.id == id && !mirror.has_diverged,
        State::Adopting => false,
    };
    is_copy.then_some(topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_covers_the_markers_of_the_transactions_that_were_open() {
        assert_eq!(End::Unknown.advance(false, 10, 10), End::Known(10));
        let open = End::Unknown.advance(false, 4, 10);
        assert_eq!(open, End::Open(10));
        assert_eq!(open.advance(false, 4, 12), open);
        assert_eq!(
            open.advance(false, 11, 15),
            End::Known(15),
            "a later transaction does not count"
        );
        assert_eq!(
            open.advance(true, 4, 15),
            End::Known(15),
            "a transaction that is not committed holds nothing back"
        );
    }
}

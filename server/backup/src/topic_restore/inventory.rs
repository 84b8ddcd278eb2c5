//! Lists the topics that can be restored, each with the newest point that has it.
//!
//! It bisects, and reads the points between two only if a topic has disappeared or may have lived there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use jangbu_base::protocol::proto::metadata::State;
use jangbu_broker::topics::Refusal;
use jangbu_remote::points::{self, PointId};
use jangbu_remote::{Error, Store};
use uuid::Uuid;

use super::source::{PARALLEL_READS, in_force, metadata};
use super::store_failed;

/// The points that one listing reads, newest first.
const READS_MAX: usize = 2048;

#[derive(Debug)]
pub struct Inventory {
    /// The newest point that was examined.
    pub point: PointId,
    pub topics: Vec<Restorable>,
    /// False if older points may have further topics.
    pub is_complete: bool,
}

#[derive(Debug)]
pub struct Restorable {
    pub id: Uuid,
    pub name: String,
    pub partitions: usize,
    pub point: PointId,
}

/// What tells whether topics have come and gone since another point.
struct Outline {
    ids: BTreeSet<Uuid>,
    groups: Vec<u32>,
    /// `None` while a restore holds groups that no topic has yet.
    next_group: Option<u32>,
}

/// A point's place in the list, and its outline unless it is damaged or has just expired.
type Probe = (usize, Option<Arc<Outline>>);

/// The topics of the point in force at `to_ms`, or else of the newest. `with_earlier` adds those of all earlier points.
pub(crate) async fn inventory(
    store: &Store,
    to_ms: Option<i64>,
    with_earlier: bool,
) -> Result<Inventory, Refusal> {
    let mut all = points::list(store).await.map_err(store_failed)?;
    let (point, _) = in_force(&all, to_ms)?;
    all.retain(|other| *other == point || (with_earlier && *other < point));
    let mut search = Search { store, all, found: BTreeMap::new() };
    let is_complete = search.run().await.map_err(store_failed)?;
    Ok(Inventory { point, topics: search.found.into_values().collect(), is_complete })
}

struct Search<'a> {
    store: &'a Store,
    all: Vec<PointId>,
    found: BTreeMap<Uuid, Restorable>,
}

impl Search<'_> {
    /// Returns whether it has examined all that it had to.
    async fn run(&mut self) -> Result<bool, Error> {
        let last = self.all.len() - 1;
        if last == 0 {
            let state = read(self.store, self.all[0]).await?;
            self.note(0, state);
            return Ok(true);
        }
        let mut open = Vec::new();
        if let [oldest, newest] = &self.probe(vec![0, last]).await?[..] {
            open.push((oldest.clone(), newest.clone()));
        }
        let mut reads = 0;
        loop {
            open.retain(|(left, right)| may_hide_topics(left, right));
            if open.is_empty() || reads >= READS_MAX {
                return Ok(open.is_empty());
            }
            let newest = open.split_off(open.len().saturating_sub(PARALLEL_READS));
            let middles = newest.iter().map(|(left, right)| left.0.midpoint(right.0)).collect();
            reads += newest.len();
            for (middle, (left, right)) in self.probe(middles).await?.into_iter().zip(newest) {
                open.extend([(left, middle.clone()), (middle, right)]);
            }
        }
    }

    async fn probe(&mut self, places: Vec<usize>) -> Result<Vec<Probe>, Error> {
        let (store, mut reads) = (self.store, Vec::new());
        for at in places {
            let id = self.all[at];
            reads.push(async move {
                match read(store, id).await {
                    Err(error) if error.is_damage() => Ok((at, None)),
                    state => state.map(|state| (at, Some(state))),
                }
            });
        }
        let states = try_join_all(reads).await?.into_iter();
        Ok(states.map(|(at, state)| (at, state.map(|state| self.note(at, state)))).collect())
    }

    fn note(&mut self, at: usize, state: State) -> Arc<Outline> {
        let (point, mut ids, mut groups) = (self.all[at], BTreeSet::new(), Vec::new());
        for topic in state.topics {
            let id = Uuid::from_slice(&topic.id).unwrap_or_default();
            ids.insert(id);
            groups.extend(topic.partitions.iter().map(|partition| partition.group));
            if self.found.get(&id).is_none_or(|known| known.point < point) {
                let (name, partitions) = (topic.name, topic.partitions.len());
                self.found.insert(id, Restorable { id, name, partitions, point });
            }
        }
        let next_group = state.restores.is_empty().then_some(state.next_group);
        Arc::new(Outline { ids, groups, next_group })
    }
}

async fn read(store: &Store, id: PointId) -> Result<State, Error> {
    metadata(store, &points::load(store, id).await?)
}

/// Whether a point between these two may be the last with some topic.
fn may_hide_topics(left: &Probe, right: &Probe) -> bool {
    let loses_nothing = || {
        let (left, right) = (left.1.as_ref()?, right.1.as_ref()?);
        // Groups are numbered in sequence, so a topic that came and went leaves a hole.
        let created = left.next_group?..right.next_group?;
        let kept = right.groups.iter().filter(|group| created.contains(group)).count();
        Some(kept == created.len() && left.ids.is_subset(&right.ids))
    };
    left.0 + 1 < right.0 && loses_nothing() != Some(true)
}

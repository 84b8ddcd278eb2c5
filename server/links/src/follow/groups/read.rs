//! Reads each group on the source and in this cluster, and notices when it is active on the source.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use jangbu_base::config::links::selects_group;
use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use jangbu_coordinator::groups::copies::{Holdings, Mirrors, Origin, Place, Positions};
use jangbu_coordinator::groups::find_or_create;
use tokio::time::Instant;

use super::ahead::Known;
use super::barrier::Ranges;
use super::plan::{Activity, Fallback, Plan, View};
use super::{Memory, PARALLEL_MAX, id_of};
use crate::layout;
use crate::runner::Runner;
use crate::source::{Group, Result, Source};

/// Up to this many partitions, a promotion also looks for a group's first offset in an open transaction.
const ASKED_MAX: usize = 1000;

/// A group on the source.
#[derive(Debug, Default)]
pub(super) struct Seen {
    positions: Positions,
    read_ms: i64,
    /// Until the positions here have followed it.
    pub(super) activity: Option<Activity>,
    /// A share group's own positions here, and since when it has had them.
    own: (Vec<i64>, i64),
}

/// One group on both sides.
#[derive(Clone)]
pub(super) struct Read {
    pub(super) group: Group,
    pub(super) held: Holdings,
    pub(super) source: Positions,
    pub(super) fallback: Fallback,
    pub(super) uncommitted: BTreeSet<Place>,
    pub(super) activity: Option<Activity>,
    pub(super) changed_ms: i64,
    pub(super) deletes: bool,
}

/// The groups of this node.
#[derive(Default)]
pub(super) struct Reads {
    pub(super) mirrors: Mirrors,
    pub(super) groups: Vec<Read>,
    /// Those that could not be read, with the reason.
    pub(super) failed: Vec<(String, String)>,
}

impl Read {
    pub(super) fn plan(
        &self,
        mirrors: &Mirrors,
        safe: Option<&Positions>,
        ranges: &Ranges,
    ) -> Plan {
        let Self { ref source, ref uncommitted, ref held, activity, changed_ms, deletes, .. } =
            *self;
        let fallback = &self.fallback;
        let view =
            View { source, uncommitted, safe, held, fallback, activity, changed_ms, deletes };
        view.plan(|place| ranges.get(&id_of(mirrors, place)?).cloned())
    }
}

impl Runner {
    /// All groups of the source.
    pub(crate) async fn listed_groups(&self) -> Result<Vec<Group>> {
        if self.link.spec.skips_groups {
            return Ok(Vec::new());
        }
        let listed = self.source().await?.groups().await;
        listed.map_err(|reason| format!("cannot list the source's groups: {reason}"))
    }

    /// The groups that this node coordinates, with those that have copies although the source no longer lists them.
    fn own_groups(
        &self,
        memory: &mut Memory,
        mirrors: &Mirrors,
        listed: Vec<Group>,
        read_ms: i64,
    ) -> BTreeMap<String, Group> {
        let coordinator = &self.node.coordinators.groups;
        let ahead = self.groups_ahead();
        let mut groups: BTreeMap<_, _> = listed.into_iter().map(|it| (it.id.clone(), it)).collect();
        for (id, held) in coordinator
            .holdings(mirrors)
            .into_iter()
            .filter(|(id, _)| selects_group(&self.link.spec, id))
        {
            // A list omits the groups of a broker that is down.
            let is_known = ahead.iter().any(|(group, _)| *group == id)
                || held.positions.values().any(|it| it.origin == Origin::Link);
            if !held.is_share && is_known {
                groups.entry(id.clone()).or_insert(Group { id, ..Group::default() });
            } else if !groups.contains_key(&id) {
                self.following.fallbacks.lock().insert(id.clone(), Known::default());
                // So that its first commit on the source counts as activity.
                memory.seen.entry(id).or_default().read_ms = read_ms;
            }
        }
        groups.retain(|id, _| coordinator.coordinates(id));
        groups
    }

    /// Reads the selected groups that this node coordinates.
    pub(super) async fn read_groups(
        &self,
        memory: &mut Memory,
        mut mirrors: Mirrors,
        mut listed: Vec<Group>,
        is_final: bool,
    ) -> Result<Reads> {
        let coordinator = &self.node.coordinators.groups;
        listed.retain(|group| selects_group(&self.link.spec, &group.id));
        if mirrors.is_empty() {
            return Ok(Reads::default());
        } else if !listed.is_empty() {
            find_or_create(self.broker())
                .await
                .map_err(|code| format!("cannot store group offsets: {code}"))?;
        }
        let (source, read_ms) = (self.source().await?, now_ms());
        let groups = self.own_groups(memory, &mirrors, listed, read_ms);
        memory
            .seen
            .retain(|id, seen| groups.contains_key(id) || seen.read_ms == read_ms || is_final);
        let is_seen = |id: &String| groups.contains_key(id) || memory.seen.contains_key(id);
        self.following.fallbacks.lock().retain(|id, _| is_seen(id));
        let known = &mirrors;
        let source = &*source;
        let read = |group: Group| async move {
            (read_group(source, &group, known, is_final).await, group)
        };
        let found: Vec<_> =
            stream::iter(groups.into_values()).map(read).buffered(PARALLEL_MAX).collect().await;
        if found.is_empty() {
            return Ok(Reads::default());
        }
        // Afterwards, because the positions may be those of a new topic with an old name.
        let layout = self.layout(Instant::now()).await?;
        let is_current = |topic: &Topic| {
            self.broker().topic(&topic.name).is_some_and(|it| it.id == topic.id && it.is_mirror())
        };
        mirrors.retain(|_, topic| is_current(topic) && layout.source_of(topic).is_some());
        let (mut holdings, mut reads) =
            (coordinator.holdings(&mirrors), Reads { mirrors, ..Reads::default() });
        for (found, group) in found {
            let (mut source, mut uncommitted) = match found {
                Ok(found) => found,
                Err(reason) => {
                    reads.failed.push((group.id, reason));
                    continue;
                }
            };
            let activity = memory.note(&group.id, (&source, &uncommitted), &reads.mirrors, read_ms);
            source.retain(|place, _| id_of(&reads.mirrors, place).is_some());
            uncommitted.retain(|place| {
                id_of(&reads.mirrors, place).is_some() && !source.contains_key(place)
            });
            let held = Holdings {
                is_share: group.is_share,
                ..holdings.remove(&group.id).unwrap_or_default()
            };
            let changed_ms = memory.note_own(&group.id, &held);
            let deletes = !group.is_share && (is_final || !group.has_members);
            let fallback =
                self.following.fallbacks.lock().get(&group.id).map(|it| it.fallback.clone());
            reads.groups.push(Read {
                fallback: fallback.unwrap_or_default(),
                group,
                held,
                source,
                uncommitted,
                activity,
                changed_ms,
                deletes,
            });
        }
        Ok(reads)
    }
}

impl Memory {
    /// Remembers a group's positions on the source, and returns whether it has committed in a mirrored partition, or is reading one.
    fn note(
        &mut self,
        group: &str,
        (positions, assigned): (&Positions, &BTreeSet<Place>),
        mirrors: &Mirrors,
        read_ms: i64,
    ) -> Option<Activity> {
        let activity = self.seen.get(group).and_then(|seen| {
            let has_moved = |(place, (offset, _)): (&Place, &(i64, String))| {
                mirrors.contains_key(&place.0)
                    && seen.positions.get(place).is_none_or(|(old, _)| old != offset)
            };
            let new = Activity { after_ms: seen.read_ms, by_ms: now_ms() };
            let is_reading = assigned.iter().any(|(name, _)| mirrors.contains_key(name));
            (is_reading || positions.iter().any(has_moved)).then_some(new).or(seen.activity)
        });
        let seen = self.seen.entry(group.to_owned()).or_default();
        seen.positions.clone_from(positions);
        (seen.read_ms, seen.activity) = (read_ms, activity);
        activity
    }

    /// Returns a time just before the round that first saw a share group's own positions as they are; 0 for other groups.
    fn note_own(&mut self, group: &str, held: &Holdings) -> i64 {
        let Some(seen) = self.seen.get_mut(group).filter(|_| held.is_share) else { return 0 };
        let own = held.positions.values().filter(|it| matches!(it.origin, Origin::Own { .. }));
        let own: Vec<_> = own.flat_map(|it| [it.offset, it.end]).collect();
        if seen.own.0 != own {
            seen.own = (own, seen.read_ms - 1);
        }
        seen.own.1
    }
}

/// A group's positions, and the partitions of its members. With `is_final`, it fails while a transaction has a position in one of
/// `mirrors` pending.
async fn read_group(
    source: &dyn Source,
    group: &Group,
    mirrors: &Mirrors,
    is_final: bool,
) -> Result<(Positions, BTreeSet<Place>)> {
    let mut positions = source.positions(group).await?;
    if !is_final {
        let assigned = if group.has_members {
            source.assignment(group).await.unwrap_or_default()
        } else {
            Vec::new()
        };
        return Ok((positions, assigned.into_iter().collect()));
    }
    let all = mirrors.iter().flat_map(|(name, it)| layout::places(name, it.partitions.len()));
    let mut places: Vec<_> = all.take(ASKED_MAX + 1).collect();
    if places.len() > ASKED_MAX {
        places = positions.keys().filter(|(name, _)| mirrors.contains_key(name)).cloned().collect();
    }
    if !group.is_share && !places.is_empty() {
        positions.extend(source.stable_positions(group, &places).await?);
    }
    Ok((positions, BTreeSet::new()))
}

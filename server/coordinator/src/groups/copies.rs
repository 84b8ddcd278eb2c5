//! Keeps clients from changing a mirrored group, and reads and writes its positions for its link.
//!
//! Invariants:
//! - A write applies only if the position is still what the link saw.
//! - A copied offset has no leader epoch and does not expire. Its expiry time is what marks it as a copy.
//!
//! Not here: which groups are mirrored, and which positions they get (`server/links/src/follow/groups/plan.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::protocol::proto::share::State;
use jangbu_boxed::boxed;
use jangbu_broker::{Broker, now_ms};
use jangbu_controller::Topic;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::inspect::consumed;
use super::replies::stored;
use super::shard::Ask;
use super::share::Resetter;
use super::table::Stored;
use super::{Committed, Coordinator, Machine};

const NEVER: Option<i64> = Some(i64::MAX);
/// Offsets in one write. Each has up to 4 KiB of metadata.
const TOGETHER_MAX: usize = 128;
/// The log names a refused group once in this time, and at most so many groups.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const LOGGED_MAX: usize = 100;

/// A topic's name and a partition's index.
pub type Place = (String, i32);
/// The topics whose positions are copied, by name.
pub type Mirrors = BTreeMap<String, Arc<Topic>>;
/// Offsets with their metadata.
pub type Positions = BTreeMap<Place, (i64, String)>;

/// Who has set a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Link,
    /// The group, before the topic became a mirror.
    Earlier,
    /// The group, since then. An open transaction counts.
    Own,
}

/// A position in this cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub offset: i64,
    pub metadata: String,
    pub origin: Origin,
}

/// A group of this cluster, with its positions in some mirrors.
#[derive(Debug, Clone, Default)]
pub struct Holdings {
    pub is_share: bool,
    pub has_members: bool,
    /// It has committed in a topic that is no mirror, or its members read one.
    pub uses_writable: bool,
    /// It has positions in other topics.
    pub has_others: bool,
    pub positions: BTreeMap<Place, Held>,
}

/// What becomes of a position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Write {
    Copy(i64, String),
    /// It becomes an ordinary commit, which expires.
    HandOver(i64, String),
    /// It keeps its origin and its expiry.
    Move(i64),
    Delete,
}

pub(super) fn is_copy(offset: &Committed) -> bool {
    offset.expires_ms == NEVER
}

fn held_offset(known: &Stored, topic: &Topic, index: i32) -> Option<Held> {
    let committed = known.offsets.get(&topic.name, index).filter(|it| it.is_of(topic.id));
    let since_ms = topic.mirror.as_ref().map_or(0, |mirror| mirror.since_ms);
    let origin = match committed {
        _ if known.pending.get(&topic.name, index).iter().any(|it| !it.is_superseded) => {
            Origin::Own
        }
        Some(offset) if is_copy(offset) => Origin::Link,
        Some(offset) if offset.committed_ms < since_ms => Origin::Earlier,
        Some(_) => Origin::Own,
        None => return None,
    };
    let (offset, metadata) = committed.map_or((-1, ""), |it| (it.offset, &it.metadata));
    Some(Held { offset, metadata: metadata.to_owned(), origin })
}

fn held_state(state: &State, topic: &Topic) -> Held {
    let origin = match u64::try_from(state.leader_epoch) {
        _ if state.owner == 0 => Origin::Link,
        // A leader of the mirror has delivered to it.
        Ok(epoch) if epoch >= topic.term_floor().0 => Origin::Own,
        _ => Origin::Earlier,
    };
    let offset = state.unfinished.first().map_or(state.next, |range| range.first);
    Held { offset, metadata: String::new(), origin }
}

fn holdings(broker: &Broker, ask: &Ask<'_>, group: &str, mirrors: &Mirrors) -> Holdings {
    let share = ask.machine.share(group).ok().map(|it| it.describe(ask.machine.catalog()));
    let mut read = consumed(ask, group);
    let workers = share.iter().flat_map(|it| &it.members);
    read.extend(workers.clone().flat_map(|it| &it.topics).map(String::as_str));
    let has_members = workers.count() + ask.machine.member_ids(group).len() > 0;
    let is_writable = |name: &&str| broker.topic(name).is_some_and(|it| !it.is_mirror());
    let uses_writable = has_members && read.iter().any(is_writable);
    let mut found =
        Holdings { is_share: share.is_some(), has_members, uses_writable, ..Holdings::default() };
    let Some(known) = ask.table.get(group) else { return found };
    let offsets = known.partitions().filter_map(|(name, index)| {
        let topic = broker.topic(name)?;
        Some((held_offset(known, &topic, index)?, topic, index))
    });
    let states = known.share_states().filter_map(|(id, index, state)| {
        broker.topic_by_id(id).map(|topic| (held_state(state, &topic), topic, index))
    });
    for (held, topic, index) in offsets.chain(states) {
        // A share group's reset looks like a copy.
        let is_copy = held.origin == Origin::Link && topic.mirror.is_some();
        found.uses_writable |= !topic.is_mirror() && !is_copy;
        match mirrors.get(&topic.name).is_some_and(|it| it.id == topic.id) {
            true => drop(found.positions.insert((topic.name.clone(), index), held)),
            false => found.has_others = true,
        }
    }
    found
}

impl Machine {
    /// Of a group that is no share group.
    fn member_ids(&self, id: &str) -> Vec<String> {
        let classic = self.groups.get(id).into_iter().flat_map(|it| it.members.keys());
        let consumers = self.consumers.get(id).into_iter().flat_map(|it| it.members.keys());
        let streams = self.streams.get(id).into_iter().flat_map(|it| it.members.keys());
        classic.chain(consumers).chain(streams).cloned().collect()
    }
}

/// A commit in flight is not in the table yet.
fn check_idle(ask: &Ask<'_>, group: &str) -> Result<(), ResponseError> {
    let classic = ask.machine.groups.get(group).map(|known| known.committing);
    let consumer = || Some(ask.machine.consumers.get(group)?.committing);
    match classic.or_else(consumer).or_else(|| Some(ask.machine.streams.get(group)?.committing)) {
        _ if ask.machine.shares.contains_key(group) => Err(ResponseError::GroupIdNotFound),
        Some(1..) => Err(ResponseError::CoordinatorLoadInProgress),
        _ => Ok(()),
    }
}

/// The writes whose position is still the one in `seen`.
fn unchanged<'a>(
    (known, mirrors): (Option<&'a Stored>, &'a Mirrors),
    seen: &'a Holdings,
    writes: &'a [(Place, Write)],
) -> impl Iterator<Item = (&'a Topic, i32, &'a Write)> {
    writes.iter().filter_map(move |(place @ (name, index), write)| {
        let topic = mirrors.get(name)?;
        let held = known.and_then(|known| held_offset(known, topic, *index));
        (held.as_ref() == seen.positions.get(place)).then_some((&**topic, *index, write))
    })
}

fn committed(
    known: Option<&Stored>,
    (topic, index, write): (&Topic, i32, &Write),
) -> Option<(String, i32, Committed)> {
    let (offset, metadata, committed_ms, expires_ms) = match write {
        Write::Copy(offset, metadata) => (*offset, metadata.clone(), now_ms(), NEVER),
        Write::HandOver(offset, metadata) => (*offset, metadata.clone(), now_ms(), None),
        Write::Move(offset) => {
            let old = known?.offsets.get(&topic.name, index)?;
            (*offset, String::new(), old.committed_ms, old.expires_ms)
        }
        Write::Delete => return None,
    };
    let topic_id = topic.id;
    let value =
        Committed { offset, leader_epoch: -1, metadata, committed_ms, expires_ms, topic_id };
    Some((topic.name.clone(), index, value))
}

impl Coordinator {
    /// Call before a client joins, commits, resets or deletes. A request that passes just before a link claims the group does no
    /// harm: the link removes its members, and trusts only its own copies.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` for a mirrored group, which clients retry.
    pub fn check_writable(&self, group: &str) -> Result<(), ResponseError> {
        let link = self.broker().controller.image().group_link(group).map(str::to_owned);
        let Some(link) = link else { return Ok(()) };
        let mut logged = self.refusals.lock();
        logged.retain(|_, at| at.elapsed() < LOG_INTERVAL);
        if logged.len() < LOGGED_MAX && !logged.contains_key(group) {
            logged.insert(group.to_owned(), Instant::now());
            jangbu_log::warn!(
                group,
                link,
                "refusing a client: the group is read-only until its link is promoted or failed over"
            );
        }
        Err(ResponseError::CoordinatorLoadInProgress)
    }

    /// Whether this node coordinates the group.
    pub fn coordinates(&self, group: &str) -> bool {
        self.named_shard(group).is_ok_and(|shard| shard.act(|_| ()).is_ok())
    }

    /// The groups of this node of which anything is stored.
    pub fn stored_groups(&self) -> Vec<String> {
        let ids = |ask: Ask<'_>| Vec::from_iter(ask.table.iter().map(|(id, _)| id.to_owned()));
        self.shards().iter().flat_map(|shard| shard.act(ids).unwrap_or_default()).collect()
    }

    /// # Errors
    /// Those of the shard.
    pub fn holdings(&self, group: &str, mirrors: &Mirrors) -> Result<Holdings, ResponseError> {
        self.named_shard(group)?.act(|ask| holdings(self.broker(), &ask, group, mirrors))
    }

    /// Removes a group's members, so that none can commit what it has read.
    ///
    /// # Errors
    /// Those of the shard.
    pub fn evict(&self, group: &str) -> Result<(), ResponseError> {
        self.named_shard(group)?.act(|Ask { machine, table, now, limits, fx, .. }| {
            let ids = machine.member_ids(group);
            if let Some(streams) = machine.streams.get_mut(group) {
                streams.remove_members(&ids, now);
                machine.tick_streams(group, table, now, fx);
            } else if !ids.is_empty() {
                let members: Vec<_> = ids.into_iter().map(|id| (id, None)).collect();
                let _gone = machine.leave(group, &members, table, now, limits, fx);
            }
            machine.evict_share(group, now, fx);
        })
    }

    /// Changes the positions of a group that had those of `seen`.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if it is of the other kind, `NON_EMPTY_GROUP` for a share group with members, and those of the shard.
    #[boxed]
    pub async fn write_positions(
        &self,
        group: &str,
        mirrors: &Mirrors,
        seen: &Holdings,
        writes: &[(Place, Write)],
    ) -> Result<(), ResponseError> {
        for some in writes.chunks(TOGETHER_MAX) {
            match seen.is_share {
                true => self.write_share_offsets(group, mirrors, some).await?,
                false => self.write_offsets(group, mirrors, seen, some).await?,
            }
        }
        Ok(())
    }

    async fn write_offsets(
        &self,
        group: &str,
        mirrors: &Mirrors,
        seen: &Holdings,
        writes: &[(Place, Write)],
    ) -> Result<(), ResponseError> {
        let shard = self.named_shard(group)?;
        let asked = shard.ask(|ask| {
            let known = ask.table.get(group);
            let current = unchanged((known, mirrors), seen, writes);
            let offsets: Vec<_> = current.filter_map(|write| committed(known, write)).collect();
            if !offsets.is_empty() {
                check_idle(&ask, group)?;
            }
            ask.machine.write_offsets(group, offsets, None, ask.token, ask.fx);
            Ok(())
        });
        stored(self.broker(), asked?).await?;
        if writes.iter().all(|(_, write)| *write != Write::Delete) {
            return Ok(());
        }
        let asked = shard.ask(|ask| {
            check_idle(&ask, group)?;
            let mut gone = BTreeMap::<_, BTreeSet<_>>::new();
            for (topic, index, write) in unchanged((ask.table.get(group), mirrors), seen, writes) {
                if *write == Write::Delete {
                    gone.entry(topic.name.clone()).or_default().insert(index);
                }
            }
            ask.machine.delete_offsets(group, &gone, ask.table, ask.token, ask.fx);
            Ok(())
        });
        stored(self.broker(), asked?).await
    }

    async fn write_share_offsets(
        &self,
        group: &str,
        mirrors: &Mirrors,
        writes: &[(Place, Write)],
    ) -> Result<(), ResponseError> {
        let offsets = writes.iter().filter_map(|((name, index), write)| {
            let offset = match write {
                Write::Copy(offset, _) | Write::HandOver(offset, _) | Write::Move(offset) => {
                    *offset
                }
                Write::Delete => -1,
            };
            Some((mirrors.get(name)?.id, *index, offset))
        });
        let set = self.set_share_offsets(group, offsets.collect(), Resetter::Link).await;
        set.map_err(|(code, _)| code)
    }
}

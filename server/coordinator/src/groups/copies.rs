//! Reads and writes the group positions in mirrors for a cluster link.
//!
//! Invariants:
//! - A write applies only if the position is still what the link saw. No copy or deletion changes a group with members.
//! - A copied offset has no leader epoch and does not expire. Its expiry time is what marks it as a copy.
//!
//! Not here: which position a group should have (`server/links/src/follow/groups/plan.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use jangbu_base::protocol::proto::share::State;
use jangbu_boxed::boxed;
use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use kafka_protocol::ResponseError;

use super::replies::stored;
use super::shard::Ask;
use super::share::Resetter;
use super::table::Stored;
use super::{Caller, Commit, Committed, Coordinator, Table};

const NEVER: Option<i64> = Some(i64::MAX);
/// Offsets in one write. Each has up to 4 KiB of metadata.
const TOGETHER_MAX: usize = 128;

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
    /// The group, on the mirror. The time is 0 for a share group.
    Own {
        committed_ms: i64,
    },
}

impl Origin {
    /// An open transaction has an offset for the position.
    pub const PENDING: Self = Self::Own { committed_ms: i64::MAX };
}

/// A position in this cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub offset: i64,
    /// The first offset that was never delivered. A share group may have finished records between `offset` and this one.
    pub end: i64,
    pub metadata: String,
    pub origin: Origin,
    /// The same regardless of open transactions. `None` if only such a one has an offset.
    pub committed_by: Option<Origin>,
}

impl Held {
    pub fn new(offsets: Range<i64>, metadata: String, origin: Origin) -> Self {
        let (offset, end) = (offsets.start, offsets.end);
        Self { offset, end, metadata, origin, committed_by: Some(origin) }
    }

    /// The position if the open transactions abort.
    #[must_use]
    pub fn without_pending(&self) -> Option<Self> {
        Some(Self { origin: self.committed_by?, ..self.clone() })
    }
}

/// A group's positions in some mirrors.
#[derive(Debug, Clone, Default)]
pub struct Holdings {
    pub is_share: bool,
    pub positions: BTreeMap<Place, Held>,
}

/// What becomes of a position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Write {
    Copy(i64, String),
    /// It becomes an ordinary commit, which expires.
    HandOver(i64, String),
    /// An offset keeps its origin and its expiry, and a missing one becomes a copy. Members do not prevent it, because they may be dead.
    Move(i64, String),
    Delete,
}

impl Write {
    /// The same position, in a form that members do not prevent. Clients take the offset -1 for none.
    #[must_use]
    pub fn despite_members(self) -> Self {
        match self {
            Self::Copy(offset, metadata) => Self::Move(offset, metadata),
            Self::Delete => Self::Move(-1, String::new()),
            other => other,
        }
    }
}

fn ignore_members(writes: &[(Place, Write)]) -> bool {
    writes.iter().all(|(_, it)| matches!(it, Write::Move(..) | Write::HandOver(..)))
}

pub(super) fn is_copy(offset: &Committed) -> bool {
    offset.expires_ms == NEVER
}

fn held_offset(known: &Stored, topic: &Topic, index: i32) -> Option<Held> {
    let committed = known.offsets.get(&topic.name, index).filter(|it| it.is_of(topic.id));
    let since_ms = topic.mirror.as_ref().map_or(0, |mirror| mirror.since_ms);
    let committed_by = committed.map(|offset| match offset.committed_ms {
        _ if is_copy(offset) => Origin::Link,
        committed_ms if committed_ms < since_ms => Origin::Earlier,
        committed_ms => Origin::Own { committed_ms },
    });
    let is_pending = known.pending.contains(&topic.name, index);
    let origin = if is_pending { Origin::PENDING } else { committed_by? };
    let (offset, metadata) = committed.map_or((-1, ""), |it| (it.offset, &it.metadata));
    Some(Held { offset, end: offset, metadata: metadata.to_owned(), origin, committed_by })
}

fn held_state(state: &State, topic: &Topic) -> Held {
    let origin = match u64::try_from(state.leader_epoch) {
        _ if state.owner == 0 => Origin::Link,
        // A leader of the mirror has delivered to it.
        Ok(epoch) if epoch >= topic.term_floor().0 => Origin::Own { committed_ms: 0 },
        _ => Origin::Earlier,
    };
    let offset = state.unfinished.first().map_or(state.next, |range| range.first);
    Held::new(offset..state.next, String::new(), origin)
}

fn holdings(known: &Stored, mirrors: &Mirrors, ids: &BTreeMap<uuid::Uuid, &Topic>) -> Holdings {
    let offsets = known.partitions().filter_map(|(name, index)| {
        Some(((name.to_owned(), index), held_offset(known, mirrors.get(name)?, index)?))
    });
    let states = known.share_states().filter_map(|(id, index, state)| {
        ids.get(&id).map(|topic| ((topic.name.clone(), index), held_state(state, topic)))
    });
    Holdings { is_share: known.share.is_some(), positions: offsets.chain(states).collect() }
}

/// A commit in flight is not in the table yet.
fn check_idle(ask: &Ask<'_>, group: &str) -> Result<(), ResponseError> {
    let classic = ask.machine.groups.get(group).map(|known| known.committing);
    let consumer = || Some(ask.machine.consumers.get(group)?.committing);
    match classic.or_else(consumer).or_else(|| Some(ask.machine.streams.get(group)?.committing)) {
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
    let (offset, metadata, (committed_ms, expires_ms)) = match write {
        Write::Copy(offset, metadata) => (*offset, metadata.clone(), (now_ms(), NEVER)),
        Write::HandOver(offset, metadata) => (*offset, metadata.clone(), (now_ms(), None)),
        Write::Move(offset, metadata) => {
            let old = known.and_then(|known| known.offsets.get(&topic.name, index));
            let times = old.map_or((now_ms(), NEVER), |old| (old.committed_ms, old.expires_ms));
            (*offset, metadata.clone(), times)
        }
        Write::Delete => return None,
    };
    let topic_id = topic.id;
    let value =
        Committed { offset, leader_epoch: -1, metadata, committed_ms, expires_ms, topic_id };
    Some((topic.name.clone(), index, value))
}

impl Coordinator {
    /// Whether this node coordinates the group.
    pub fn coordinates(&self, group: &str) -> bool {
        self.named_shard(group).is_ok_and(|shard| shard.act(|_| ()).is_ok())
    }

    /// The positions in these topics, for each group of this node that has any.
    pub fn holdings(&self, mirrors: &Mirrors) -> BTreeMap<String, Holdings> {
        let ids = mirrors.values().map(|topic| (topic.id, &**topic)).collect();
        let find = |table: &Table| {
            let all = table.iter().map(|(group, known)| (group, holdings(known, mirrors, &ids)));
            let found = all.filter(|(_, held)| !held.positions.is_empty());
            found.map(|(group, held)| (group.to_owned(), held)).collect::<Vec<_>>()
        };
        let shards = self.shards();
        shards.iter().flat_map(|it| it.act(|ask| find(ask.table)).unwrap_or_default()).collect()
    }

    /// Changes the positions of a group that had those of `seen`. False if its members prevent that, or it is of the other kind.
    ///
    /// # Errors
    /// Those of the shard.
    #[boxed]
    pub async fn write_positions(
        &self,
        group: &str,
        mirrors: &Mirrors,
        seen: &Holdings,
        writes: &[(Place, Write)],
    ) -> Result<bool, ResponseError> {
        for some in writes.chunks(TOGETHER_MAX) {
            let written = match seen.is_share {
                true => self.write_share_offsets(group, mirrors, some).await,
                false => self.write_offsets(group, mirrors, seen, some).await,
            };
            match written {
                Err(
                    ResponseError::UnknownMemberId
                    | ResponseError::NonEmptyGroup
                    | ResponseError::GroupIdNotFound,
                ) => return Ok(false),
                written => written?,
            }
        }
        Ok(true)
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
            if offsets.is_empty() {
                ask.fx.stored(ask.token, Ok(()));
                return Ok(());
            }
            check_idle(&ask, group)?;
            if ignore_members(writes) && ask.machine.share(group).is_err() {
                ask.machine.write_offsets(group, offsets, None, ask.token, ask.fx);
                return Ok(());
            }
            let caller = Caller { member_id: String::new(), instance: None, generation: -1 };
            let commit = Commit { caller, tells_epoch: true, offsets };
            ask.machine.commit(group, commit, ask.token, ask.now, ask.fx)
        });
        stored(self.broker(), asked?).await?;
        if writes.iter().all(|(_, write)| *write != Write::Delete) {
            return Ok(());
        }
        let asked = shard.ask(|ask| {
            check_idle(&ask, group)?;
            let mut gone = BTreeMap::<_, BTreeSet<_>>::new();
            for (topic, index, write) in unchanged((ask.table.get(group), mirrors), seen, writes) {
                if *write == Write::Delete
                    && ask.machine.may_delete_offsets(group, &topic.name).is_ok()
                {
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
        let offsets = writes.iter().filter_map(|((name, index), write)| match write {
            Write::Copy(offset, _) | Write::HandOver(offset, _) | Write::Move(offset, _) => {
                Some((mirrors.get(name)?.id, *index, *offset))
            }
            Write::Delete => None,
        });
        let by = if ignore_members(writes) { Resetter::LinkDespiteMembers } else { Resetter::Link };
        self.set_share_offsets(group, offsets.collect(), by).await.map_err(|(code, _)| code)
    }
}

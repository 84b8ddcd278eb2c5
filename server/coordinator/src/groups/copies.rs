//! Group positions that a cluster link copies from its source.
//!
//! Invariants:
//! - A copy never replaces a position that the group has reached in this cluster, and never changes a group with members.
//! - A copied offset has no leader epoch and does not expire. Its expiry time is what marks it as a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use kafka_protocol::ResponseError;

use super::replies::stored;
use super::shard::Ask;
use super::table::Stored;
use super::{Caller, Commit, Committed, Coordinator, Table};

const NEVER: Option<i64> = Some(i64::MAX);
/// Offsets in one write. Each has up to 4 KiB of metadata.
const TOGETHER_MAX: usize = 128;

/// The topics whose positions are copied, by name.
pub type Mirrors = BTreeMap<String, Arc<Topic>>;
/// Offsets with their metadata, by topic and partition.
pub type Positions = BTreeMap<(String, i32), (i64, String)>;

fn is_copy(offset: &Committed) -> bool {
    offset.expires_ms == NEVER
}

/// Whether the group has committed this since the topic became a mirror.
fn is_own(offset: &Committed, topic: &Topic) -> bool {
    !is_copy(offset) && topic.mirror.as_ref().is_none_or(|it| offset.committed_ms >= it.since_ms)
}

/// The offsets to write, and whether the group has positions of its own in place of some.
fn differences(
    known: Option<&Stored>,
    mirrors: &Mirrors,
    wanted: &Positions,
) -> (Vec<(String, i32, Committed)>, bool) {
    let (mut writes, mut has_own) = (Vec::new(), false);
    for ((name, index), (offset, metadata)) in wanted {
        let Some(topic) = mirrors.get(name) else { continue };
        let is_pending = known.is_some_and(|known| known.pending.contains(name, *index));
        match known.and_then(|known| known.offsets.get(name, *index)) {
            _ if is_pending => has_own = true,
            Some(old) if is_own(old, topic) => has_own |= old.offset != *offset,
            Some(old) if is_copy(old) && (old.offset, &old.metadata) == (*offset, metadata) => {}
            _ => {
                let copy = Committed {
                    offset: *offset,
                    leader_epoch: -1,
                    metadata: metadata.clone(),
                    committed_ms: now_ms(),
                    expires_ms: NEVER,
                    topic_id: topic.id,
                };
                writes.push((name.clone(), *index, copy));
            }
        }
    }
    (writes, has_own)
}

fn copies<'a>(known: &'a Stored, mirrors: &'a Mirrors) -> impl Iterator<Item = (&'a str, i32)> {
    let is_mirrored = |name: &str, offset| is_copy(offset) && mirrors.contains_key(name);
    let found = known.offsets.iter().filter(move |(name, _, offset)| is_mirrored(name, offset));
    found.map(|(name, index, _)| (name, index))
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

impl Coordinator {
    /// Whether this node coordinates the group.
    pub fn coordinates(&self, group: &str) -> bool {
        self.named_shard(group).is_ok_and(|shard| shard.act(|_| ()).is_ok())
    }

    /// The groups of this node that have copied offsets of these topics.
    pub fn with_copies(&self, mirrors: &Mirrors) -> Vec<String> {
        let find = |table: &Table| {
            let found = table.iter().filter(|(_, known)| copies(known, mirrors).next().is_some());
            found.map(|(group, _)| group.to_owned()).collect::<Vec<_>>()
        };
        self.shards()
            .iter()
            .flat_map(|it| it.act(|ask| find(ask.table)).unwrap_or_default())
            .collect()
    }

    /// Commits `wanted` for a consumer group. False if the group keeps some positions of its own.
    ///
    /// # Errors
    /// Those of the shard.
    #[boxed]
    pub async fn copy_offsets(
        &self,
        group: &str,
        mirrors: &Mirrors,
        wanted: &Positions,
    ) -> Result<bool, ResponseError> {
        let shard = self.named_shard(group)?;
        loop {
            let (mut is_done, mut has_own) = (false, false);
            let asked = shard.ask(|ask| {
                let (mut offsets, own) = differences(ask.table.get(group), mirrors, wanted);
                (is_done, has_own) = (offsets.len() <= TOGETHER_MAX, own);
                if offsets.is_empty() {
                    ask.fx.stored(ask.token, Ok(()));
                    return Ok(());
                }
                check_idle(&ask, group)?;
                offsets.truncate(TOGETHER_MAX);
                let caller = Caller { member_id: String::new(), instance: None, generation: -1 };
                let commit = Commit { caller, tells_epoch: true, offsets };
                ask.machine.commit(group, commit, ask.token, ask.now, ask.fx)
            });
            match asked {
                // It has members, or is a share group.
                Err(ResponseError::UnknownMemberId | ResponseError::GroupIdNotFound) => {
                    return Ok(false);
                }
                asked => stored(self.broker(), asked?).await?,
            }
            if is_done {
                return Ok(!has_own);
            }
        }
    }

    /// Deletes the copied offsets that the source no longer has.
    ///
    /// # Errors
    /// Those of the shard.
    #[boxed]
    pub async fn delete_copies(
        &self,
        group: &str,
        mirrors: &Mirrors,
        source: &Positions,
    ) -> Result<(), ResponseError> {
        let asked = self.named_shard(group)?.ask(|ask| {
            let mut gone = BTreeMap::<_, BTreeSet<_>>::new();
            for (name, index) in ask.table.get(group).into_iter().flat_map(|it| copies(it, mirrors))
            {
                if !source.contains_key(&(name.to_owned(), index))
                    && check_idle(&ask, group).is_ok()
                    && ask.machine.may_delete_offsets(group, name).is_ok()
                {
                    gone.entry(name.to_owned()).or_default().insert(index);
                }
            }
            ask.machine.delete_offsets(group, &gone, ask.table, ask.token, ask.fx);
            Ok(())
        });
        stored(self.broker(), asked?).await
    }

    /// Sets the start offsets of a share group. False if the group keeps some of its own.
    ///
    /// # Errors
    /// Those of the shard.
    #[boxed]
    pub async fn copy_share_offsets(
        &self,
        group: &str,
        mirrors: &Mirrors,
        wanted: &Positions,
    ) -> Result<bool, ResponseError> {
        let known = match self.share_states(group) {
            Err(ResponseError::GroupIdNotFound) => Vec::new(),
            known => known?,
        };
        let known: BTreeMap<_, _> =
            known.into_iter().map(|(id, at, state)| ((id, at), state)).collect();
        let (mut offsets, mut has_own) = (Vec::new(), false);
        for ((name, index), (offset, _)) in wanted {
            let Some(topic) = mirrors.get(name) else { continue };
            let is_local = |epoch| u64::try_from(epoch).is_ok_and(|it| it >= topic.term_floor().0);
            match known.get(&(topic.id, *index)) {
                Some(old) if old.next == *offset && old.unfinished.is_empty() => {}
                // A leader of the mirror has delivered to it.
                Some(old) if old.owner != 0 && is_local(old.leader_epoch) => has_own = true,
                _ => offsets.push((topic.id, *index, *offset)),
            }
        }
        if offsets.is_empty() {
            return Ok(!has_own);
        }
        match self.reset_share_offsets(group, offsets).await {
            Err((ResponseError::NonEmptyGroup | ResponseError::GroupIdNotFound, _)) => Ok(false),
            reset => reset.map(|()| !has_own).map_err(|(code, _)| code),
        }
    }
}

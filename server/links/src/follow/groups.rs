//! Copies the positions of the groups that this node coordinates.
//!
//! Invariant: a copied position is not beyond the mirror's end, so a consumer that moves here skips nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures_util::{StreamExt, stream};
use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::proto::links::{PeerResponse, State};
use jangbu_coordinator::groups::copies::{Mirrors, Positions};
use jangbu_coordinator::groups::find_or_create;
use jangbu_engine::PartitionId;
use tokio::time::Instant;

use crate::runner::{Runner, state_of};
use crate::source::{Group, Result};

/// Groups that are read or written at the same time.
const PARALLEL_MAX: usize = 16;

impl Runner {
    pub(super) async fn follow_groups(&self) -> Result<()> {
        self.copy_positions(&[], false).await.map(drop)
    }

    /// For a promotion, when the mirrors with these names have everything.
    pub(crate) async fn copy_final_positions(&self, names: &[String]) -> Result<PeerResponse> {
        self.broker().controller.linearize().await.map_err(|error| error.to_string())?;
        self.copy_positions(names, true).await
    }

    /// The source's groups that the link copies.
    pub(crate) async fn selected_groups(&self) -> Result<Vec<Group>> {
        if self.link.spec.skips_groups {
            return Ok(Vec::new());
        }
        let listed = self.source().await?.groups().await;
        let mut groups =
            listed.map_err(|reason| format!("cannot list the source's groups: {reason}"))?;
        groups.retain(|group| selects_group(&self.link.spec, &group.id));
        Ok(groups)
    }

    fn mirroring(&self, names: &[String]) -> Mirrors {
        let topics = self.named(names).into_iter().filter(|it| state_of(it) == State::Mirroring);
        topics.map(|topic| (topic.name.clone(), topic)).collect()
    }

    async fn copy_positions(&self, names: &[String], is_final: bool) -> Result<PeerResponse> {
        let _turn = self.following.groups.lock().await;
        let (before, mut response) = (self.mirroring(names), PeerResponse::default());
        if before.is_empty() || self.link.spec.skips_groups {
            return Ok(response);
        }
        let (source, groups) = (self.source().await, self.own_groups(&before).await);
        let (source, groups) = match source.and_then(|source| Ok((source, groups?))) {
            Ok((_, groups)) if groups.is_empty() => return Ok(response),
            Ok(both) => both,
            Err(reason) => return self.layout(Instant::now()).await.and(Err(reason)),
        };
        let read = |group: Group| async { (source.positions(&group, is_final).await, group) };
        let found: Vec<_> = stream::iter(groups).map(read).buffered(PARALLEL_MAX).collect().await;
        // Afterwards, because the positions may be those of a new topic with an old name.
        let (layout, mut mirrors) = (self.layout(Instant::now()).await?, self.mirroring(names));
        mirrors
            .retain(|name, topic| before.contains_key(name) && layout.source_of(topic).is_some());
        let ends = if is_final { None } else { Some(self.ends(&mirrors, &found).await) };
        let (mirrors, ends) = (&mirrors, ends.as_ref());
        let copy = |(positions, group): (Result<Positions>, Group)| async move {
            (async { self.copy_group(&group, mirrors, positions?, ends).await }.await, group.id)
        };
        let copied: Vec<_> = stream::iter(found).map(copy).buffered(PARALLEL_MAX).collect().await;
        for (warning, group) in copied {
            response
                .warnings
                .extend(warning.map_err(|reason| format!("cannot copy group {group}: {reason}"))?);
            response.groups.push(group);
        }
        Ok(response)
    }

    /// With those that the source no longer lists, so that their copies are deleted.
    async fn own_groups(&self, mirrors: &Mirrors) -> Result<Vec<Group>> {
        let (listed, coordinator) = (self.selected_groups().await?, &self.node.coordinators.groups);
        if !listed.is_empty() {
            find_or_create(self.broker())
                .await
                .map_err(|code| format!("cannot store group offsets: {code}"))?;
        }
        let copied = coordinator
            .with_copies(mirrors)
            .into_iter()
            .filter(|id| selects_group(&self.link.spec, id));
        let all = copied.map(|id| Group { id, ..Group::default() }).chain(listed);
        let distinct: BTreeMap<_, _> = all.map(|group| (group.id.clone(), group)).collect();
        Ok(distinct.into_values().filter(|group| coordinator.coordinates(&group.id)).collect())
    }

    async fn ends(
        &self,
        mirrors: &Mirrors,
        found: &[(Result<Positions>, Group)],
    ) -> HashMap<PartitionId, i64> {
        let places =
            found.iter().flat_map(|(positions, _)| positions.iter().flat_map(Positions::keys));
        let ids: BTreeSet<_> = places.filter_map(|place| id_of(mirrors, place)).collect();
        self.broker().reported_high_watermarks(&ids).await
    }

    /// Without `ends`, positions are copied as they are. Returns a warning if the group needs one.
    async fn copy_group(
        &self,
        group: &Group,
        mirrors: &Mirrors,
        found: Positions,
        ends: Option<&HashMap<PartitionId, i64>>,
    ) -> Result<Option<String>> {
        let (coordinator, id) = (&self.node.coordinators.groups, &group.id);
        let wanted: Positions = (found.iter())
            .filter_map(|(place, (offset, metadata))| {
                let partition = id_of(mirrors, place)?;
                let end = ends.map_or(Some(offset), |ends| ends.get(&partition))?;
                Some((place.clone(), (*offset.min(end), metadata.clone())))
            })
            .collect();
        let is_whole = if group.is_share {
            coordinator.copy_share_offsets(id, mirrors, &wanted).await
        } else {
            let deleted = coordinator.delete_copies(id, mirrors, &found).await;
            deleted.and(coordinator.copy_offsets(id, mirrors, &wanted).await)
        };
        Ok(match is_whole.map_err(|code| code.to_string())? {
            false => Some(format!(
                "group {id} has members or positions of its own in this cluster, which are kept"
            )),
            true if group.has_members && !wanted.is_empty() => Some(format!(
                "group {id} still has members on the source; what they process from now on is delivered here again"
            )),
            true => None,
        })
    }
}

fn id_of(mirrors: &Mirrors, (name, index): &(String, i32)) -> Option<PartitionId> {
    Some(mirrors.get(name)?.partition(*index)?.group)
}

//! Reads the source's groups that this node coordinates.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::link_findings::{Cause, Finding, finding};
use jangbu_controller::Topic;
use jangbu_controller::links::{Claim, is_locked};
use jangbu_coordinator::groups::copies::{Holdings, Mirrors, Place};
use jangbu_coordinator::groups::find_or_create;
use tokio::time::{Instant, sleep};

use super::plan::Wanted;
use super::{PARALLEL_MAX, POLL, WAIT, by_name, failure};
use crate::runner::Runner;
use crate::source::{Group, Result, Source};

/// One group of the source.
pub(super) struct Read {
    pub(super) id: String,
    /// `None` if the source has not listed it.
    pub(super) is_share: Option<bool>,
    pub(super) wanted: Wanted,
    /// The records that a share group has parked.
    parked: u64,
}

/// The groups of this node, with their positions in `topics`.
#[derive(Default)]
pub(super) struct Reads {
    /// Those of the link whose offsets stand for the same records on the source.
    pub(super) topics: Mirrors,
    pub(super) groups: Vec<Read>,
    /// For those that could not be read.
    pub(super) failed: Vec<Finding>,
}

impl Read {
    /// Whether it has nothing left in the link's topics, on either cluster.
    pub(super) fn is_gone(&self, held: &Holdings) -> bool {
        let is_unread = self.wanted.places().is_empty() && held.positions.is_empty();
        is_unread && (self.is_share.is_none() || !held.has_others)
    }

    pub(super) fn parked(&self) -> Option<Finding> {
        let Self { id, parked, .. } = self;
        let detail = format!("share group {id} has {parked} parked records, which are not copied");
        let remedy = "redrive them on the source with `jangbu group redrive`";
        (*parked > 0).then(|| finding(Cause::ParkedRecords, id, &detail, remedy))
    }
}

impl Reads {
    /// The mirrors, or the promoted topics, that a group reads on the source.
    pub(super) fn topics_of(&self, read: &Read, is_mirror: bool) -> Vec<String> {
        let mut names = Vec::from_iter(read.wanted.places().into_iter().map(|(name, _)| name));
        names.dedup();
        names.into_iter().filter(|it| self.topics[*it].is_mirror() == is_mirror).cloned().collect()
    }
}

impl Runner {
    /// The selected groups of the source.
    pub(crate) async fn listed_groups(&self) -> Result<Vec<Group>> {
        if self.link.spec.skips_groups {
            return Ok(Vec::new());
        }
        let listed = self.source().await?.groups().await;
        let mut listed = listed.map_err(|reason| format!("cannot list the groups: {reason}"))?;
        listed.retain(|group| selects_group(&self.link.spec, &group.id));
        Ok(listed)
    }

    fn has_loading_shard(&self, offsets: &Topic) -> bool {
        let (broker, led) = (self.broker(), self.node.coordinators.groups.led_shards());
        let mut others = (0..).zip(&offsets.partitions).filter(|(index, _)| !led.contains(index));
        others.any(|(_, it)| broker.leader_of(it.group).is_none_or(|it| it.broker == broker.id()))
    }

    /// Reading a group fails while a transaction has one of its positions in the topics `stable` pending.
    pub(super) async fn read_groups(&self, listed: Vec<Group>, stable: &Mirrors) -> Result<Reads> {
        let (coordinator, mut topics) = (&self.node.coordinators.groups, by_name(self.topics(&[])));
        if !listed.is_empty() && !topics.is_empty() {
            let created = find_or_create(self.broker()).await;
            let offsets = created.map_err(|code| format!("cannot store group offsets: {code}"))?;
            // The round would miss the groups of a coordinator that is still loading.
            let deadline = Instant::now() + WAIT;
            while self.has_loading_shard(&offsets) && Instant::now() < deadline {
                sleep(POLL / 10).await;
            }
        }
        let mut groups: BTreeMap<_, _> =
            listed.into_iter().map(|it| (it.id.clone(), (it, true))).collect();
        // A list omits the groups of a broker that is down.
        let is_open = |claim: Claim| is_locked(claim) || claim == Claim::Shared;
        for (id, _) in self.claims().into_iter().filter(|(_, it)| is_open(it.state())) {
            let is_share = coordinator.describe_share(&id).is_ok();
            groups.entry(id.clone()).or_insert((Group { id, is_share, has_members: false }, false));
        }
        groups.retain(|id, _| selects_group(&self.link.spec, id) && coordinator.coordinates(id));
        let source = &*self.source().await?;
        let read = |(group, is_listed): (Group, bool)| async move {
            let read = read_group(source, &group, stable).await;
            let read = read.map_err(|reason| failure(&group.id, &reason))?;
            Ok(Read { is_share: read.is_share.filter(|_| is_listed), ..read })
        };
        let found: Vec<_> =
            stream::iter(groups.into_values()).map(read).buffered(PARALLEL_MAX).collect().await;
        if found.is_empty() {
            return Ok(Reads::default());
        }
        // Afterwards, because the positions may be those of a new topic with an old name.
        let layout = self.layout(Instant::now()).await?;
        let now = by_name(self.topics(&[]));
        topics.retain(|name, old| {
            let same = now.get(name).filter(|it| it.id == old.id && layout.source_of(it).is_some());
            same.inspect(|it| old.clone_from(it))
                .is_some_and(|it| it.mirror.iter().all(|it| !it.has_diverged))
        });
        let mut reads = Reads { topics, ..Reads::default() };
        for found in found {
            match found {
                Ok(read) => reads.groups.push(narrowed(read, &reads.topics)),
                Err(failure) => reads.failed.push(failure),
            }
        }
        Ok(reads)
    }
}

/// Leaves the positions in `topics`. Beyond the cut of a promoted one, the source has other records.
fn narrowed(mut read: Read, topics: &Mirrors) -> Read {
    let limit = |(name, index): &Place| {
        let topic = topics.get(name).filter(|it| it.partition(*index).is_some())?;
        match topic.mirror.as_ref().filter(|_| !topic.is_mirror()) {
            Some(mirror) => Some(mirror.cuts.get(usize::try_from(*index).ok()?)?.offset),
            None => Some(i64::MAX),
        }
    };
    read.wanted.assigned.retain(|place| limit(place).is_some());
    read.wanted.positions.retain(|place, (offset, _)| {
        limit(place).inspect(|limit| *offset = (*offset).min(*limit)).is_some()
    });
    read
}

pub(super) async fn read_group(
    source: &dyn Source,
    group: &Group,
    stable: &Mirrors,
) -> Result<Read> {
    let Group { id, is_share, has_members } = group.clone();
    let mut wanted =
        Wanted { positions: source.positions(group).await?, has_members, ..Wanted::default() };
    if has_members {
        wanted.assigned.extend(source.assignment(group).await.unwrap_or_default());
    }
    let places = wanted.places().into_iter().filter(|(name, _)| stable.contains_key(name));
    let places = Vec::from_iter(places.cloned());
    if !is_share && !places.is_empty() {
        wanted.positions.extend(source.stable_positions(group, &places).await?);
    }
    let parked = if is_share { source.parked(group).await? } else { 0 };
    Ok(Read { id, is_share: Some(is_share), wanted, parked })
}

//! Cluster links and their mirror topics in the metadata.
//!
//! Invariants:
//! - A mirror that is not promoted belongs to a link that exists.
//! - A link deletes only ACLs that it has created or taken over.
//!
//! Not here: what a mirror's state may become (`server/links`).

mod kept;
mod owners;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_base::protocol::link_status;
use jangbu_base::protocol::proto::links::{Spec, State};
pub use jangbu_base::protocol::proto::metadata::change_link::{
    AddMirror, ClaimGroups, Create, SetAside, SetMirrors, Step, claim_groups, set_mirrors::One,
};
pub use jangbu_base::protocol::proto::metadata::{Hold, Link, LinkCheckpoint, Mirror, Tail};
use jangbu_base::protocol::version;
use jangbu_base::security::acl::Acl;
use jangbu_boxed::boxed;
use jangbu_engine::{PartitionId, Term};
use prost::Message;
use uuid::Uuid;

pub use self::kept::{Item, keep, kept};
pub use self::owners::{
    Claim, GROUPS_MAX, GroupClaim, claim, copy_acls, is_locked, own_acls, owned_acls,
};
use super::{Command, Controller, Data, Error, Topic, acls, machine, outcome, proto};

pub const LINKS_MAX: usize = 32;
/// Links stop skipping producer ids here, so that these never run out.
const PRODUCER_ID_MAX: i64 = 1 << 62;
/// Deleted mirrors that a link remembers.
const DELETED_MIRRORS_MAX: usize = 1000;

/// By name.
pub type Links = BTreeMap<String, Link>;

impl Topic {
    /// Whether only a link may write to it.
    pub fn is_mirror(&self) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| mirror.state() != State::Promoted)
    }

    /// Its leaders have later terms than this.
    pub fn term_floor(&self) -> Term {
        Term(self.mirror.as_ref().map_or(0, |mirror| mirror.term))
    }

    /// The id under which its replicas were created.
    pub fn first_id(&self) -> &[u8] {
        let first = self.mirror.as_ref().map(|mirror| &mirror.first_id[..]);
        first.filter(|id| !id.is_empty()).unwrap_or(self.id.as_bytes())
    }
}

impl Data {
    /// The topics of a link, promoted ones included.
    pub fn mirrors_of<'a>(&'a self, link: &'a str) -> impl Iterator<Item = &'a Arc<Topic>> {
        self.topics().filter(move |topic| topic.mirror.as_ref().is_some_and(|it| it.link == link))
    }
}

/// ACLs as [`Link::acls`] holds them.
pub fn stored_acls(acls: &[&Acl]) -> Vec<proto::Acl> {
    acls::list(acls).acls
}

/// ACLs as a link hands them over.
pub fn encode_acls(acls: &[&Acl]) -> Vec<Vec<u8>> {
    stored_acls(acls).iter().map(Message::encode_to_vec).collect()
}

/// The reverse of [`encode_acls`], without what is no ACL.
pub fn decode_acls(encoded: &[Vec<u8>]) -> BTreeSet<Acl> {
    encoded.iter().filter_map(|one| acls::from_proto(&proto::Acl::decode(&one[..]).ok()?)).collect()
}

/// Gives `topic` this mirror, if it has not changed meanwhile.
pub fn replacement(topic: &Topic, mirror: Mirror) -> One {
    One {
        id: topic.id.as_bytes().to_vec(),
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        seen: topic.mirror.as_deref().cloned(),
        mirror: Some(mirror),
    }
}

impl Controller {
    /// Call before a partition gives up lost records. If it is a mirror, that fails as diverged. Otherwise it would count as a
    /// complete copy, and a reversal would carry the loss to the source.
    ///
    /// # Errors
    /// As [`Self::change_link`].
    #[boxed]
    pub async fn fail_incomplete_mirror(&self, group: PartitionId) -> Result<(), Error> {
        let steps = |image: &Data| {
            let (topic, index) = image.partition(group)?;
            let old = topic.mirror.as_deref().filter(|it| !link_status::is_decided(it.state()))?;
            let reason = format!("lost records of {}-{index} were given up here", topic.name);
            let (state, cuts) = (State::Failed.into(), Vec::new());
            let mirror = Mirror { state, reason, cuts, has_diverged: true, ..old.clone() };
            let failure = SetMirrors { topics: vec![replacement(topic, mirror)] };
            let incomplete = keep(&[Item::IncompleteTopic(topic.name.clone(), topic.id)], &[]);
            let steps = [
                (old.state() == State::Mirroring).then_some(Step::SetMirrors(failure)),
                (image.metadata_version >= version::LINK_CLAIMS).then_some(Step::Keep(incomplete)),
            ];
            Some((old.link.clone(), image.links.get(&old.link)?.id, steps))
        };
        let Some((name, id, steps)) = steps(&self.image()) else { return Ok(()) };
        for step in steps.into_iter().flatten() {
            self.change_link(&name, id, step).await?;
        }
        Ok(())
    }

    /// Changes the link that has this name and id.
    ///
    /// # Errors
    /// [`Error::Stale`], [`Error::InUse`], [`Error::TopicExists`], [`Error::Exhausted`], [`Error::TooManyAcls`],
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn change_link(&self, name: &str, id: u64, step: Step) -> Result<(), Error> {
        let command = proto::ChangeLink { name: name.to_owned(), id, step: Some(step) };
        self.submit(Command::ChangeLink(command)).await.map(drop)
    }
}

fn first_version(step: &Step) -> u32 {
    let is_later = match step {
        Step::OwnAcls(_)
        | Step::ClaimGroups(_)
        | Step::HasOwners(_)
        | Step::HasAcls(_)
        | Step::HasListedTopics(_)
        | Step::Reversed(_) => return version::LINK_CLAIMS,
        Step::Keep(_) | Step::Checkpoint(_) | Step::SetAside(_) => true,
        Step::Define(spec) => spec.retention_min_ms > 0,
        Step::Create(Create { link, .. }) => {
            link.iter().flat_map(|link| &link.spec).any(|spec| spec.retention_min_ms > 0)
        }
        _ => false,
    };
    if is_later { version::LINK_OWNERS } else { version::LINKS }
}

pub(super) fn apply(data: &mut Data, command: proto::ChangeLink) -> Result<(), outcome::Error> {
    let proto::ChangeLink { name, id, step } = command;
    let step = step.filter(|step| data.metadata_version >= first_version(step));
    match (step.ok_or(outcome::Error::Stale)?, data.links.get_mut(&name)) {
        (Step::Create(new), None) => return create(data, name, new),
        (Step::Create(new), Some(old)) if old.is_reversed => return create(data, name, new),
        (_, None) => return Err(outcome::Error::Stale),
        (_, Some(other)) if other.id != id => return Err(outcome::Error::Stale),
        (Step::Create(_), Some(_)) => {}
        (Step::Define(spec), Some(link)) => define(link, spec),
        (Step::Pause(is_paused), Some(link)) => link.is_paused = is_paused,
        (Step::End(_), Some(link)) => link.is_ended = true,
        (Step::HasAcls(has_acls), Some(link)) => link.has_acls = has_acls,
        (Step::HasSchemas(_), Some(link)) => link.has_schemas = true,
        (Step::Keep(change), Some(link)) => kept::change(link, change),
        (Step::Checkpoint(checkpoint), Some(link)) => link.checkpoint = Some(checkpoint),
        (Step::ClaimGroups(change), Some(link)) => owners::claim_groups(link, change),
        (Step::HasOwners(_), Some(link)) => {
            link.has_owners = true;
            kept::change(link, keep(&[], &[]));
        }
        (Step::HasListedTopics(spec), Some(link)) => {
            link.has_listed_topics |= link.spec == Some(spec);
        }
        (Step::Delete(_), Some(_)) => return delete(data, &name).map(drop),
        (Step::Reversed(_), Some(_)) => {
            let Link { spec, source_cluster_id, .. } = delete(data, &name)?;
            let spec = spec.map(|it| Spec { source: it.source, ..Spec::default() });
            let ended = Link { is_ended: true, is_reversed: true, ..Link::default() };
            data.links.insert(name, Link { id, spec, source_cluster_id, ..ended });
        }
        (Step::SetMirrors(set), Some(_)) => return set_mirrors(data, set),
        (_, Some(link)) if link.is_ended => return Err(outcome::Error::Stale),
        (Step::AddMirror(new), Some(_)) => return add_mirror(data, new),
        (Step::SetAside(change), Some(_)) => return set_aside(data, change),
        (Step::CopyAcls(change), Some(_)) => return owners::change_acls(data, &name, change),
        (Step::OwnAcls(change), Some(_)) => return owners::change_owner(data, &name, change),
    }
    Ok(())
}

fn define(link: &mut Link, spec: Spec) {
    let is_same =
        |old: &Spec| (&old.topics, &old.exclude_topics) == (&spec.topics, &spec.exclude_topics);
    link.has_listed_topics &= link.spec.as_ref().is_some_and(is_same);
    // Other credentials must not be sent to them.
    link.checkpoint.iter_mut().for_each(|it| it.brokers.clear());
    link.spec = Some(spec);
}

/// Both clusters count producer ids from 0, and a producer that moves here keeps its id.
fn create(data: &mut Data, name: String, new: Create) -> Result<(), outcome::Error> {
    if data.links.len() >= LINKS_MAX {
        data.links.retain(|_, link| !link.is_reversed);
    }
    if data.links.len() >= LINKS_MAX {
        return Err(outcome::Error::Exhausted);
    }
    data.links.insert(name, new.link.ok_or(outcome::Error::Stale)?);
    let next = data.next_producer_id.saturating_add(new.producer_gap.max(0));
    if next < PRODUCER_ID_MAX {
        (data.next_producer_id, data.producer_id_floor) = (next, next);
    }
    Ok(())
}

fn delete(data: &mut Data, name: &str) -> Result<Link, outcome::Error> {
    let topics: Vec<_> = data.mirrors_of(name).cloned().collect();
    if topics.iter().any(|topic| topic.is_mirror()) {
        return Err(outcome::Error::InUse);
    }
    for mut topic in topics.into_iter().map(Arc::unwrap_or_clone) {
        topic.mirror.iter_mut().for_each(|mirror| Arc::make_mut(mirror).link.clear());
        data.insert(topic);
    }
    data.links.remove(name).ok_or(outcome::Error::Stale)
}

fn add_mirror(
    data: &mut Data,
    AddMirror { topic, mirror }: AddMirror,
) -> Result<(), outcome::Error> {
    let (new, mut mirror) = topic.zip(mirror).ok_or(outcome::Error::Stale)?;
    let id = Uuid::from_slice(&new.id).map_err(|_| outcome::Error::Stale)?;
    if data.colliding_topic(&new.name).or(data.topic_by_id(id)).is_some() {
        return Err(outcome::Error::TopicExists);
    }
    let (name, key) = (mirror.link.clone(), mirror_key(&new.name, id, &mirror));
    mirror.is_refill |= data.links.get(&name).is_some_and(|it| it.deleted_mirrors.contains(&key));
    machine::create_topic(data, new, Some(Arc::new(mirror)))?;
    if let Some(link) = data.links.get_mut(&name) {
        link.deleted_mirrors.retain(|deleted| *deleted != key);
    }
    Ok(())
}

/// What a mirror has in common with a later copy of the same topic.
fn mirror_key(name: &str, id: Uuid, mirror: &Mirror) -> Vec<u8> {
    if mirror.has_source_id { id.as_bytes().to_vec() } else { name.as_bytes().to_vec() }
}

/// The topic is fenced and has failed. Renamed, it keeps its replicas, and neither retention nor compaction changes it.
fn set_aside(data: &mut Data, change: SetAside) -> Result<(), outcome::Error> {
    let parse = |id: &[u8]| Uuid::from_slice(id).map_err(|_| outcome::Error::Stale);
    let (new, id) = (change.mirror.ok_or(outcome::Error::Stale)?, parse(&change.id)?);
    let old_id = parse(new.topic.as_ref().map_or(&[], |topic| &topic.id))?;
    let old = data
        .topic_by_id(old_id)
        .filter(|old| old.mirror.as_ref().is_some_and(|it| it.state() == State::Failed));
    let old = Topic::clone(old.ok_or(outcome::Error::Stale)?);
    if data.colliding_topic(&change.name).or(data.topic_by_id(id)).is_some()
        || data.restores.reserves(&change.name)
    {
        return Err(outcome::Error::TopicExists);
    }
    let mirror = Mirror {
        state: State::Promoted.into(),
        link: String::new(),
        first_id: old.first_id().to_vec(),
        tail: change.tail,
        reason: String::new(),
        has_diverged: false,
        ..Mirror::clone(&old.mirror.clone().unwrap_or_default())
    };
    let mut renamed = Topic {
        name: change.name,
        id,
        mirror: Some(Arc::new(mirror)),
        retention_paused_until_ms: i64::MAX,
        traffic: Arc::default(),
        ..old.clone()
    };
    let unlimited =
        ["retention.ms", "retention.bytes"].map(|key| (key.to_owned(), "-1".to_owned()));
    renamed.configs.extend(unlimited);
    data.rename(old_id, renamed);
    let name = new.mirror.as_ref().map(|mirror| mirror.link.clone()).unwrap_or_default();
    add_mirror(data, new).inspect_err(|_| data.rename(id, old))?;
    if let Some(link) = data.links.get_mut(&name) {
        link.has_removed_records = true;
    }
    Ok(())
}

/// Call before a topic is removed. Its link would otherwise copy a promoted one again, and trust the positions whose output a
/// mirror had.
pub(super) fn note_deletion(data: &mut Data, id: Uuid) {
    let topic = data.topic_by_id(id).filter(|_| data.metadata_version >= version::LINK_OWNERS);
    let Some(topic) = topic.cloned() else { return };
    let Some(mirror) = &topic.mirror else { return };
    let Some(link) = data.links.get_mut(&mirror.link) else { return };
    if link_status::is_decided(mirror.state()) {
        let id = if mirror.has_source_id { id } else { Uuid::nil() };
        return kept::change(link, keep(&[Item::DeletedTopic(topic.name.clone(), id)], &[]));
    }
    let has_output = mirror.state() != State::Failed || mirror.has_diverged;
    if has_output && data.metadata_version >= version::LINK_CLAIMS {
        kept::change(link, keep(&[Item::IncompleteTopic(topic.name.clone(), id)], &[]));
    }
    link.has_removed_records |= mirror.has_diverged || mirror.state() == State::Adopting;
    if link.deleted_mirrors.len() >= DELETED_MIRRORS_MAX {
        link.deleted_mirrors.remove(0);
    }
    link.deleted_mirrors.push(mirror_key(&topic.name, id, mirror));
}

fn set_mirrors(data: &mut Data, set: SetMirrors) -> Result<(), outcome::Error> {
    let changed = set.topics.into_iter().map(|One { id, partitions, seen, mirror }| {
        let topic = data.topic_by_id(Uuid::from_slice(&id).ok()?)?;
        let is_seen = topic.mirror.as_deref() == seen.as_ref()
            && topic.partitions.len() == partitions as usize;
        is_seen.then(|| Topic { mirror: mirror.map(Arc::new), ..Topic::clone(topic) })
    });
    let changed: Vec<_> = changed.collect::<Option<_>>().ok_or(outcome::Error::Stale)?;
    changed.into_iter().for_each(|topic| data.insert(topic));
    Ok(())
}

#[cfg(test)]
mod tests;

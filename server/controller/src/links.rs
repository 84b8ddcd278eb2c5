//! Cluster links and their mirror topics in the metadata.
//!
//! Invariants:
//! - A mirror that is not promoted belongs to a link that exists.
//! - A link deletes only ACLs that it has created or taken over.
//!
//! Not here: what a mirror's state may become (`server/links`).

mod kept;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_base::protocol::link_status;
use jangbu_base::protocol::proto::links::State;
pub use jangbu_base::protocol::proto::metadata::change_link::{
    AddMirror, CopyAcls, Create, SetAside, SetMirrors, Step, set_mirrors::One,
};
pub use jangbu_base::protocol::proto::metadata::{Hold, Link, LinkCheckpoint, Mirror, Tail};
use jangbu_base::protocol::version;
use jangbu_base::security::acl::Acl;
use jangbu_boxed::boxed;
use jangbu_engine::{PartitionId, Term};
use prost::Message;
use uuid::Uuid;

pub use self::kept::{Item, keep, kept};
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

    /// A link whose source assigns the schema ids.
    pub fn schema_link(&self) -> Option<&str> {
        let follows = |link: &Link| {
            link.has_schemas
                && !link.is_ended
                && link.spec.as_ref().is_some_and(|it| !it.skips_schemas)
        };
        self.links.iter().find(|(_, link)| follows(link)).map(|(name, _)| name.as_str())
    }
}

/// The ACLs that a link has created or taken over.
pub fn owned_acls(link: &Link) -> BTreeSet<Acl> {
    link.acls.iter().filter_map(acls::from_proto).collect()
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

/// The step that creates and deletes these ACLs.
pub fn copy_acls(create: &[&Acl], delete: &[&Acl]) -> Step {
    Step::CopyAcls(CopyAcls { create: Some(acls::list(create)), delete: Some(acls::list(delete)) })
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
        let failed = |image: &Data| {
            let (topic, index) = image.partition(group)?;
            let old = topic.mirror.as_deref().filter(|it| it.state() == State::Mirroring)?;
            let reason = format!("lost records of {}-{index} were given up here", topic.name);
            let (state, cuts) = (State::Failed.into(), Vec::new());
            let mirror = Mirror { state, reason, cuts, has_diverged: true, ..old.clone() };
            Some((old.link.clone(), image.links.get(&old.link)?.id, replacement(topic, mirror)))
        };
        let Some((name, id, one)) = failed(&self.image()) else { return Ok(()) };
        self.change_link(&name, id, Step::SetMirrors(SetMirrors { topics: vec![one] })).await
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
        (_, None) => return Err(outcome::Error::Stale),
        (_, Some(other)) if other.id != id => return Err(outcome::Error::Stale),
        (Step::Create(_), Some(_)) => {}
        (Step::Define(spec), Some(link)) => link.spec = Some(spec),
        (Step::Pause(is_paused), Some(link)) => link.is_paused = is_paused,
        (Step::End(_), Some(link)) => link.is_ended = true,
        (Step::HasSchemas(_), Some(link)) => link.has_schemas = true,
        (Step::Keep(change), Some(link)) => kept::change(link, change),
        (Step::Checkpoint(checkpoint), Some(link)) => link.checkpoint = Some(checkpoint),
        (Step::Delete(_), Some(_)) => return delete(data, &name),
        (Step::SetMirrors(set), Some(_)) => return set_mirrors(data, set),
        (_, Some(link)) if link.is_ended => return Err(outcome::Error::Stale),
        (Step::AddMirror(new), Some(_)) => return add_mirror(data, new),
        (Step::SetAside(change), Some(_)) => return set_aside(data, change),
        (Step::CopyAcls(change), Some(_)) => return change_acls(data, &name, change),
    }
    Ok(())
}

/// Both clusters count producer ids from 0, and a producer that moves here keeps its id.
fn create(data: &mut Data, name: String, new: Create) -> Result<(), outcome::Error> {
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

fn delete(data: &mut Data, name: &str) -> Result<(), outcome::Error> {
    let topics: Vec<_> = data.mirrors_of(name).cloned().collect();
    if topics.iter().any(|topic| topic.is_mirror()) {
        return Err(outcome::Error::InUse);
    }
    for mut topic in topics.into_iter().map(Arc::unwrap_or_clone) {
        topic.mirror.iter_mut().for_each(|mirror| Arc::make_mut(mirror).link.clear());
        data.insert(topic);
    }
    data.links.remove(name);
    Ok(())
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

fn change_acls(data: &mut Data, name: &str, change: CopyAcls) -> Result<(), outcome::Error> {
    let mut owned = data.links.get(name).map(owned_acls).unwrap_or_default();
    let mut created = acls::parse(data, &change.create.unwrap_or_default())?;
    let mut deleted = acls::parse(data, &change.delete.unwrap_or_default())?;
    created.retain(|acl| !data.acls.contains(acl));
    deleted.retain(|acl| owned.remove(acl));
    acls::create(data, &acls::list(&Vec::from_iter(&created)))?;
    acls::delete(data, &acls::list(&Vec::from_iter(&deleted)))?;
    owned.extend(created);
    if let Some(link) = data.links.get_mut(name) {
        link.acls = acls::list(&Vec::from_iter(&owned)).acls;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acls::tests::reading;
    use crate::healing::tests::cluster;

    fn step(data: &mut Data, step: Step) -> Result<(), outcome::Error> {
        apply(data, proto::ChangeLink { name: "old".to_owned(), id: 7, step: Some(step) })
    }

    fn linked() -> Data {
        let mut data = cluster(3, &[], &[]);
        data.metadata_version = version::LINKS;
        let link = Some(Link { id: 7, ..Link::default() });
        step(&mut data, Step::Create(Create { link, producer_gap: 1000 })).unwrap();
        data
    }

    fn mirror(state: State) -> Option<Mirror> {
        Some(Mirror { link: "old".to_owned(), state: state.into(), ..Mirror::default() })
    }

    fn add(name: &str, id: u8) -> Step {
        let partitions = vec![proto::Replicas { brokers: vec![1] }];
        let (name, id) = (name.to_owned(), vec![id; 16]);
        let topic = Some(proto::CreateTopic { name, id, partitions, configs: BTreeMap::new() });
        Step::AddMirror(AddMirror { topic, mirror: mirror(State::Mirroring) })
    }

    #[test]
    fn a_link_is_deleted_only_without_mirrors_and_takes_none_once_it_has_ended() {
        let mut data = linked();
        step(&mut data, add("a.b", 9)).unwrap();
        for taken in [add("a_b", 8), add("c", 9)] {
            assert_eq!(step(&mut data, taken), Err(outcome::Error::TopicExists));
        }
        let mut data = Data::decode(&data.encode()).unwrap();
        assert_eq!(data.producer_id_floor, 1000);
        assert_eq!(step(&mut data, Step::Delete(true)), Err(outcome::Error::InUse));
        step(&mut data, Step::End(true)).unwrap();
        assert_eq!(step(&mut data, add("c", 8)), Err(outcome::Error::Stale));
        let promote = |seen| {
            let one = One { id: vec![9; 16], partitions: 1, seen, mirror: mirror(State::Promoted) };
            Step::SetMirrors(SetMirrors { topics: vec![one] })
        };
        assert_eq!(step(&mut data, promote(mirror(State::Failed))), Err(outcome::Error::Stale));
        step(&mut data, promote(mirror(State::Mirroring))).unwrap();
        step(&mut data, Step::Delete(true)).unwrap();
        assert!(data.links.is_empty() && !data.topic("a.b").unwrap().is_mirror());
    }

    #[test]
    fn a_link_remembers_a_deleted_topic_only_if_it_was_promoted_and_the_upgrade_is_final() {
        let remembered = |state, metadata_version| {
            let (mut data, id) = (linked(), Uuid::from_bytes([9; 16]));
            data.metadata_version = metadata_version;
            step(&mut data, add("a", 9)).unwrap();
            let seen = mirror(State::Mirroring);
            let one = One { id: vec![9; 16], partitions: 1, seen, mirror: mirror(state) };
            step(&mut data, Step::SetMirrors(SetMirrors { topics: vec![one] })).unwrap();
            note_deletion(&mut data, id);
            kept(&Data::decode(&data.encode()).unwrap().links["old"]).len()
        };
        assert_eq!(remembered(State::Promoted, version::LINK_OWNERS), 1);
        assert_eq!(remembered(State::Failed, version::LINK_OWNERS), 0);
        assert_eq!(remembered(State::Promoted, version::LINKS), 0);
    }

    #[test]
    fn the_deletion_of_a_mirror_marks_the_positions_that_depend_on_its_records() {
        for has_diverged in [false, true] {
            let (mut data, id) = (linked(), Uuid::from_bytes([9; 16]));
            data.metadata_version = version::LINK_OWNERS;
            let is_refill =
                |data: &Data| data.topic("a").unwrap().mirror.as_ref().unwrap().is_refill;
            step(&mut data, add("a", 9)).unwrap();
            assert!(!is_refill(&data));
            let seen = mirror(State::Mirroring);
            let mirror = mirror(State::Failed).map(|it| Mirror { has_diverged, ..it });
            let one = One { id: vec![9; 16], partitions: 1, seen, mirror };
            step(&mut data, Step::SetMirrors(SetMirrors { topics: vec![one] })).unwrap();
            note_deletion(&mut data, id);
            data.remove(id, Term(0));
            assert_eq!(data.links["old"].has_removed_records, has_diverged);
            step(&mut data, add("a", 9)).unwrap();
            assert!(is_refill(&data) && data.links["old"].deleted_mirrors.is_empty());
        }
    }

    #[test]
    fn a_topic_that_is_set_aside_keeps_its_replicas_and_a_mirror_takes_its_place() {
        let mut data = linked();
        let Step::AddMirror(new) = add("a.b", 9) else { unreachable!() };
        machine::create_topic(
            &mut data,
            new.topic.clone().unwrap(),
            mirror(State::Failed).map(Arc::new),
        )
        .unwrap();
        let group = data.topic("a.b").unwrap().partitions[0].group;
        let change = |new| {
            let (name, id) = ("a.b.diverged-1".to_owned(), vec![5; 16]);
            Step::SetAside(SetAside { mirror: Some(new), name, id, tail: Some(Tail::default()) })
        };
        assert_eq!(step(&mut data, change(new.clone())), Err(outcome::Error::Stale));
        data.metadata_version = version::LINK_OWNERS;
        let before = data.encode();
        let incomplete = AddMirror { mirror: None, ..new.clone() };
        assert_eq!(step(&mut data, change(incomplete)), Err(outcome::Error::Stale));
        assert_eq!(data.encode(), before, "a refused step changes nothing");
        step(&mut data, change(new)).unwrap();
        for data in [&data, &Data::decode(&data.encode()).unwrap()] {
            let (tail, mirror) = (data.partition(group).unwrap().0, data.topic("a.b").unwrap());
            assert_eq!((&*tail.name, tail.first_id()), ("a.b.diverged-1", &[9; 16][..]));
            assert!(!tail.is_mirror() && mirror.is_mirror());
            assert!(data.links["old"].has_removed_records);
            assert_ne!(mirror.partitions[0].group, group);
        }
    }

    #[test]
    fn a_link_deletes_only_the_acls_that_it_created() {
        let mut data = linked();
        acls::create(&mut data, &proto::Acls { guard: None, acls: vec![reading("own")] }).unwrap();
        let both = Some(proto::Acls { guard: None, acls: vec![reading("copied"), reading("own")] });
        step(&mut data, Step::CopyAcls(CopyAcls { create: both.clone(), delete: None })).unwrap();
        assert_eq!(data.acls.len(), 2);
        step(&mut data, Step::CopyAcls(CopyAcls { create: None, delete: both })).unwrap();
        assert_eq!(acls::encode(&data.acls), [reading("own")]);
    }
}

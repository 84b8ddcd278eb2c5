//! Cluster links and their mirror topics in the metadata.
//!
//! Invariants:
//! - A mirror that is not promoted belongs to a link that exists.
//! - A link deletes only ACLs that it has created.
//!
//! Not here: what a mirror's state may become (`server/links`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_base::protocol::proto::links::State;
pub use jangbu_base::protocol::proto::metadata::change_link::{
    AddMirror, CopyAcls, Create, SetMirrors, Step, set_mirrors::One,
};
pub use jangbu_base::protocol::proto::metadata::{Link, Mirror};
use jangbu_base::protocol::version;
use jangbu_base::security::acl::Acl;
use jangbu_boxed::boxed;
use jangbu_engine::Term;
use uuid::Uuid;

use super::{Command, Controller, Data, Error, Topic, acls, machine, outcome, proto};

pub const LINKS_MAX: usize = 32;
/// Links stop skipping producer ids here, so that these never run out.
const PRODUCER_ID_MAX: i64 = 1 << 62;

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

/// The ACLs that a link has created.
pub fn owned_acls(link: &Link) -> BTreeSet<Acl> {
    link.acls.iter().filter_map(acls::from_proto).collect()
}

/// The step that creates and deletes these ACLs.
pub fn copy_acls(create: &[&Acl], delete: &[&Acl]) -> Step {
    Step::CopyAcls(CopyAcls { create: Some(acls::list(create)), delete: Some(acls::list(delete)) })
}

impl Controller {
    /// Changes the link that has this name and id.
    ///
    /// # Errors
    /// [`Error::Stale`], [`Error::InUse`], [`Error::TopicExists`], [`Error::Exhausted`], [`Error::TooManyAcls`],
    /// [`Error::MetadataVersion`], [`Error::Consensus`].
    #[boxed]
    pub async fn change_link(&self, name: &str, id: u64, step: Step) -> Result<(), Error> {
        self.wait_for_version(version::LINKS).await?;
        let command = proto::ChangeLink { name: name.to_owned(), id, step: Some(step) };
        self.submit(Command::ChangeLink(command)).await.map(drop)
    }
}

pub(super) fn apply(data: &mut Data, command: proto::ChangeLink) -> Result<(), outcome::Error> {
    let proto::ChangeLink { name, id, step } = command;
    let step = step.filter(|_| data.metadata_version >= version::LINKS);
    match (step.ok_or(outcome::Error::Stale)?, data.links.get_mut(&name)) {
        (Step::Create(new), None) => return create(data, name, new),
        (_, None) => return Err(outcome::Error::Stale),
        (_, Some(other)) if other.id != id => return Err(outcome::Error::Stale),
        (Step::Create(_), Some(_)) => {}
        (Step::Define(spec), Some(link)) => link.spec = Some(spec),
        (Step::Pause(is_paused), Some(link)) => link.is_paused = is_paused,
        (Step::End(_), Some(link)) => link.is_ended = true,
        (Step::HasSchemas(_), Some(link)) => link.has_schemas = true,
        (Step::Delete(_), Some(_)) => return delete(data, &name),
        (Step::SetMirrors(set), Some(_)) => return set_mirrors(data, set),
        (_, Some(link)) if link.is_ended => return Err(outcome::Error::Stale),
        (Step::AddMirror(new), Some(_)) => return add_mirror(data, new),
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
    let (new, mirror) = topic.zip(mirror).ok_or(outcome::Error::Stale)?;
    let id = Uuid::from_slice(&new.id).map_err(|_| outcome::Error::Stale)?;
    if data.colliding_topic(&new.name).or(data.topic_by_id(id)).is_some() {
        return Err(outcome::Error::TopicExists);
    }
    machine::create_topic(data, new, Some(Arc::new(mirror)))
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

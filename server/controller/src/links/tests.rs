//! The commands of links, applied to the metadata.

use jangbu_base::protocol::proto::metadata::change_link::CopyAcls;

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
        let is_refill = |data: &Data| data.topic("a").unwrap().mirror.as_ref().unwrap().is_refill;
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

fn claim_group(data: &mut Data, seen: Claim, state: Claim) -> Result<(), outcome::Error> {
    let claim = Some(GroupClaim { state: state.into(), topics: Vec::new() });
    let groups = vec![claim_groups::One { group: "g".to_owned(), seen: seen.into(), claim }];
    step(data, Step::ClaimGroups(ClaimGroups { groups }))
}

#[test]
fn a_group_becomes_read_only_only_from_the_state_that_was_seen_and_before_the_end() {
    let mut data = linked();
    assert_eq!(claim_group(&mut data, Claim::None, Claim::Mirrored), Err(outcome::Error::Stale));
    data.metadata_version = version::LINK_CLAIMS;
    claim_group(&mut data, Claim::Shared, Claim::Mirrored).unwrap();
    assert_eq!(data.group_link("g"), None);
    claim_group(&mut data, Claim::None, Claim::Mirrored).unwrap();
    step(&mut data, Step::End(true)).unwrap();
    assert_eq!(data.group_link("g"), Some("old"), "its coordinator hands it over");
    claim_group(&mut data, Claim::Mirrored, Claim::HandedOver).unwrap();
    claim_group(&mut data, Claim::HandedOver, Claim::Mirrored).unwrap();
    assert_eq!(data.group_link("g"), None);
}

#[test]
fn the_stored_records_of_drills_apply_until_the_groups_have_owners() {
    use proto::kept::Item::{DeletedGroup, GroupAhead};
    let mut data = linked();
    data.metadata_version = version::LINK_CLAIMS;
    let [ahead, deleted] = [GroupAhead, DeletedGroup]
        .map(|item| proto::Kept { item: Some(item("g".to_owned())), topic_id: vec![9; 16] });
    let (add, remove) = (vec![ahead.clone(), deleted.clone()], vec![ahead]);
    step(&mut data, Step::Keep(proto::change_link::Keep { add, ..keep(&[], &[]) })).unwrap();
    step(&mut data, Step::Keep(proto::change_link::Keep { remove, ..keep(&[], &[]) })).unwrap();
    assert_eq!(data.links["old"].kept, [deleted]);
    step(&mut data, Step::HasOwners(true)).unwrap();
    assert_eq!(data.links["old"].kept, []);
}

#[test]
fn an_acl_that_two_links_own_goes_with_the_last() {
    let mut data = linked();
    data.metadata_version = version::LINK_CLAIMS;
    let acl = acls::from_proto(&reading("a")).unwrap();
    step(&mut data, copy_acls(&[&acl], &[])).unwrap();
    data.links.insert("other".to_owned(), Link::default());
    let other = |data: &mut Data, step| {
        apply(data, proto::ChangeLink { name: "other".to_owned(), id: 0, step: Some(step) })
    };
    other(&mut data, own_acls(&[&acl], &[])).unwrap();
    step(&mut data, copy_acls(&[], &[&acl])).unwrap();
    assert!(data.acls.contains(&acl));
    other(&mut data, copy_acls(&[], &[&acl])).unwrap();
    assert!(!data.acls.contains(&acl));
}

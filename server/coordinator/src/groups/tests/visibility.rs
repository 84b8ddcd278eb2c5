//! Under ACLs, a regular expression matches only the topics that its subscriber may describe.

use super::consumer::joins;
use super::world::World;
use crate::groups::consumer::{Beat, Visibility};

fn world() -> World {
    let mut world = World::new();
    world.is_restricted = true;
    world.topic("a", 1);
    world.topic("b", 1);
    world
}

/// The current ACLs allow these topics.
fn sees(world: &World, topics: &'static [&'static str]) -> Option<Visibility> {
    Some(Visibility::new(world.catalog.layout, move |topic| topics.contains(&topic)))
}

fn send(world: &mut World, beat: &Beat) {
    let token = world.beat("g", beat);
    world.store_all();
    world.heard(token).unwrap().unwrap();
}

fn join(world: &mut World, id: &str, regex: &str, visibility: Option<Visibility>) {
    let regex = Some(regex.to_owned());
    send(world, &Beat { regex, topics: None, visibility, ..joins(id, &[]) });
}

/// A heartbeat that changes nothing, as most do.
fn beat(world: &mut World, id: &str, visibility: Option<Visibility>) {
    let epoch = world.machine.consumer("g").unwrap().members[id].current.epoch;
    let Beat { member_id, client_id, client_host, .. } = joins(id, &[]);
    send(world, &Beat { member_id, epoch, client_id, client_host, visibility, ..Beat::default() });
}

fn subscribed(world: &World) -> Vec<&'static str> {
    let group = world.machine.consumer("g").unwrap();
    ["a", "b", "c"].into_iter().filter(|topic| group.subscribes_to(topic)).collect()
}

#[test]
fn only_a_subscriber_resolves_its_expression() {
    let mut world = world();
    let (own, all) = (sees(&world, &["a", "c"]), sees(&world, &["a", "b", "c"]));
    join(&mut world, "limited", ".*", own);
    join(&mut world, "admin", "none", all);
    assert_eq!(subscribed(&world), ["a"]);
    world.topic("c", 1);
    let (own, all) = (sees(&world, &["a", "c"]), sees(&world, &["a", "b", "c"]));
    beat(&mut world, "admin", all.clone());
    assert_eq!(subscribed(&world), ["a"]);
    beat(&mut world, "limited", own);
    assert_eq!(subscribed(&world), ["a", "c"]);
    world.fail_over();
    beat(&mut world, "admin", all);
    send(&mut world, &Beat { epoch: -1, ..joins("admin", &[]) });
    assert_eq!(subscribed(&world), ["a", "c"]);
}

#[test]
fn an_expression_resolved_with_outdated_acls_is_resolved_again() {
    let mut world = world();
    let before = sees(&world, &["a", "b"]);
    join(&mut world, "member", ".*", before.clone());
    world.topic("unrelated", 1);
    beat(&mut world, "member", before);
    assert_eq!(subscribed(&world), ["a", "b"]);
    let revoked = sees(&world, &["b"]);
    beat(&mut world, "member", revoked);
    assert_eq!(subscribed(&world), ["b"]);
}

#[test]
fn a_heartbeat_without_permissions_matches_nothing() {
    let mut world = world();
    join(&mut world, "member", ".*", None);
    assert!(subscribed(&world).is_empty());
}

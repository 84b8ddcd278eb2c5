//! Rounds of the plan against a model of the controller.

mod denials;

use proptest::prelude::*;

use super::*;

fn grant(user: &str, resource_type: ResourceType, name: &str) -> Acl {
    let (name, pattern_type) = name
        .strip_suffix('*')
        .map_or((name, PatternType::Literal), |it| (it, PatternType::Prefixed));
    Acl {
        principal: format!("User:{user}"),
        resource_type,
        name: name.to_owned(),
        pattern_type,
        host: "*".to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}

fn sides<'a>(spec: &'a Spec, source: &[Acl]) -> Sides<'a> {
    Sides {
        spec,
        source: source.iter().cloned().collect(),
        local: BTreeSet::new(),
        owned: BTreeSet::new(),
        of_others: BTreeSet::new(),
        released: BTreeSet::new(),
        mirrored_groups: BTreeSet::new(),
        administrators: BTreeSet::new(),
        waivers: Vec::new(),
        has_schemas: true,
        mirrors: ["a1", "a2"].map(str::to_owned).into(),
        promoted: BTreeSet::new(),
        own_topics: BTreeSet::new(),
        is_reversal: false,
        allows_if_no_acl: false,
    }
}

/// Returns the number of findings.
fn round(sides: &mut Sides<'_>) -> usize {
    let source = sides.source.clone();
    sides.source.extend(sides.narrowed_denials());
    let plan = sides.plan();
    sides.source = source;
    sides.released.extend(plan.remember);
    sides.released.retain(|acl| !plan.forget.contains(acl));
    sides.owned.extend(plan.adopt);
    sides.owned.retain(|acl| !plan.release.contains(acl));
    for acl in plan.create {
        if sides.local.insert(acl.clone()) {
            sides.owned.insert(acl);
        }
    }
    for acl in plan.delete {
        assert!(sides.owned.remove(&acl), "only an owned ACL is deleted");
        sides.local.remove(&acl);
    }
    plan.findings.len()
}

#[test]
fn a_promoted_topic_keeps_its_acls_and_its_revocations() {
    let spec = Spec::default();
    let [own, prefix, group, intern, other] = [
        grant("shop", ResourceType::Topic, "a1"),
        grant("audit", ResourceType::Topic, "a*"),
        grant("shop", ResourceType::Group, "g"),
        grant("intern", ResourceType::Topic, "a1"),
        grant("late", ResourceType::Topic, "a2"),
    ];
    let mut sides = sides(&spec, &[own.clone(), prefix, group.clone(), intern.clone(), other]);
    round(&mut sides);
    sides.promoted.extend(sides.mirrors.take("a1"));
    round(&mut sides);
    assert!(!sides.owned.contains(&intern), "it can be revoked here");
    sides.local.remove(&intern);
    sides.source = [intern].into();
    assert_eq!(round(&mut sides), 0);
    assert_eq!(sides.local, [own, grant("audit", ResourceType::Topic, "a1"), group].into());
}

#[test]
fn a_later_denial_applies_only_to_what_is_still_mirrored() {
    use ResourceType::{Group, Topic, TransactionalId};
    let names = [(Topic, "a1"), (Group, "g"), (TransactionalId, "t"), (Topic, "a*"), (Group, "m")];
    let (spec, grants) = (Spec::default(), names.map(|(kind, name)| grant("shop", kind, name)));
    let mut sides = sides(&spec, &grants);
    sides.mirrored_groups.insert("m".to_owned());
    round(&mut sides);
    sides.promoted.extend(sides.mirrors.take("a1"));
    round(&mut sides);
    let denials = grants.map(|it| Acl { permission: Permission::Deny, ..it });
    sides.source.extend(denials.clone());
    let before = sides.local.clone();
    assert_eq!([round(&mut sides), round(&mut sides)], [4, 4]);
    let narrowed = Acl { permission: Permission::Deny, ..grant("shop", Topic, "a2") };
    assert_eq!(&sides.local - &before, [narrowed, denials[4].clone()].into());
    sides.source.retain(|it| *it != denials[3]);
    round(&mut sides);
    assert_eq!(&sides.local - &before, [denials[4].clone()].into());
}

#[test]
fn a_grant_on_a_mirror_is_the_sources_or_an_administrators_or_is_listed() {
    let (spec, both) = (Spec::default(), grant("ada", ResourceType::Topic, "a1"));
    let mut sides = sides(&spec, std::slice::from_ref(&both));
    let own = ["a2", "local"].map(|name| grant("eve", ResourceType::Topic, name));
    sides.local.extend(own.iter().chain([&both]).cloned());
    assert_eq!((sides.plan().exposed, round(&mut sides)), (["a2".to_owned()].into(), 1));
    sides.source.clear();
    sides.administrators.insert("User:eve".to_owned());
    assert_eq!((round(&mut sides), sides.local), (0, own.into()));
}

#[test]
fn a_cluster_that_anyone_may_alter_is_listed_if_the_source_is_guarded() {
    let spec = Spec { topics: vec!["a*".to_owned()], ..Spec::default() };
    let guard = grant("ops", ResourceType::Cluster, "kafka-cluster");
    let mut sides = sides(&spec, std::slice::from_ref(&guard));
    assert_eq!(round(&mut sides), 0);
    sides.allows_if_no_acl = true;
    assert_eq!(round(&mut sides), 1);
    sides.local.insert(guard);
    assert_eq!(round(&mut sides), 0);
}

#[test]
fn a_withheld_grant_opens_no_own_topic_and_leaves_no_mirror_without_an_acl() {
    let spec = Spec::default();
    let [wide, own] = [("eve", "a*"), ("ada", "a-own")]
        .map(|(user, name)| grant(user, ResourceType::Topic, name));
    let mut sides = sides(&spec, std::slice::from_ref(&wide));
    sides.allows_if_no_acl = true;
    sides.own_topics.insert(own.name.clone());
    assert_eq!(sides.plan().create, std::slice::from_ref(&wide), "the own topic is open already");

    sides.local.insert(own.clone());
    assert_eq!([round(&mut sides), round(&mut sides)], [1, 1]);
    assert_eq!(sides.local, [own.clone(), placeholder(&wide)].into());
    let Plan { create, delete, .. } = sides.plan();
    assert!(create.is_empty() && delete.is_empty(), "{create:?} {delete:?}");

    let denial = Acl { permission: Permission::Deny, ..grant("eve", ResourceType::Topic, "a-own") };
    sides.local.insert(denial.clone());
    assert_eq!(round(&mut sides), 0);
    assert_eq!(sides.local, [own, denial, wide].into());
}

proptest! {
    /// Steps grant and revoke on the active cluster, follow, or fail over and reverse.
    #[test]
    fn a_revoked_grant_never_returns_to_the_cluster_that_revoked_it(steps in prop::collection::vec((0..4u8, 0..3usize), 0..40)) {
        let spec = Spec::default();
        let mut sides = sides(&spec, &[grant("admin", ResourceType::Topic, "a1")]);
        round(&mut sides);
        // By cluster. Every grant is new, so none has a reason to return.
        let (mut revoked, mut active) = ([BTreeSet::new(), BTreeSet::new()], 0);
        for (number, (step, choice)) in steps.into_iter().enumerate() {
            match step {
                0 => drop(sides.source.insert(grant(&format!("u{number}"), ResourceType::Topic, "a1"))),
                1 => {
                    let chosen = sides.source.iter().nth(1 + choice).cloned();
                    revoked[active].extend(chosen.and_then(|acl| sides.source.take(&acl)));
                }
                2 => {
                    let listed = round(&mut sides);
                    prop_assert!(sides.local.is_subset(&sides.source));
                    prop_assert_eq!(sides.source.difference(&sides.local).count(), listed);
                }
                _ => {
                    let (owned, late) = take_over(&spec, &sides.mirrors, &sides.source, &sides.owned);
                    std::mem::swap(&mut sides.source, &mut sides.local);
                    sides.owned = owned.into_iter().collect();
                    sides.released = late.into_iter().collect();
                    active = 1 - active;
                    round(&mut sides);
                }
            }
            prop_assert!(sides.source.is_disjoint(&revoked[active]) && sides.local.is_disjoint(&revoked[1 - active]));
        }
    }
}

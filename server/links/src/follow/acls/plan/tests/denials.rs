//! No round grants what the source denies without listing it. The broker's own authorizer judges each request.

use std::net::Ipv4Addr;

use jangbu_base::security::acl::{AclSet, Authorizer, Resource};
use jangbu_base::security::principal::{Caller, Groups, Principal};
use proptest::prelude::*;
use proptest::sample::select;

use super::super::*;
use super::{round, sides};

const RESOURCES: [Resource<'static>; 6] = [
    Resource::Topic("a1"),
    Resource::Topic("a2"),
    Resource::Topic("a3"),
    Resource::Topic("b1"),
    Resource::Group("a1"),
    Resource::Group("b1"),
];

/// From text such as `deny Group:x read topic a*`.
fn acl(text: &str) -> Acl {
    let [permission, principal, operation, kind, name] =
        text.split(' ').collect::<Vec<_>>().try_into().unwrap();
    let prefix = name.strip_suffix('*').filter(|it| !it.is_empty());
    Acl {
        principal: principal.to_owned(),
        resource_type: if kind == "topic" { ResourceType::Topic } else { ResourceType::Group },
        name: prefix.unwrap_or(name).to_owned(),
        pattern_type: prefix.map_or(PatternType::Literal, |_| PatternType::Prefixed),
        host: "*".to_owned(),
        operation: match operation {
            "read" => Operation::Read,
            "write" => Operation::Write,
            _ => Operation::All,
        },
        permission: if permission == "deny" { Permission::Deny } else { Permission::Allow },
    }
}

fn filtered() -> Spec {
    let [topics, groups] =
        [&["a1", "a2"][..], &["a1"]].map(|names| names.iter().map(ToString::to_string).collect());
    Spec { topics, groups, ..Spec::default() }
}

/// The source's ACLs that a finding names.
fn listed(sides: &Sides<'_>) -> BTreeSet<String> {
    let details = Vec::from_iter(sides.plan().findings.into_iter().map(|it| it.detail));
    let all = sides.source.iter().chain(&sides.local).map(ToString::to_string);
    all.filter(|acl| details.iter().any(|it| it.starts_with(&format!("the ACL {acl} ")))).collect()
}

#[test]
fn a_denial_stays_with_the_grants_of_moved_applications_in_any_order_of_removal() {
    let spec = Spec::default();
    let all = [
        "allow Group:analysts read topic a1",
        "allow Group:billing read group *",
        "deny Group:interns all group pay",
    ]
    .map(acl);
    for order in [[0, 1, 2], [2, 1, 0]] {
        let mut sides = sides(&spec, &all);
        round(&mut sides);
        sides.promoted.extend(sides.mirrors.take("a1"));
        for index in order {
            sides.source.remove(&all[index]);
            round(&mut sides);
        }
        assert_eq!((&sides.local, sides.owned.len()), (&all.clone().into(), 0));
    }
}

#[test]
fn a_filter_keeps_the_denials_that_limit_a_copied_pattern() {
    let spec = filtered();
    let all = [
        "allow User:ada read topic *",
        "deny Group:temps all topic b1",
        "deny User:eve all topic b1",
    ]
    .map(acl);
    let mut sides = sides(&spec, &all);
    assert_eq!((round(&mut sides), &sides.local), (0, &all[..2].iter().cloned().collect()));
    sides.local.insert(acl("allow User:eve read topic b*"));
    assert_eq!(listed(&sides), [all[2].to_string()].into(), "the subjects of b1 are copied");
}

#[test]
fn the_denial_that_stops_all_producers_is_listed_also_after_a_reversal() {
    let (spec, stop) = (Spec::default(), acl("deny User:* write topic a1"));
    let of_host = Acl { host: "10.0.0.1".to_owned(), ..stop.clone() };
    let mut sides = sides(&spec, &[stop.clone(), of_host.clone()]);
    assert_eq!((round(&mut sides), &sides.local), (1, &[of_host].into()));
    let (owned, _) = take_over(&spec, &sides.mirrors, &sides.source, &sides.owned);
    std::mem::swap(&mut sides.source, &mut sides.local);
    (sides.owned, sides.is_reversal) = (owned.into_iter().collect(), true);
    assert_eq!(listed(&sides), [stop.to_string()].into());
    sides.source.insert(stop);
    assert_eq!(round(&mut sides), 0);
}

#[test]
fn a_grant_waits_for_the_denial_that_limits_it_on_a_promoted_topic() {
    let spec = Spec::default();
    let all = ["allow User:ada read topic a*", "deny User:ada read topic a1"].map(acl);
    let mut sides = sides(&spec, &all);
    sides.promoted.extend(sides.mirrors.take("a1"));
    assert_eq!((round(&mut sides), sides.local.len()), (2, 0));
    sides.local.insert(all[1].clone());
    assert_eq!((round(&mut sides), &sides.local), (0, &all.into()));
}

#[test]
fn a_reversal_does_not_own_a_denial_that_limits_a_grant_of_the_former_source() {
    let all = ["allow User:* read topic b1", "deny User:eve all topic *"].map(acl);
    let topics = ["a1".to_owned()].into();
    let (owned, _) = take_over(&filtered(), &topics, &all.clone().into(), &[all[1].clone()].into());
    assert!(owned.is_empty(), "{owned:?}");
}

#[derive(Debug, Clone)]
enum Step {
    Add(Vec<Acl>),
    /// Those of the source whose position is set in this mask.
    Remove(u16),
    AddHere(Acl),
    Promote,
    /// Between no filter and [`filtered`].
    Refilter,
}

fn step() -> impl Strategy<Value = Step> {
    let words = |text: &'static str| select(text.split(' ').collect::<Vec<_>>());
    let parts = (
        words("allow deny"),
        words("User:ada User:eve User:* Group:x Group:y"),
        words("read write all"),
        words("topic topic group"),
        words("a1 a2 a3 b1 a* b* *"),
    );
    let one = parts.prop_map(|(a, b, c, d, e)| acl(&[a, b, c, d, e].join(" "))).boxed();
    prop_oneof![
        4 => prop::collection::vec(one.clone(), 1..8).prop_map(Step::Add),
        3 => any::<u16>().prop_map(Step::Remove),
        1 => one.prop_map(Step::AddHere),
        1 => Just(Step::Promote),
        1 => Just(Step::Refilter),
    ]
}

/// The numbers of the requests that `acls` allow.
fn allowed<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> BTreeSet<usize> {
    let (acls, authorizer) = (acls.into_iter().cloned().collect::<AclSet>(), Authorizer::default());
    let mut verdicts = Vec::new();
    for (user, groups) in [("ada", ""), ("ada", "x"), ("eve", "x\ny")] {
        let principal = Principal::with_groups(user, Some(Groups::decode(groups)));
        let caller = Caller { principal, host: Ipv4Addr::LOCALHOST.into() };
        for operation in [Operation::Read, Operation::Write] {
            verdicts.extend(RESOURCES.map(|it| authorizer.allows(&acls, &caller, operation, it)));
        }
    }
    (0..verdicts.len()).filter(|number| verdicts[*number]).collect()
}

/// The numbers of the requests that one of `denials` matches.
fn denied<'a>(denials: impl Iterator<Item = &'a Acl>) -> BTreeSet<usize> {
    let as_grant = |acl: &Acl| Acl { permission: Permission::Allow, ..acl.clone() };
    allowed(&denials.filter(|acl| !is_grant(acl)).map(as_grant).collect::<Vec<_>>())
}

/// What the grants that the link has made allow.
fn allowed_by_copies(sides: &Sides<'_>) -> BTreeSet<usize> {
    allowed(sides.local.iter().filter(|acl| !is_grant(acl) || sides.owned.contains(*acl)))
}

fn check_round(sides: &mut Sides<'_>) {
    let (before, plan) = (allowed_by_copies(sides), sides.plan());
    assert!(plan.create.is_sorted_by_key(is_grant), "denials come first");
    assert!(plan.delete.is_sorted_by_key(|acl| !is_grant(acl)), "denials go last");
    let names = listed(sides);
    round(sides);
    let excused = denied(sides.source.iter().filter(|acl| names.contains(&acl.to_string())));
    let (forbidden, after) = (denied(sides.source.iter()), allowed_by_copies(sides));

    // Every topic has subjects, which any link copies.
    let is_linked = |number: &usize| match RESOURCES[number % RESOURCES.len()] {
        Resource::Group(name) => selects_group(sides.spec, name) || after.contains(number),
        _ => true,
    };
    let leaked = &(&allowed(&sides.local) & &forbidden) - &excused;
    assert!(!leaked.iter().any(is_linked), "a denial is missing and not listed: {leaked:?}");
    let gained = &(&(&after - &before) - &allowed(&sides.source)) - &excused;
    assert!(gained.is_empty(), "a round granted what the source refuses: {gained:?}");
    if sides.promoted.is_empty() {
        let stopped = denied(sides.source.iter().filter(|acl| stops_producers(acl)));
        assert!((&after & &forbidden).is_subset(&stopped), "a grant was copied without its denial");
    }
}

proptest! {
    #[test]
    fn no_round_grants_unlisted_what_the_source_denies(
        mut is_filtered in any::<bool>(),
        steps in prop::collection::vec(step(), 1..10),
    ) {
        let specs = [Spec::default(), filtered()];
        let mut sides = sides(&specs[0], &[]);
        for step in steps {
            match step {
                Step::Add(acls) => sides.source.extend(acls),
                Step::Remove(mut mask) => sides.source.retain(|_| {
                    mask = mask.rotate_right(1);
                    mask & 1 == 0
                }),
                Step::AddHere(acl) => drop(sides.local.insert(acl)),
                Step::Promote => sides.promoted.extend(sides.mirrors.pop_first()),
                Step::Refilter => is_filtered = !is_filtered,
            }
            sides.spec = &specs[usize::from(is_filtered)];
            check_round(&mut sides);
        }
    }
}

//! Kafka's rules case by case, and the index compared with a scan of all ACLs.

use proptest::collection::vec;
use proptest::prelude::{Strategy, any, proptest};
use proptest::sample::select;

use super::Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
use super::PatternType::{Literal, Prefixed};
use super::Permission::{Allow, Deny};
use super::*;

fn acl(permission: Permission, operation: Operation, pattern_type: PatternType, name: &str) -> Acl {
    let (principal, name, host) = ("User:alice".to_owned(), name.to_owned(), "*".to_owned());
    Acl {
        principal,
        resource_type: ResourceType::Topic,
        name,
        pattern_type,
        host,
        operation,
        permission,
    }
}

fn caller(name: &str, host: &str) -> Caller {
    Caller { principal: Principal::user(name), host: host.parse().unwrap() }
}

fn alice() -> Caller {
    caller("alice", "10.0.0.1")
}

fn allows(acls: &[Acl], operation: Operation, topic: &str) -> bool {
    let acls = acls.iter().cloned().collect();
    Authorizer::default().allows(&acls, &alice(), operation, Resource::Topic(topic))
}

#[test]
fn a_deny_wins_however_specific_the_allow() {
    let patterns = [(Literal, "orders"), (Literal, "*"), (Prefixed, "ord"), (Prefixed, "orders")];
    for (pattern_type, name) in patterns {
        let allow = acl(Allow, Read, pattern_type, name);
        assert!(allows(std::slice::from_ref(&allow), Read, "orders"));
        for (pattern_type, name) in patterns {
            assert!(!allows(&[allow.clone(), acl(Deny, All, pattern_type, name)], Read, "orders"));
        }
    }
    for (pattern_type, name) in [(Literal, "ord"), (Prefixed, "*"), (Prefixed, "orders-")] {
        assert!(!allows(&[acl(Allow, All, pattern_type, name)], Read, "orders"));
    }
}

#[test]
fn only_an_allow_implies_describing() {
    let implied = [Read, Write, Delete, Alter].map(|operation| (operation, Describe));
    for (operation, implied) in implied.into_iter().chain([(AlterConfigs, DescribeConfigs)]) {
        assert!(allows(&[acl(Allow, operation, Literal, "t")], implied, "t"));
        assert!(!allows(&[acl(Allow, implied, Literal, "t")], operation, "t"));
        let both = [acl(Allow, implied, Literal, "t"), acl(Deny, operation, Literal, "t")];
        assert!(allows(&both, implied, "t"));
    }
    assert!(!allows(&[acl(Allow, Operation::Create, Literal, "t")], Describe, "t"));
    assert!(!allows(&[acl(Allow, Alter, Literal, "t")], DescribeConfigs, "t"));
}

#[test]
fn allowing_everyone_covers_only_resources_without_any_acl() {
    let lenient = Authorizer { allow_if_no_acl: true, ..Authorizer::default() };
    let of_bob = Acl { principal: "User:bob".to_owned(), ..acl(Allow, Write, Prefixed, "b") };
    let mut acls: AclSet = [of_bob.clone()].into_iter().collect();
    assert!(lenient.allows(&acls, &alice(), Read, Resource::Topic("a")));
    assert!(lenient.allows(&acls, &alice(), Read, Resource::Group("b")));
    assert!(lenient.allows_any_topic(&acls, &alice(), Write));
    assert!(!lenient.allows(&acls, &alice(), Read, Resource::Topic("b")));
    assert!(acls.remove(&of_bob));
    assert!(lenient.allows(&acls, &alice(), Read, Resource::Topic("b")));
}

#[test]
fn hosts_are_compared_as_addresses() {
    let matches = |host: &str, client| {
        let acls = [Acl { host: host.to_owned(), ..acl(Allow, Read, Literal, "t") }];
        let (acls, client) = (acls.into_iter().collect(), caller("alice", client));
        Authorizer::default().allows(&acls, &client, Read, Resource::Topic("t"))
    };
    assert!(matches("0:0:0:0:0:0:0:1", "::1"));
    assert!(matches("10.0.0.1", "::ffff:10.0.0.1"));
    assert!(!matches("10.0.0.1", "10.0.0.2"));
    assert!(!matches("localhost", "127.0.0.1"));
}

#[test]
fn write_on_any_topic_needs_an_allow_that_no_deny_covers() {
    let any_topic = |allow: (PatternType, &str), deny: (PatternType, &str)| {
        let acls = [acl(Allow, Write, allow.0, allow.1), acl(Deny, Write, deny.0, deny.1)];
        Authorizer::default().allows_any_topic(&acls.into_iter().collect(), &alice(), Write)
    };
    assert!(any_topic((Literal, "*"), (Prefixed, "a")));
    assert!(any_topic((Prefixed, "a"), (Literal, "a")));
    assert!(any_topic((Prefixed, "a"), (Prefixed, "ab")));
    assert!(any_topic((Literal, "a"), (Literal, "b")));
    assert!(!any_topic((Literal, "a"), (Literal, "a")));
    assert!(!any_topic((Prefixed, "ab"), (Prefixed, "a")));
    assert!(!any_topic((Prefixed, "a"), (Literal, "*")));
}

#[test]
fn a_filter_compares_names_exactly_unless_its_pattern_type_is_match() {
    let acls = [(Literal, "ab"), (Prefixed, "ab"), (Prefixed, "a"), (Literal, "*"), (Literal, "a")];
    let acls = acls.map(|(pattern_type, name)| acl(Allow, Read, pattern_type, name));
    let anything = Codes {
        resource_type: 1,
        name: None,
        pattern_type: 1,
        principal: None,
        host: None,
        operation: 1,
        permission: 1,
    };
    let selected = |codes| {
        let filter = Filter::new(codes).unwrap();
        (0..acls.len()).filter(|at| filter.matches(&acls[*at])).collect::<Vec<_>>()
    };
    let named = |pattern_type| selected(Codes { name: Some("ab"), pattern_type, ..anything });
    assert_eq!([1, 2, 3, 4].map(named), [vec![0, 1], vec![0, 1, 2, 3], vec![0], vec![1]]);
    assert_eq!(selected(anything).len(), acls.len());
    for other in [
        Codes { resource_type: 3, ..anything },
        Codes { principal: Some("User:*"), ..anything },
        Codes { host: Some("10.0.0.1"), ..anything },
        Codes { operation: All.code(), ..anything },
        Codes { permission: Deny.code(), ..anything },
    ] {
        assert!(selected(other).is_empty(), "{other:?}");
    }
    assert!(Filter::new(Codes { operation: 0, ..anything }).is_err());
}

#[test]
fn an_acl_must_be_definite_and_bounded() {
    let (valid, long) = (acl(Allow, Read, Literal, "t"), "User:".repeat(205));
    let valid = valid.codes();
    assert!(Acl::new(valid).is_ok());
    for invalid in [
        Codes { resource_type: 1, ..valid },
        Codes { resource_type: ResourceType::Cluster.code(), ..valid },
        Codes { pattern_type: 2, ..valid },
        Codes { operation: 1, ..valid },
        Codes { permission: 0, ..valid },
        Codes { name: "", ..valid },
        Codes { name: &long, ..valid },
        Codes { principal: "alice", ..valid },
        Codes { principal: &long, ..valid },
        Codes { host: &long, ..valid },
    ] {
        assert!(Acl::new(invalid).is_err(), "{invalid:?}");
    }
}

#[test]
fn super_users_are_separated_by_semicolons() {
    let parse = |list: &str| parse_super_users(&[list.to_owned()]);
    let expected = ["a", "CN=b,O=c"].map(Principal::user);
    assert_eq!(parse(" User:a; User:CN=b,O=c;"), Ok(expected.into()));
    for invalid in ["a", "user:a", "User:", "User:*", "User:a,User:b"] {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
}

fn any_acl() -> impl Strategy<Value = Acl> {
    (
        select(vec![Allow, Allow, Deny]),
        select(vec![All, Read, Describe]),
        select(vec![Literal, Prefixed]),
        select(vec!["a", "ab", "é", "*"]),
        select(vec!["User:alice", "User:bob", "User:*"]),
        select(vec!["*", "::1", "0::1", "10.0.0.2"]),
    )
        .prop_map(|(permission, operation, pattern_type, name, principal, host)| Acl {
            principal: principal.to_owned(),
            host: host.to_owned(),
            ..acl(permission, operation, pattern_type, name)
        })
}

/// The verdict for alice at `::1`, from a scan of all ACLs.
fn scan(acls: &[Acl], operation: Operation, topic: &str) -> Verdict {
    let verdict = |acl: &Acl| {
        let applies = acl.principal != "User:bob"
            && acl.host != "10.0.0.2"
            && acl.operation.covers(acl.permission, operation);
        match (applies, acl.permission) {
            (false, _) => Verdict::NoMatch,
            (true, Allow) => Verdict::Allowed,
            (true, Deny) => Verdict::Denied,
        }
    };
    acls.iter().filter(|acl| acl.covers(topic)).map(verdict).max().unwrap_or(Verdict::NoAcl)
}

fn assert_agrees(set: &AclSet, model: &[Acl]) {
    let client = caller("alice", "::1");
    assert_eq!(set.len(), model.len());
    for operation in [Read, Write, Describe] {
        let mut on_any = false;
        for topic in ["", "a", "ax", "ab", "abx", "é", "éx", "*", "*x"] {
            let verdict = scan(model, operation, topic);
            assert_eq!(
                set.decide(Subject { caller: &client }, operation, Resource::Topic(topic)),
                verdict
            );
            on_any |= verdict == Verdict::Allowed;
        }
        assert_eq!(Authorizer::default().allows_any_topic(set, &client, operation), on_any);
    }
}

proptest! {
    #[test]
    fn the_index_agrees_with_a_scan_and_a_clone_does_not_change(
        steps in vec((any_acl(), proptest::option::weighted(0.4, any::<usize>())), 0..30),
    ) {
        let (mut set, mut model) = (AclSet::default(), Vec::new());
        for (acl, removal) in steps {
            let before = (set.clone(), model.clone());
            if let Some(at) = removal.and_then(|at| at.checked_rem(model.len())) {
                let removed = model.swap_remove(at);
                assert!(set.remove(&removed) && !set.remove(&removed));
            } else if set.insert(acl.clone()) {
                assert!(!model.contains(&acl));
                model.push(acl);
            }
            assert_agrees(&set, &model);
            assert_agrees(&before.0, &before.1);
        }
    }

    #[test]
    fn an_accepted_acl_keeps_its_codes_and_matches_them_as_a_filter(
        (resource_type, pattern_type, operation, permission) in (0..9_i8, 2..5_i8, -1..18_i8, 1..4_i8),
        (name, principal, host) in (".{0,4}", "(User:)?.{0,4}", ".{0,4}"),
    ) {
        let (name, principal, host) = (name.as_str(), principal.as_str(), host.as_str());
        let codes = Codes { resource_type, name, pattern_type, principal, host, operation, permission };
        let (name, principal, host) = (Some(name), Some(principal), Some(host));
        let filter = Filter::new(Codes { resource_type, name, pattern_type, principal, host, operation, permission });
        if let Ok(acl) = Acl::new(codes) {
            assert_eq!(acl.codes(), codes);
            assert!(filter.unwrap().matches(&acl));
        }
    }
}

fn of(principal: &str, permission: Permission) -> Acl {
    Acl { principal: principal.to_owned(), ..acl(permission, Write, Literal, "t") }
}

/// Whether a user with these groups, one per line, may write to the topic, and to any topic.
fn writes(authorizer: &Authorizer, acls: &AclSet, user: &str, groups: Option<&str>) -> bool {
    let groups = groups.map(crate::security::principal::Groups::decode);
    let caller = Caller { principal: Principal::with_groups(user, groups), ..alice() };
    let is_allowed = authorizer.allows(acls, &caller, Write, Resource::Topic("t"));
    assert_eq!(authorizer.allows_any_topic(acls, &caller, Write), is_allowed);
    is_allowed
}

#[test]
fn a_deny_of_the_user_or_of_any_group_wins() {
    let principals = ["User:alice", "User:*", "Group:a", "Group:b", "Group:*"];
    let is_allowed = |acls: &AclSet| writes(&Authorizer::default(), acls, "alice", Some("a\nb"));
    for allowed in principals {
        let mut acls: AclSet = [of(allowed, Allow), of("Group:other", Deny)].into_iter().collect();
        for denied in principals {
            assert!(is_allowed(&acls), "{allowed}");
            acls.insert(of(denied, Deny));
            assert!(!is_allowed(&acls), "{allowed} {denied}");
            acls.remove(&of(denied, Deny));
        }
    }
}

#[test]
fn a_name_makes_no_member_and_a_group_no_user() {
    for (allowed, user, groups) in [
        ("Group:a", "a", ""),
        ("Group:a", "Group:a", ""),
        ("Group:a", "bob", "*\nA"),
        ("Group:*", "bob", ""),
        ("User:a", "bob", "a\nUser:a"),
    ] {
        let acls: AclSet = [of(allowed, Allow)].into_iter().collect();
        assert_eq!(acls.names_a_group(), allowed != "User:a");
        assert!(!writes(&Authorizer::default(), &acls, user, Some(groups)), "{allowed} {user}");
    }
}

#[test]
fn unknown_groups_get_every_deny_and_no_allow() {
    let reading = Authorizer::default();
    let denials = [of("Group:b", Deny), of("Group:c", Deny)];
    let mut acls: AclSet = [of("Group:a", Allow)].into_iter().collect();
    assert!(!writes(&reading, &acls, "alice", None));
    for acl in denials.iter().cloned().chain([of("User:alice", Allow)]) {
        acls.insert(acl);
    }
    for denial in &denials {
        assert!(writes(&reading, &acls, "alice", Some("")));
        assert!(!writes(&reading, &acls, "alice", None));
        acls.remove(denial);
    }
    assert!(writes(&reading, &acls, "alice", None));
}

#[test]
fn a_node_without_authorize_gives_a_client_without_a_login_nothing() {
    let bound = Authorizer::new(&Config::default(), &Arc::default()).unwrap();
    let acls: AclSet = [of("User:*", Allow)].into_iter().collect();
    assert!(writes(&bound, &acls, "alice", Some("")));
    assert!(!writes(&bound, &acls, "ANONYMOUS", Some("")));
    assert!(writes(&Authorizer::default(), &acls, "ANONYMOUS", Some("")));
}

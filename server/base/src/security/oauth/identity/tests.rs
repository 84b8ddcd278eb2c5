//! The shapes in which providers send users and groups.

use serde_json::json;

use super::*;

fn mapping(principal_claim: &str, groups_claim: Option<&str>) -> Mapping {
    let config = Config { oauth_groups_claim: groups_claim.map(Into::into), ..Config::default() };
    Mapping::new(Some(principal_claim), &Arc::new(Rules::new(&config)), false)
}

fn principal(mapping: &Mapping, documents: &[Value]) -> Result<Principal, Error> {
    mapping.principal(&documents.iter().map(|it| it.as_object().unwrap()).collect::<Vec<_>>())
}

/// The groups of a token without any, and of a second document.
fn groups_in(claim: &str, document: Value) -> Result<String, Error> {
    let found = principal(&mapping("sub", Some(claim)), &[json!({"sub": "a"}), document])?;
    Ok(found.groups().map_or("unknown".to_owned(), |it| it.names().collect::<Vec<_>>().join("|")))
}

#[test]
fn groups_are_found_in_every_usual_shape() {
    for (claim, document, expected) in [
        ("groups", json!({"groups": ["b", "a", "b", ""]}), "a|b"),
        ("groups", json!({"groups": "cn=a b,dc=c"}), "cn=a b,dc=c"),
        ("groups", json!({"groups": null}), "unknown"),
        ("groups", json!({"groups": []}), ""),
        ("groups", json!({"hasgroups": false}), "unknown"),
        ("realm_access.roles", json!({"realm_access": {"roles": ["a"]}}), "a"),
        ("https://a.example/groups", json!({"https://a.example/groups": ["a"]}), "a"),
        ("access.my.app.roles", json!({"access": {"my": {}, "my.app": {"roles": "a"}}}), "a"),
        ("roles", json!({"roles": ["a"], "_claim_names": {"groups": "src1"}}), "a"),
    ] {
        assert_eq!(groups_in(claim, document.clone()).as_deref(), Ok(expected), "{document}");
    }
}

#[test]
fn groups_that_may_be_incomplete_refuse_the_login() {
    let many: Vec<_> = (0..=GROUPS_MAX).map(|number| number.to_string()).collect();
    assert!(groups_in("groups", json!({"groups": many[1..]})).is_ok());
    for (claim, document, expected) in [
        ("groups", json!({"_claim_names": {"groups": "src1"}}), TRUNCATED),
        ("groups", json!({"groups": ["a"], "hasgroups": "true"}), TRUNCATED),
        ("roles", json!({"hasgroups": true}), TRUNCATED),
        ("a.b", json!({"a": {"b": []}, "_claim_names": {"a": "src1"}}), TRUNCATED),
        ("groups", json!({"groups": many}), TOO_MANY),
        ("groups", json!({"groups": "a".repeat(GROUPS_BYTES_MAX + 1)}), TOO_MANY),
        ("groups", json!({"groups": ["a", 7]}), MALFORMED),
        ("groups", json!({"groups": {"a": true}}), MALFORMED),
        ("groups", json!({"groups": ["a\nb"]}), MALFORMED),
        ("a.b", json!({"a": [{"b": "c"}]}), MALFORMED),
    ] {
        assert_eq!(groups_in(claim, document.clone()), Err(expected), "{document}");
    }
}

#[test]
fn groups_are_read_only_with_a_setting_and_then_from_every_document() {
    let documents = [json!({"sub": "a", "groups": "x"}), json!({"groups": ["y"]})];
    assert_eq!(principal(&mapping("sub", None), &documents).unwrap().groups(), None);
    assert_eq!(principal(&mapping("sub", Some("group")), &documents).unwrap().groups(), None);
    let config = Config { oauth_groups_claim: Some("groups".into()), ..Config::default() };
    let found =
        principal(&Mapping::of_sign_on(&config, &Arc::new(Rules::new(&config))), &documents)
            .unwrap();
    assert_eq!(found.groups(), Some(&Groups::decode("x\ny")));
}

#[test]
fn an_unverified_address_is_refused_under_any_claim_but_sub() {
    let token = json!({"sub": "a@b", "email": "a@b", "login": "A@b", "upn": "c@d"});
    for (mark, is_verified) in [
        (json!({}), true),
        (json!({"email_verified": "True", "xms_edov": "1"}), true),
        (json!({"email_verified": false}), false),
        (json!({"email_verified": "false"}), false),
        (json!({"email_verified": true, "xms_edov": false}), false),
    ] {
        for (claim, is_address) in
            [("email", true), ("login", true), ("upn", false), ("sub", false)]
        {
            let error = principal(&mapping(claim, None), &[token.clone(), mark.clone()]).err();
            assert_eq!(error, (is_address && !is_verified).then_some(UNVERIFIED), "{claim} {mark}");
        }
    }
}

#[test]
fn user_info_is_needed_only_for_what_an_id_token_leaves_open() {
    for (claim, groups, token, expected) in [
        ("sub", None, json!({"sub": "a@b"}), false),
        ("sub", Some("groups"), json!({"sub": "a", "groups": []}), true),
        ("email", None, json!({"sub": "a"}), true),
        ("email", None, json!({"email": "a@b"}), true),
        ("email", None, json!({"email": "a@b", "email_verified": true}), false),
    ] {
        let is_needed = mapping(claim, groups).needs_more_than(token.as_object().unwrap());
        assert_eq!(is_needed, expected, "{token}");
    }
}

#[test]
fn a_claim_is_absent_until_a_login_has_it() {
    for (claim, document, meant) in [
        ("Groups", json!({"groups": ["a"]}), Some("groups")),
        ("memberOf", json!({"groups": ["a"]}), Some("groups")),
        ("realm.role", json!({"realm": {"roles": ["a"]}}), Some("realm.roles")),
        ("groups", json!({"roles": ["a"], "groups": null}), None),
    ] {
        let mapping = mapping("sub", Some(claim));
        let log_in = |document: Value| {
            principal(&mapping, &[json!({"sub": "a"}), document]).unwrap();
            mapping.absence.get().map(|absent| absent.meant)
        };
        assert_eq!(mapping.absence.get(), None);
        assert_eq!(log_in(json!({})), Some(None));
        assert_eq!(log_in(document), Some(meant.map(str::to_owned)), "{claim}");
        assert_eq!((log_in(json!({claim: []})), log_in(json!({}))), (None, None));
    }
}

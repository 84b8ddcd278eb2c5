//! Copied ACLs, configs and subjects have one owner, which a promotion, a failover and a reversal hand over.

use super::side::{AUTHORIZE, Side, find, names};
use crate::harness::until;

fn grant_line(verb: &str, user: &str) -> String {
    format!("acl {verb} --operation read --topic salaries --allow-principal {user}")
}

#[track_caller]
fn grant(side: &Side, verb: &str, user: &str) {
    side.ok(&grant_line(verb, user));
}

#[track_caller]
fn allows(side: &Side, users: &[&str]) {
    let found = || {
        let listed = side.ok("acl list");
        Vec::from_iter(
            ["contractor", "intern", "payroll"].into_iter().filter(|it| listed.contains(it)),
        )
    };
    until(&format!("{users:?} are allowed"), || (found() == users).then_some(()));
}

#[track_caller]
fn assert_is_refused(side: &Side, line: &str, input: &str) {
    let output = side.feed(line, input);
    assert!(matches!(output.status.code(), Some(1 | 4)), "{line}: {output:?}");
}

#[test]
fn copied_acls_are_read_only_and_the_standby_keeps_its_denials_and_administrators() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    old.ok("topic create salaries");
    grant(&old, "add", "payroll");
    new.link_to(&old);
    allows(&new, &["payroll"]);
    for line in [
        &*grant_line("remove", "payroll"),
        &grant_line("add", "intern"),
        "acl add --allow-principal intern --operation read --topic sal --pattern prefixed",
    ] {
        assert_is_refused(&new, line, "");
    }
    for own in [
        "--deny-principal eve --operation read --topic salaries",
        "--allow-principal ops --operation all --cluster-resource",
        "--allow-principal ops --operation all --topic *",
        "--allow-principal ada --operation read --topic own",
    ] {
        new.ok(&format!("acl add {own}"));
    }
    let before = new.ok("acl list");
    assert!(before.contains("payroll") && !before.contains("intern"), "{before}");
    new.ok("link promote old");
    assert_eq!(new.ok("acl list"), before);
    grant(&new, "remove", "payroll");
    grant(&new, "add", "intern");
    allows(&new, &["intern"]);
}

#[test]
fn a_local_grant_keeps_the_topics_that_it_covers_from_being_mirrored() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    old.put("produce salaries", "a\n");
    grant(&old, "add", "payroll");
    ["intern", "payroll"].into_iter().for_each(|user| grant(&new, "add", user));
    new.ok("acl add --allow-principal eve --operation read --topic later");
    assert_eq!(names(&new.obstacles(&old.link(""))), ["local-grant:User:intern"]);
    new.ok(&old.link("--waive local-grant:User:intern"));
    new.shows("salaries", "a\n");
    // The equal grant has become a copy.
    grant(&old, "remove", "payroll");
    allows(&new, &["intern"]);

    old.put("produce later", "a\n");
    new.meets("link promote old", "local-grant:User:eve");
    assert!(!new.ok("topic list").contains("later"));
    new.ok("acl remove --allow-principal eve --operation read --topic later");
    new.shows("later", "a\n");
}

#[test]
fn copied_configs_are_read_only_and_go_when_the_source_removes_them() {
    const TIMEOUT: &str = "consumer.session.timeout.ms";
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    let has_timeout = |group| new.ok(&format!("config describe group {group}")).contains("51000");
    old.ok("topic create orders -c max.message.bytes=5000");
    old.commit("billing", "orders", 0);
    old.ok(&format!("config set group billing {TIMEOUT}=51000"));
    new.link_to(&old);
    new.reaches("billing", "orders", 0);
    until("the group's config is copied", || has_timeout("billing").then_some(()));
    for line in [
        "config set topic orders max.message.bytes=6000",
        "config delete topic orders max.message.bytes",
        &format!("config set group billing {TIMEOUT}=52000"),
        &format!("config delete group billing {TIMEOUT}"),
    ] {
        assert_is_refused(&new, line, "");
    }
    assert!(has_timeout("billing"));
    new.ok("config set topic orders local.retention.bytes=1000000");
    new.ok(&format!("config set group trial {TIMEOUT}=51000"));

    old.ok(&format!("config delete group billing {TIMEOUT}"));
    until("its last config is removed", || (!has_timeout("billing")).then_some(()));
    new.fail_over("");
    assert!(has_timeout("trial"));
    let configs = &new.json("topic describe orders")["configs"];
    assert_eq!(configs["max.message.bytes"], "5000");
    assert_eq!(configs["local.retention.bytes"], "1000000");
    new.ok("config set topic orders max.message.bytes=6000");
    new.ok(&format!("config set group billing {TIMEOUT}=52000"));
}

#[test]
fn copied_subjects_are_read_only_and_earlier_ones_are_not() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("schema register orders-value - --type avro", r#""int""#);
    new.put("schema register local - --type avro", r#""int""#);
    new.link_to(&old);
    until("the subject is copied", || new.ok("schema list").contains("orders-value").then_some(()));
    let changes = |subject: &str| {
        [
            (format!("schema config {subject} --compatibility none"), ""),
            (format!("schema register {subject} - --type avro"), r#""long""#),
            (format!("schema delete {subject}"), ""),
        ]
    };
    changes("orders-value").iter().for_each(|(line, input)| assert_is_refused(&new, line, input));
    let [(config, _), (register, schema), (delete, _)] = changes("local");
    assert_is_refused(&new, &register, schema);
    new.ok(&config);
    new.ok(&delete);
    new.fail_over("");
    changes("orders-value").iter().for_each(|(line, input)| drop(new.put(line, input)));
}

#[test]
fn a_revoked_grant_does_not_return_with_a_reversal() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    old.ok("topic create salaries");
    ["contractor", "intern", "payroll"].into_iter().for_each(|user| grant(&old, "add", user));
    new.link_to(&old);
    allows(&new, &["contractor", "intern", "payroll"]);
    new.ok("link failover old");
    grant(&old, "remove", "intern");
    grant(&new, "remove", "contractor");
    new.ok("link reverse old");
    old.lists("revoked-grant:User:intern");
    allows(&old, &["payroll"]);
    assert_eq!(names(&old.obstacles("link reverse old")), ["revoked-grant:User:intern"]);
    grant(&new, "remove", "intern");
    old.ok("link reverse old");
    allows(&new, &["payroll"]);
    grant(&old, "remove", "payroll");
    allows(&new, &[]);
}

#[test]
fn a_mirror_gets_no_grant_here_even_if_its_source_has_no_acl() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    old.ok("topic create salaries");
    new.link_to(&old);
    new.refuses("acl add --allow-principal eve --operation read --topic salaries", 1, "link old");
}

#[test]
fn a_promoted_topic_owns_its_acls() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    old.ok("topic create salaries");
    old.ok("topic create later");
    ["intern", "payroll"].into_iter().for_each(|user| grant(&old, "add", user));
    new.link_to(&old);
    new.ok("link promote old --topic salaries");
    grant(&old, "remove", "payroll");
    grant(&new, "remove", "intern");
    new.ok("link promote old");
    allows(&new, &["payroll"]);
    new.ok("link reverse old");
    old.lists("revoked-grant:User:payroll");
    allows(&old, &[]);
}

#[test]
fn a_denial_arrives_with_the_grant_that_it_limits_or_is_listed() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    old.ok("topic create flights");
    old.ok("acl add --allow-principal Group:staff --operation all --topic *");
    old.ok("acl add --deny-principal contractor --operation all --topic salaries");
    old.ok("acl add --deny-principal * --operation write --topic flights");
    new.ok(&old.link("--topic flights --waive groups-claim"));
    allows(&new, &["contractor"]);
    new.lists("groups-claim");
    new.ok("link failover old");
    new.lists("different-acl:User:*");
    new.ok("link reverse old");
    old.lists("different-acl:User:*");
}

#[test]
fn records_that_are_set_aside_get_no_new_readers() {
    let flags = [&AUTHORIZE[..], &["--allow-everyone-if-no-acl"]].concat();
    let (old, new) = (Side::start(&flags), Side::start(&flags));
    let topics = ["denied", "literal", "near", "open", "prefixed"];
    let write = || topics.map(|topic| old.put(&format!("produce {topic}"), "a\n"));
    write();
    for acl in [
        "--allow-principal ann --topic den --topic nea --topic pre --pattern prefixed",
        "--deny-principal eve --topic denied",
        "--allow-principal ada --topic literal",
        "--allow-principal eve --topic near. --pattern prefixed",
    ] {
        old.ok(&format!("acl add --operation read {acl}"));
    }
    new.link_to(&old);
    new.ok("link failover old");
    write();
    let said = new.put("link reverse old --set-aside", "");
    for (user, topic) in [("eve", "denied"), ("*", "literal"), ("eve", "near")] {
        let acl = format!("Deny User:{user} from * Read on Topic:Literal:{topic}.diverged-1");
        assert!(said.contains(&format!("added the ACL {acl}")), "{said}");
    }
    assert_eq!(find(&old.check(), "different-acl"), None);

    new.ok("acl add --operation read --deny-principal bob --topic prefixed");
    new.ok("acl add --operation read --allow-principal kim --topic prefixed. --pattern prefixed");
    let acls = until("the ACLs are copied", || {
        Some(old.ok("acl list")).filter(|acls| acls.contains("User:kim"))
    });
    for user in ["User:bob", "User:kim"] {
        let is_denial =
            |line: &str| [user, "prefixed.diverged-1"].iter().all(|it| line.contains(it));
        assert!(acls.lines().any(is_denial), "{acls}");
    }
    assert_eq!(acls.matches(".diverged-1").count(), 5, "{acls}");
}

#[test]
fn a_grant_that_would_open_an_own_topic_is_not_copied() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    let allow = |user: &str| {
        old.ok(&format!("acl add --allow-principal {user} --operation read --topic *"));
    };
    old.ok("topic create salaries");
    new.ok("topic create own");
    allow("payroll");
    assert_eq!(names(&new.obstacles(&old.link(""))), ["local-grant:User:payroll"]);
    new.ok(&old.link("--waive local-grant:User:payroll"));
    allows(&new, &["payroll"]);

    allow("intern");
    new.meets("link promote old", "local-grant:User:intern");
    allows(&new, &["payroll"]);
    new.ok("acl add --deny-principal intern --operation read --topic own");
    until("the grant is copied", || {
        (new.ok("acl list").matches("intern").count() == 2).then_some(())
    });
    new.ok("link promote old");
}

#[test]
fn a_wildcard_denial_after_a_partial_promotion_refuses_the_next() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    let deny = "acl add --deny-principal intern --operation read --topic *";
    old.ok("topic create moved");
    old.ok("topic create salaries");
    new.link_to(&old);
    new.ok("link promote old --topic moved");
    old.ok(deny);
    new.meets("link promote old", "missing-acl:User:intern");
    new.ok(deny);
    new.ok("link promote old");
}

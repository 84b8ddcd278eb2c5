//! What a link copies has one owner, which a promotion, a failover and a reversal hand over.

use super::Side;
use crate::harness::{Cli, until};

const AUTHORIZE: [&str; 3] = ["--authorize", "--super-users", "User:ANONYMOUS"];

fn grant(side: &Side, verb: &str, user: &str) {
    side.ok(&format!("acl {verb} --operation read --topic salaries --allow-principal {user}"));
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
    assert!(new.put("link reverse old", "").contains("was revoked here"));
    allows(&old, &["payroll"]);
    old.ok("link reverse old");
    allows(&new, &["payroll"]);
    grant(&old, "remove", "payroll");
    allows(&new, &[]);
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
    assert!(new.put("link reverse old", "").contains("was revoked here"));
    allows(&old, &[]);
}

#[test]
fn a_denial_arrives_with_the_grant_that_it_limits_or_is_listed() {
    let (old, new) = (Side::start(&AUTHORIZE), Side::start(&AUTHORIZE));
    old.ok("topic create flights");
    old.ok("acl add --allow-principal Group:staff --operation all --topic *");
    old.ok("acl add --deny-principal contractor --operation all --topic salaries");
    old.ok("acl add --deny-principal * --operation write --topic flights");
    new.ok(&format!("link create old --topic flights --source {}", old.0.brokers()));
    allows(&new, &["contractor"]);
    new.lists("acl", "reads no groups");
    new.ok("link failover old");
    new.lists("acl", "Deny User:* from * Write on Topic:Literal:flights is not copied");
    new.ok("link reverse old");
    old.lists("acl", "Topic:Literal:flights exists only on the former source");
}

#[test]
fn a_topic_that_was_deleted_after_its_failover_does_not_return_unannounced() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    for topic in ["early", "late", "kept"] {
        old.put(&format!("produce {topic}"), "a\n");
    }
    new.link_to(&old);
    new.ok("link failover old --topic early");
    new.ok("topic delete early");
    new.lists("topic", "early was deleted here");
    assert!(!new.ok("topic list").contains("early"));
    new.ok("link resume old --topic early");
    new.shows("early", "a\n");

    new.ok("link failover old");
    new.ok("topic delete late");
    assert!(new.put("link reverse old --discard-diverged", "").contains("late exists only here"));
    assert_eq!(old.read("late"), "a\n");
    assert!(
        old.put("link reverse old", "")
            .contains("copies them; delete any that was deleted there on purpose: late")
    );
}

#[test]
fn an_excluded_mirror_does_not_block_a_promotion() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    old.put("produce canary", "a\n");
    new.link_to(&old);
    old.ok("topic delete canary");
    new.lists("topic", "the mirror canary has failed");
    new.refuses("link promote old --dry-run", 1, "would be refused");
    new.ok(&format!(
        "link create old --replace --exclude-topic canary --source {}",
        old.0.brokers()
    ));
    assert!(new.put("link promote old", "").contains("canary is excluded"));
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
    assert!(!said.contains("exists only on the former source, so"), "{said}");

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
fn records_are_not_set_aside_under_a_name_that_the_other_cluster_has() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.put("produce orders.diverged-1", "earlier\n");
    new.link_to(&old);
    new.shows("orders", "a\n");
    new.ok("link failover old");
    old.put("produce orders", "late\n");
    new.ok("link reverse old --set-aside");
    old.shows("orders.diverged-2", "late\n");
    old.shows("orders.diverged-1", "earlier\n");
}

#[test]
fn a_reversal_refuses_the_address_of_a_third_cluster() {
    let (old, new, third) = (Side::start(&[]), Side::start(&[]), Side::start(&[]));
    old.put("produce orders", "a\n");
    new.link_to(&old);
    let command = format!("link reverse old --address {}", third.0.brokers());
    new.refuses(&command, 1, "is not the cluster whose link is reversed");
    old.put("produce orders", "b\n");
    new.shows("orders", "a\nb\n");
}

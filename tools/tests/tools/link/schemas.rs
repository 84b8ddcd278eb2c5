//! A record is stored only once its schema is here under the same id.
//!
//! Not here: how the subjects are copied (`link_schemas.rs`).

use super::side::{Side, all_text};
use crate::harness::{Signal, until};

/// Waits until the link has fetched the only record of `orders`, and asserts that it has not stored it.
#[track_caller]
fn assert_holds_back_the_order(new: &Side) {
    until("the source's end is known", || {
        (new.mirror("orders")["partitions"][0]["source_end_offset"] == 1).then_some(())
    });
    new.check();
    assert_eq!(new.read("orders"), "");
}

#[test]
fn a_record_is_never_copied_before_its_schema() {
    let (mut old, new) = (Side::start(&[]), Side::start(&[]));
    old.ok("topic create orders");
    new.link_to(&old);
    old.put("schema register orders-value - --type avro", r#""long""#);
    old.put("produce orders --schema orders-value", "7\n");
    until("the record arrives", || {
        (new.mirror("orders")["partitions"][0]["end_offset"] == 1).then_some(())
    });
    old.0.kill(0);
    new.ok("link failover old");
    assert_eq!(new.ok("consume orders --from-beginning --decode"), "7\n");
}

#[test]
fn the_subject_of_a_promoted_topic_outlasts_its_deletion_on_the_source() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    for (topic, schema) in [("orders", r#""long""#), ("clicks", r#""int""#)] {
        old.put(&format!("schema register {topic}-value - --type avro"), schema);
        old.put(&format!("produce {topic} --schema {topic}-value"), "7\n");
    }
    new.link_to(&old);
    new.ok("link promote old --topic orders");
    for subject in ["orders-value", "clicks-value"] {
        old.ok(&format!("schema delete {subject} --yes"));
    }
    until("the deletion is copied", || (!new.ok("schema list").contains("clicks")).then_some(()));
    new.check();
    new.put("produce orders --schema orders-value", "8\n");
    old.ok("schema delete orders-value --permanent --yes");
    old.put("schema register orders-value - --type avro", r#""string""#);
    new.lists("uncopied-subject:orders-value");
    new.put("produce orders --schema orders-value", "9\n");
}

#[test]
fn a_clashing_id_refuses_the_creation_and_its_records_are_not_copied_if_it_is_waived() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    new.put("schema register local - --type avro", r#""int""#);
    old.put("schema register orders-value - --type avro", r#""long""#);
    old.put("produce orders --schema orders-value", "7\n");
    old.put("produce plain", "a\n");
    new.meets(&old.link(""), "schema-id:orders-value");
    assert_eq!(new.ok("link status --json"), "");
    assert!(!new.ok("topic list").contains("orders") && !new.ok("schema list").contains("orders"));

    new.ok(&old.link("--waive schema-id:orders-value"));
    new.shows("plain", "a\n");
    assert_holds_back_the_order(&new);
    new.fail_over("");
    assert_eq!(new.read("orders"), "");
}

#[test]
fn the_settings_of_a_subject_without_versions_are_compared_exported_and_copied() {
    let (old, new) = (Side::start(&[]), Side::start(&[]));
    old.put("schema register orders-value - --type avro", r#""long""#);
    old.ok("schema config later-value --compatibility full");
    let file = "schemas: [{subject: old-name, config: '{\"alias\": \"orders-value\"}'}]";
    old.put("apply -", file);
    assert!(all_text(&old.compare(&new)).contains("later-value"));
    for export in ["schema export", "cluster export"] {
        assert!(old.ok(export).contains("old-name"), "{export}");
    }
    new.link_to(&old);
    until("the clusters agree", || old.compare(&new).status.success().then_some(()));
    new.protects_everything();
    assert!(new.ok("schema get old-name").contains("long"));
    assert!(new.ok("schema config later-value").contains("FULL"));
    new.ok("link pause old");
    old.ok("schema config old-name --reset");
    assert!(!old.compare(&new).status.success(), "only the target has the alias");
    new.ok("link resume old");
    until("the alias is removed", || old.compare(&new).status.success().then_some(()));
}

#[test]
fn a_record_whose_schema_cannot_be_copied_waits_until_that_is_waived() {
    let (old, mut new) = (Side::start(&[]), Side::start(&[]));
    old.ok("topic create orders");
    old.put("schema register common - --type avro", r#""int""#);
    old.put("schema register orders-value - --type avro", r#""int""#);
    new.link_to(&old);
    until("the schemas arrive", || old.compare(&new).status.success().then_some(()));
    new.ok("link pause old");
    old.put("schema register orders-value - --type avro", r#""long""#);
    old.put("produce orders --schema orders-value", "7\n");
    old.put("apply -", "schemas: [{subject: orders-value, config: '{\"alias\": \"common\"}'}]");
    new.ok("link resume old");
    new.lists("missing-schema:2");
    assert_holds_back_the_order(&new);
    new.ok(&old.link("--replace --waive missing-schema:2 --waive uncopied-subject:orders-value"));
    until("the record is copied", || (!new.read("orders").is_empty()).then_some(()));
    new.crash();
    assert_eq!(new.lists("missing-schema:2")["waived"], true);
    assert!(all_text(&old.compare(&new)).contains("that the alias"));
    old.ok("schema config orders-value --reset");
    new.protects_everything();
    assert_eq!(new.ok("consume orders --from-beginning --decode"), "7\n");
}

#[test]
fn a_record_that_seems_to_name_a_schema_waits_while_the_registry_is_down() {
    let (old, new, registry) = (Side::start(&[]), Side::start(&[]), Side::start(&[]));
    old.ok("topic create orders");
    new.ok(&old.link(&format!("--registry http://{}/registry", registry.0.node(0).http())));
    registry.0.node(0).signal(Signal::STOP);
    old.put("produce orders --encoding binary", "\0\0\0\0\x01a\n");
    new.lists("unchecked:schemas");
    assert_eq!(new.read("orders"), "");
    registry.0.node(0).signal(Signal::CONT);
    until("the record is copied", || (!new.read("orders").is_empty()).then_some(()));
    new.protects_everything();
}

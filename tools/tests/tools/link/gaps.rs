//! A link copies the gap that a restore has left in its source, and adds none of its own.

use serde_json::Value;
use tempfile::TempDir;

use super::side::Side;
use crate::harness::{Cli, until};
use crate::rows::GAP_END_MIN;

fn end(side: &Side) -> i64 {
    let described: Value = side.ok("topic describe orders --json").parse().unwrap();
    described["partitions"][0]["end"].as_i64().unwrap()
}

#[test]
fn a_mirror_has_the_offsets_of_its_source_across_a_gap_and_after_a_promotion() {
    let store = TempDir::new().unwrap();
    let url = format!("file://{}", store.path().display());
    let (old, new) = (Side::start(&["--object-store", &url]), Side::start(&[]));
    old.put("produce orders", "a\nb\n");
    old.commit("billing", "orders", 1);
    until("a restore point", || old.0.run(&["backup", "now"]).status.success().then_some(()));
    old.ok("topic delete orders");
    old.ok("topic restore orders");
    let gap_end = end(&old);
    assert!(gap_end >= GAP_END_MIN, "{gap_end}");

    new.link_to(&old);
    new.shows("orders", "a\nb\n");
    new.reaches("billing", "orders", 1);
    new.protects_everything();
    old.put("produce orders", "c\n");
    new.shows("orders", "a\nb\nc\n");
    assert_eq!(end(&new), gap_end + 1);

    new.ok("link promote old");
    new.put("produce orders", "d\n");
    assert_eq!(end(&new), gap_end + 2);
    assert_eq!(new.ok("consume orders --group billing --count 3"), "b\nc\nd\n");
    assert_eq!(new.ok("consume orders --offset 7"), "c\nd\n");
}

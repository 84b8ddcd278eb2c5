//! The scale test at a small size. `make scale` runs it with 100 nodes and 200,000 partitions.

use jangbu_server::scale::{self, Size};

#[tokio::test]
async fn a_change_costs_the_same_at_ten_times_the_partitions_and_a_lost_rack_is_healed() {
    let size = Size { nodes: 12, racks: 6, topics: 100, topic_partitions: 24, repeats: 3 };
    let (dir, mut report) = (tempfile::tempdir().unwrap(), Vec::new());
    let outcome = scale::run(size, dir.path(), |line| report.push(line)).await;
    assert!(outcome.is_ok(), "{outcome:?} after {report:#?}");
}

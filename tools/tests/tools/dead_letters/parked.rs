//! Without a dead-letter topic, failed records are parked: they are counted, and a redrive returns them. Group `p` has none.

use jangbu_client::Acknowledgement::{Accept, Reject, Release};
use serde_json::Value;

use super::{Queue, job};
use crate::harness::until;

fn start(nodes: usize) -> Queue {
    let queue = Queue::start(nodes, &[]);
    queue.ok("config set group p share.auto.offset.reset=earliest share.delivery.count.limit=2");
    queue
}

/// The parked records and the lag.
fn counts(queue: &Queue) -> (u64, i64) {
    let offsets = queue.runtime.block_on(queue.client.share_offsets("p")).unwrap();
    (offsets.values().map(|it| it.parked).sum(), offsets.values().filter_map(|it| it.lag).sum())
}

fn json(queue: &Queue, command: &str) -> Value {
    serde_json::from_str(&queue.ok(&format!("{command} --json"))).unwrap()
}

#[test]
fn parked_records_survive_a_crash_of_every_broker_and_a_redrive_returns_them() {
    let mut queue = start(3);
    queue.ok("cluster health --wait 2m --ignore disks");
    (0..3).for_each(|partition| queue.produce("jobs", partition, &[job("rejected")]));
    queue.acknowledge("p", "jobs", 3, Reject);
    queue.produce("jobs", 0, &[job("accepted")]);
    queue.acknowledge("p", "jobs", 1, Accept);
    queue.produce("jobs", 0, &[job("released")]);
    queue.acknowledge("p", "jobs", 2, Release);
    (0..3).for_each(|at| queue.cluster.kill(at));
    queue.cluster.start_all();
    queue.ok("cluster health --wait 2m --ignore disks");

    assert_eq!(json(&queue, "group describe p")["parked"], 4);
    assert_eq!(counts(&queue), (4, 0));
    until("the finding", || queue.check().to_string().contains("p has 4 parked").then_some(()));
    assert_eq!(json(&queue, "group redrive p --dry-run")["parked"], 4);
    assert_eq!(json(&queue, "group redrive p --limit 1")["redriven"], 1);
    assert_eq!(counts(&queue).0, 3);
    assert!(queue.ok("group redrive p").contains("sent back 3 parked records to p"));
    assert_eq!(json(&queue, "group redrive p --only-group")["redriven"], 0);
    queue.acknowledge("p", "jobs", 4, Accept);
    assert_eq!(counts(&queue), (0, 0));
    queue.unblocked();
}

#[test]
fn parked_records_go_with_retention_and_with_their_group() {
    let queue = start(1);
    let fail = || {
        queue.produce("jobs", 0, &[job("a")]);
        queue.acknowledge("p", "jobs", 1, Reject);
        assert_eq!(queue.check()["status"], "notice");
    };
    fail();
    queue.expire(1);
    assert_eq!(counts(&queue), (0, 0));
    queue.unblocked();
    fail();
    queue.ok("group delete p");
    queue.unblocked();
}

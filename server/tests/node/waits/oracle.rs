//! Compares the logs with what the producers were told.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_server::Node;

use super::load::{Label, Producer, Topic, is_idempotent};
use crate::harness::{Client, FETCH_VERSION, fetch_request, records};
use crate::replication::{leader, until};

pub(super) async fn check(nodes: &[Node], topic: Topic, producers: &[Producer]) {
    let producers = producers.iter().filter(|producer| producer.topic.name == topic.name);
    let all: Vec<_> = producers.flat_map(|producer| &producer.acknowledged).collect();
    for (partition, _) in (0_i32..).zip(topic.replicas) {
        let name = format!("{}-{partition}", topic.name);
        let own = all.iter().filter(|it| it.0 == partition);
        let acknowledged: Vec<(i64, Label)> = own.map(|it| (it.1, it.2)).collect();
        let last = acknowledged.iter().map(|it| it.0).max().expect("an acknowledgement");
        let log = read(nodes, topic, partition, last).await;
        for (offset, label) in acknowledged {
            assert_eq!(log.get(&offset), Some(&label), "{name} at offset {offset}");
        }
        check_order(&name, &log);
    }
}

/// The numbers of a connection rise, and those of an idempotent producer also have no gap.
fn check_order(name: &str, log: &BTreeMap<i64, Label>) {
    let mut next = BTreeMap::new();
    for (offset, label) in log {
        let expected =
            next.insert((label.producer, label.connection), label.number + 1).unwrap_or(0);
        assert!(
            label.number == expected || (label.number > expected && !is_idempotent(label.producer)),
            "{name} has {label:?} at offset {offset}, where number {expected} is next"
        );
    }
}

/// The whole log of a partition, from a leader that has committed the offset `last`.
async fn read(nodes: &[Node], topic: Topic, partition: i32, last: i64) -> BTreeMap<i64, Label> {
    let mut log = BTreeMap::<i64, Label>::new();
    let end = |log: &BTreeMap<i64, Label>| log.keys().next_back().map_or(0, |offset| offset + 1);
    until(&format!("{}-{partition} has offset {last}", topic.name), async || {
        let id =
            leader(&nodes[0], topic.name, usize::try_from(partition).unwrap(), &[1, 2, 3]).await;
        let mut client = Client::connect(nodes.iter().find(|node| node.id() == id)?).await;
        let mut request = fetch_request(topic.name, end(&log), 1, Duration::ZERO);
        request.topics[0].partitions[0].partition = partition;
        let response = client.ask(&request, FETCH_VERSION).await;
        let data =
            Some(&response.responses[0].partitions[0]).filter(|data| data.error_code == 0)?;
        for (offset, value) in records(&response) {
            assert_eq!(offset, end(&log), "offsets have no gaps");
            log.insert(offset, Label::parse(&value));
        }
        (end(&log) >= data.high_watermark.max(last + 1)).then_some(())
    })
    .await;
    log
}

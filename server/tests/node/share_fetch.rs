//! ShareFetch: its limits, what ends its wait, leader hints, ACLs and quotas.
//!
//! A fetch that must be woken waits without a time limit of its own.

use kafka_protocol::messages::{ShareFetchRequest, ShareFetchResponse};

use super::authorization_admin::{On, Op, Secured, TOPIC_DENIED};
use super::forming::{PATIENCE, Plan};
use super::harness::{Client, NO_SEQUENCE, batch, decoded, noise, security, start_cluster_with};
use super::metrics::whole_samples;
use super::quotas;
use super::replication::{create, leader, topic};
use super::share_client::{ACCEPT, RELEASE, Worker, acquired, join, rows, set_group_config};
use super::share_sessions::Queue;

async fn begin_waiting(worker: &mut Worker, min_bytes: i32) {
    let request = worker.fetch_request(&[]).with_min_bytes(min_bytes).with_max_wait_ms(i32::MAX);
    worker.client.send(&request, 1).await;
}

async fn woken(worker: &mut Worker) -> ShareFetchResponse {
    let response = worker.client.receive::<ShareFetchRequest>(1);
    tokio::time::timeout(PATIENCE, response).await.expect("a wake-up").1
}

#[tokio::test]
async fn a_release_a_produce_a_deletion_and_a_shutdown_end_the_wait() {
    let mut queue = Queue::start(1).await;
    let (mut holder, mut waiter) = (queue.worker("a").await, queue.worker("b").await);
    assert_eq!(holder.take(3).await.len(), 3);
    assert_eq!(acquired(&waiter.fetch(&[]).await), []);
    begin_waiting(&mut waiter, 1).await;
    assert_eq!(holder.acknowledge(&[(0, 0, &[ACCEPT])]).await, 0);
    assert_eq!(holder.acknowledge(&[(1, 2, &[RELEASE, ACCEPT])]).await, 0);
    assert_eq!(acquired(&woken(&mut waiter).await), [(1, 2)]);

    begin_waiting(&mut waiter, 1).await;
    queue.produce(0, &["d"]).await;
    assert_eq!(acquired(&woken(&mut waiter).await), [(3, 1)]);

    let large = noise(0, 20_000);
    begin_waiting(&mut waiter, 10_000).await;
    queue.produce(0, &["e"]).await;
    queue.produce(0, &[&large]).await;
    let response = woken(&mut waiter).await;
    assert_eq!(acquired(&response), [(4, 1), (5, 1)]);
    let records = decoded(rows(&response)[0].records.clone().unwrap());
    assert_eq!(records[1].value.as_deref(), Some(large.as_bytes()));
    assert_eq!(whole_samples(&queue.node).await["jangbu_fetched_batches_total"], 5);

    queue.admin.create_topic("empty", 1).await;
    let mut last = Worker::join(&queue.node, "g", "c", "empty").await;
    begin_waiting(&mut last, 1).await;
    begin_waiting(&mut waiter, 1).await;
    queue.admin.delete_topic("t").await;
    assert!([3, 6, 100].contains(&rows(&woken(&mut waiter).await)[0].error_code));
    queue.node.shutdown().await;
    assert_eq!(acquired(&woken(&mut last).await), []);
}

#[tokio::test]
async fn partitions_take_turns_within_the_limits() {
    let mut queue = Queue::start(3).await;
    let mut worker = queue.worker("a").await;
    for partition in 0..3 {
        for _ in 0..5 {
            queue.produce(partition, &["a", "b", "c"]).await;
        }
        worker.partitions = vec![partition];
        assert_eq!(worker.take(3).await.len(), 3);
        assert_eq!(worker.close(&[(0, 2, &[ACCEPT])]).await, 0);
    }
    worker.partitions = vec![0, 1, 2, 7];
    let mut counts = async |records, bytes, mode| {
        let request = worker.fetch_request(&[]).with_max_records(records).with_max_bytes(bytes);
        let mut counts = [0; 3];
        for row in rows(&worker.fetch_v2(&request, mode, false).await) {
            assert_eq!(row.error_code, if row.partition_index == 7 { 3 } else { 0 });
            for range in &row.acquired_records {
                counts[usize::try_from(row.partition_index).unwrap()] +=
                    range.last_offset - range.first_offset + 1;
            }
        }
        counts
    };
    assert_eq!(counts(0, 0, 0).await, [0, 0, 0]);
    assert_eq!(counts(1, i32::MAX, 0).await, [3, 0, 0], "to the end of the batch");
    assert_eq!(counts(500, 1, 0).await, [0, 3, 0], "at least one batch");
    assert_eq!(counts(2, i32::MAX, 1).await, [0, 0, 2]);
    assert_eq!(counts(14, i32::MAX, 1).await, [12, 2, 0]);
    queue.node.shutdown().await;
}

#[tokio::test]
async fn fetching_and_acknowledging_need_read_on_the_topic() {
    let mut node = Secured::start(&["t"]).await;
    set_group_config(&mut node.admin, "g", "share.auto.offset.reset", "earliest").await;
    node.admin.produce("t", 0, batch(&["a"], NO_SEQUENCE)).await;
    let id = join(&mut node.admin, "g", "a", "t").await;
    let alice = std::mem::replace(&mut node.alice, Client::over(tokio::io::empty()));
    let mut worker = Worker::new(alice, "g", "a", id);
    node.allow(Op::Read, On::Group("g")).await;
    assert_eq!(rows(&worker.fetch(&[]).await)[0].error_code, TOPIC_DENIED);
    node.allow(Op::Read, On::Topic("t")).await;
    assert_eq!(worker.take(1).await, [(0, 1)]);

    begin_waiting(&mut worker, 1).await;
    node.deny(Op::Read, On::Topic("t")).await;
    node.admin.produce("t", 0, batch(&["b"], NO_SEQUENCE)).await;
    let denied = woken(&mut worker).await;
    let row = rows(&denied)[0];
    assert_eq!((row.error_code, row.records.as_deref()), (TOPIC_DENIED, Some(&[][..])));
    assert_eq!(worker.acknowledge(&[(0, 0, &[ACCEPT])]).await, TOPIC_DENIED);

    let admin = std::mem::replace(&mut node.admin, Client::over(tokio::io::empty()));
    assert_eq!(Worker::new(admin, "g", "b", id).take(5).await, [(1, 1)]);
    node.stop().await;
}

#[tokio::test]
async fn a_member_beyond_its_quota_acknowledges_but_acquires_nothing() {
    let mut queue = Queue::start(1).await;
    let mut worker = queue.worker("a").await;
    assert_eq!(worker.take(3).await.len(), 3);
    let of = [("client-id", Some("test"))];
    assert_eq!(quotas::alter(&mut queue.admin, &of, "consumer_byte_rate", Some(100.0)).await, 0);
    queue.produce(0, &[&noise(0, 100_000)]).await;
    let mut greedy = queue.worker("b").await;
    begin_waiting(&mut greedy, 1).await;
    let response = woken(&mut greedy).await;
    assert_eq!((acquired(&response), response.throttle_time_ms > 0), (vec![(3, 1)], true));

    let response = worker.fetch(&[(0, 2, &[ACCEPT, ACCEPT, RELEASE])]).await;
    assert_eq!((acquired(&response), response.throttle_time_ms > 0), (vec![], true));
    assert_eq!(rows(&response)[0].acknowledge_error_code, 0);
    // These requests have no client id.
    assert_eq!(queue.worker("c").await.take(1).await, [(2, 2)]);
    queue.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_broker_names_the_leader_and_its_address() {
    let plan = Plan::new();
    let nodes = start_cluster_with(&plan, &security(&["PLAINTEXT"])).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 1)).await.0, 0);
    let id = leader(&nodes[0], "t", 0, &[1, 2, 3]).await;
    let (leading, others): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| node.id() == id);
    leader(others[0], "t", 0, &[id]).await;
    let mut client = Client::connect(others[0]).await;
    let all = kafka_protocol::messages::MetadataRequest::default().with_topics(None);
    let topic_id = client.ask(&all, 12).await.topics[0].topic_id;
    let response = Worker::new(client, "g", "a", topic_id).fetch(&[]).await;
    let (row, endpoint) = (rows(&response)[0], &response.node_endpoints[0]);
    assert_eq!((row.error_code, row.current_leader.leader_id), (6, id));
    assert_eq!(
        (endpoint.node_id.0, endpoint.port),
        (id, i32::from(leading[0].kafka_addr().port()))
    );
    for node in nodes {
        node.shutdown().await;
    }
}

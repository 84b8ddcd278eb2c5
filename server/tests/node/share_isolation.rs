//! A member that holds a record's last delivery holds no other record, on any broker.

use jangbu_server::Node;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;

use crate::forming::{Plan, stop_all, tells};
use crate::harness::{Client, NO_SEQUENCE, batch};
use crate::replication::{create, topic};
use crate::share_client::{ACCEPT, RELEASE, Worker, acquired, join};
use crate::share_delivery::{EARLIEST, assert_gets_nothing, configure, coordinator};
use crate::transaction_client::{leader_node, settled};

async fn add_job(nodes: &[Node], partition: i32) {
    let attempt = async || {
        let mut client = Client::connect(leader_node(nodes, "t", partition).await).await;
        client.produce("t", partition, batch(&["job"], NO_SEQUENCE)).await.error_code
    };
    assert_eq!(settled("a produce", attempt).await, 0);
}

/// One member's sessions at the leaders of `t-0` and `t-1`, which differ. Each partition has a job that failed once, of two times.
async fn start(plan: &Plan) -> (Vec<Node>, [Worker; 2]) {
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    let assigned = [0, 1].map(|index| {
        let assignment = CreatableReplicaAssignment::default().with_partition_index(index);
        assignment.with_broker_ids(vec![BrokerId(index + 1)])
    });
    assert_eq!(create(&nodes[0], topic("t", -1, -1).with_assignments(assigned.into())).await.0, 0);
    let id = join(&mut Client::connect(coordinator(&nodes).await).await, "g", "m", "t").await;
    configure(&nodes, &format!("{EARLIEST} share.delivery.count.limit=2")).await;
    let mut sessions = Vec::new();
    for partition in 0..2 {
        add_job(&nodes, partition).await;
        let client = Client::connect(leader_node(&nodes, "t", partition).await).await;
        let mut session = Worker::new(client, "g", "m", id);
        session.partitions = vec![partition];
        assert_eq!(session.take(1).await, [(0, 1)]);
        assert_eq!(session.acknowledge(&[(0, 0, &[RELEASE])]).await, 0);
        sessions.push(session);
    }
    (nodes, sessions.try_into().ok().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_brokers_with_a_last_delivery_one_waits_for_the_other() {
    let plan = Plan::new();
    let (nodes, [mut a, mut b]) = start(&plan).await;
    let fetch = async |session: &mut Worker| {
        let request = session.fetch_request(&[]).with_max_wait_ms(100);
        acquired(&session.client.ask(&request, 1).await)
    };
    let (first, second) = loop {
        let (from_a, from_b) = tokio::join!(fetch(&mut a), fetch(&mut b));
        match (&from_a[..], &from_b[..]) {
            ([], []) => {}
            ([(0, 2)], []) => break (&mut a, &mut b),
            ([], [(0, 2)]) => break (&mut b, &mut a),
            both => panic!("{both:?}"),
        }
    };
    add_job(&nodes, first.partitions[0]).await;
    assert_gets_nothing(first).await;
    assert_gets_nothing(second).await;
    assert_eq!(first.acknowledge(&[(0, 0, &[ACCEPT])]).await, 0);
    assert_eq!(second.take(1).await, [(0, 2)]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_last_delivery_waits_until_the_member_has_finished_its_other_records() {
    let plan = Plan::new();
    let (nodes, [mut a, mut b]) = start(&plan).await;
    assert_eq!(b.take(1).await, [(0, 2)]);
    assert_eq!(b.acknowledge(&[(0, 0, &[ACCEPT])]).await, 0);
    add_job(&nodes, 1).await;
    add_job(&nodes, 1).await;
    assert_eq!(b.take(1).await, [(1, 1)]);
    assert_gets_nothing(&mut a).await;
    assert_gets_nothing(&mut b).await;
    assert_eq!(b.acknowledge(&[(1, 1, &[ACCEPT])]).await, 0);
    assert_eq!(a.take(1).await, [(0, 2)]);
    // As after a crash.
    drop(a);
    assert_eq!(b.take(1).await, [(2, 1)]);
    stop_all(nodes).await;
}

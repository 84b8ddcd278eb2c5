//! A share consumer follows its partitions away from a leader that hangs, and confirmed records do not return.

use std::collections::BTreeSet;

use jangbu_client::{Acknowledgement, Client, Config, ShareConfig};

use crate::harness::{Cli, Cluster, PATIENCE, Signal};
use crate::rows;

#[tokio::test]
async fn a_share_consumer_leaves_a_hung_leader_without_waiting_for_the_request_timeout() {
    let cluster = Cluster::start(3, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "3", "--replication-factor", "3"]);
    cluster.ok(&["group", "reset", "g", "--share", "--topic", "t", "--to-earliest"]);
    let mut producer = cluster.spawn(&["produce", "t", "--key-separator", ":"]);
    rows::write(producer.stdin.take().unwrap(), 0..300, |_| {});
    assert!(producer.wait_with_output().unwrap().status.success());

    let config = Config::for_brokers(&cluster.brokers()).with_request_timeout(10 * PATIENCE);
    let client = Client::connect(config).await.unwrap();
    let mut consumer = client.share_consumer(ShareConfig::new("g"), ["t"]).unwrap();
    let (mut seen, mut confirmed) = (BTreeSet::new(), BTreeSet::new());
    let work = async {
        for round in 0.. {
            let records = consumer.poll_at_most(20, PATIENCE).await.unwrap();
            if round == 3 {
                cluster.node(0).signal(Signal::STOP);
            }
            records.iter().for_each(|it| consumer.acknowledge(it, Acknowledgement::Accept));
            let is_confirmed = consumer.commit().await.unconfirmed == 0;
            for at in records.iter().map(|it| (it.received.partition, it.received.offset)) {
                assert!(!confirmed.contains(&at), "{at:?} returned");
                seen.insert(at);
                confirmed.extend(is_confirmed.then_some(at));
            }
            if seen.len() == 300 {
                break;
            }
        }
    };
    tokio::time::timeout(PATIENCE, work).await.expect("every record is delivered");
}

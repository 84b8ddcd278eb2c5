//! The commands that move replicas, and the sizes of topics, in a cluster with a cordoned broker.

use serde_json::Value;

use crate::harness::{Cli, Cluster, until};

#[test]
fn no_command_moves_a_replica_onto_a_cordoned_broker() {
    let cluster = Cluster::start(3, &[]);
    let json = |line: &str| -> Value {
        cluster.ok(&line.split(' ').chain(["--json"]).collect::<Vec<_>>()).parse().unwrap()
    };
    until("all brokers", || {
        cluster.run(&["cluster", "add", "1,2,3"]).status.success().then_some(())
    });
    cluster.ok(&["config", "set", "broker", "3", "cordoned.log.dirs=*"]);
    cluster.node(2).ok(&["topic", "create", "t", "--partitions=6", "--replication-factor=1"]);
    assert_eq!(json("cluster rebalance")["moved"], 0);
    json("topic alter t --replication-factor=2");
    assert_eq!(json("topic sizes")["partitions"], 6, "not its twelve replicas");
    let third = &json("cluster status")["brokers"][2];
    assert_eq!((&third["replicas"], &third["cordoned"]), (&0.into(), &true.into()));
    for line in ["cluster add 3", "cluster drain 1", "topic alter t --replication-factor=3"] {
        let output = cluster.run(&line.split(' ').collect::<Vec<_>>());
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains("cordoned"), "{line}: {errors}");
    }
    cluster.ok(&["config", "delete", "broker", "3", "cordoned.log.dirs"]);
    assert_eq!(json("cluster add 3")["moved"], 4);
}

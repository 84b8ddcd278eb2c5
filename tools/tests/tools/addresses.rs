//! Nodes that are killed come back at other peer addresses, as rescheduled pods do.
//!
//! Unlike the nodes of `server/tests/node/addresses.rs`, a killed controller has handed nothing over and knows no successor.

use crate::harness::{Cli, Cluster, until};

#[test]
fn each_node_is_killed_and_comes_back_at_a_new_peer_address() {
    let mut cluster = Cluster::start(3, &[]);
    // Node 1 formed the cluster, so it is the first controller.
    for at in 0..3 {
        cluster.kill(at);
        cluster.change_peer_address(at);
        cluster.restart(at);
        let topic = format!("after-{at}");
        cluster.ok(&["topic", "create", &topic]);
        until("the topic is listed", || {
            cluster.ok(&["topic", "list"]).contains(&topic).then_some(())
        });
    }
}

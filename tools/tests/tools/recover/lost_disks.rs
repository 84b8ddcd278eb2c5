//! Brokers that return with an empty data directory.

use std::fs;

use super::site::Site;
use crate::harness::until;

#[test]
fn health_reports_the_loss_of_a_sole_replica_after_a_restart() {
    let mut site = Site::start(3);
    site.create_on("lone", &[3]);
    site.produce("lone", 0..10);
    site.kill(&[3]);
    fs::remove_dir_all(site.data(3)).unwrap();
    for _ in 0..2 {
        site.serve(&[3]);
        until("health names the partition", || {
            site.health().contains("lone-0 from offset 0").then_some(())
        });
        until("the renewal is over", || (!site.health().contains("rejoining")).then_some(()));
        site.kill(&[3]);
    }
}

#[test]
fn a_first_broker_that_names_no_other_rejoins_its_cluster() {
    let mut site = Site::start(1);
    site.serve(&[2]);
    site.serve(&[3]);
    site.create_on("orders", &[1, 2, 3]);
    site.produce("orders", 0..10);
    site.ok("cluster health --wait 1m");
    let id = site.status().unwrap()["cluster_id"].clone();
    site.kill(&[1]);
    fs::remove_dir_all(site.data(1)).unwrap();
    assert_eq!(site.serve(&[1]), [1]);
    site.await_log(1, "joined cluster");
    site.await_replicas("orders", 3);
    assert_eq!(site.status().unwrap()["cluster_id"], id);
    site.assert_holds("orders", 10);
}

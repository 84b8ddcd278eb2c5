//! "A staging copy" and "Rehearsing a recovery" in docs/guides/recovery.md, and the undoing of a recovery.

use std::path::PathBuf;

use super::SUPERSEDED;
use super::site::Site;
use crate::harness::{Cli, Cluster, jangbu, stdout};
use crate::rows;

/// A cluster with 20 rows, and copies of its directories with 10.
fn site_with_copies() -> (Site, Vec<PathBuf>) {
    let mut site = Site::start(3);
    site.ok("topic create t --partitions 1 --replication-factor 3");
    site.produce("t", 0..10);
    site.await_replicas("t", 3);
    site.kill(&[1, 2, 3]);
    let copies: Vec<_> = (1..=3).map(|machine| site.path(&format!("{machine}.copy"))).collect();
    (1..).zip(&copies).for_each(|(machine, copy)| site.copy(machine, copy));
    site.serve(&[1, 2, 3]);
    site.produce("t", 10..20);
    (site, copies)
}

#[test]
fn a_copy_with_new_addresses_is_a_cluster_of_its_own_and_can_be_recovered() {
    let (mut site, copies) = site_with_copies();
    site.kill(&[3]);
    let mut staging = Cluster::start_in(copies, &[]);
    let read = |staging: &Cluster| {
        staging.ok(&["consume", "t", "--from-beginning", "--format", "key-value"])
    };
    rows::check(&read(&staging), 10);
    site.serve(&[3]);

    (0..3).for_each(|at| staging.kill(at));
    stdout(
        jangbu()
            .args(["cluster", "recover", "--yes", "--data"])
            .arg(staging.data(0))
            .output()
            .unwrap(),
    );
    staging.restart(0);
    rows::check(&read(&staging), 10);
    stdout(staging.feed(&["produce", "t"], "staging\n"));
    site.await_replicas("t", 3);
    site.assert_holds("t", 20);
}

#[test]
fn brokers_that_a_mistaken_recovery_has_stopped_start_again_once_they_are_unfenced() {
    let mut site = Site::start(3);
    site.ok("topic create t --partitions 1 --replication-factor 3");
    site.kill(&[1]);
    site.produce("t", 0..10);
    site.kill(&[2, 3]);
    stdout(site.recover(1, "--yes"));
    site.serve(&[1]);
    site.assert_refuse_to_serve(&[2, 3], SUPERSEDED);
    site.kill(&[1]);
    site.assert_refuse_to_serve(&[2], "--unfence");
    [2, 3].into_iter().for_each(|machine| drop(stdout(site.recover(machine, "--unfence"))));
    site.serve(&[2, 3]);
    site.assert_holds("t", 10);
}

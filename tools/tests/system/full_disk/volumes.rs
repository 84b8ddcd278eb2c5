//! Volumes that change their size, have none, run out of inodes, or are read-only.

use jangbu_client::BrokerId;

use super::budget::{commit, write};
use super::site::{Site, until};
use super::{create, fill, numbers};
use crate::harness::jangbu;

#[tokio::test(flavor = "multi_thread")]
async fn the_reserve_and_the_ballast_follow_a_volume_that_shrinks_and_grows() {
    let site = Site::start(&[2048], &[]);
    let (client, volume) = (site.client().await, &site.volumes[0]);
    create(&client, "events").await;
    let large = volume.ballast_bytes();
    volume.remount("size=64m");
    until("the ballast shrinks", async || volume.ballast_bytes() < large).await;
    write(&client, "events", 0..100).await;
    volume.remount("size=2g");
    until("the ballast grows", async || volume.ballast_bytes() >= large).await;
    write(&client, "events", 100..110).await;
    assert_eq!(numbers(&client, "events").await, Vec::from_iter(0..110));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_without_a_size_takes_records() {
    let site = Site::start(&[0], &[]);
    let client = site.client().await;
    create(&client, "events").await;
    write(&client, "events", 0..10).await;
    assert_eq!(client.log_directories(BrokerId(1)).await.unwrap()[0].total_bytes, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lacks_inodes_refuses_records_and_restarts_without_any() {
    let mut site = Site::start(&[256], &[]);
    site.volumes[0].remount("nr_inodes=600");
    let client = site.client().await;
    create(&client, "events").await;
    create(&client, "refused").await;
    write(&client, "events", 0..10).await;
    site.volumes[0].occupy_inodes(20);
    assert!(fill(&client, "refused").await.len() < 500, "free bytes are left");
    let restart_without_inodes = |site: &mut Site| {
        site.cluster.kill(0);
        site.volumes[0].occupy_inodes(0);
        site.cluster.restart(0);
    };
    restart_without_inodes(&mut site);
    commit(&site.client().await, "events", 1).await;
    // Each round halves the ballast. Whether a commit still fits depends on the number of files that recovery writes.
    restart_without_inodes(&mut site);
    assert_eq!(numbers(&site.client().await, "events").await, Vec::from_iter(0..10));
    site.volumes[0].vacate_inodes();
    commit(&site.client().await, "events", 2).await;
    write(&client, "events", 10..20).await;
    assert_eq!(numbers(&client, "events").await, Vec::from_iter(0..20));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_a_killed_node_is_inspected_on_a_read_only_volume() {
    let mut site = Site::start(&[64], &[]);
    let client = site.client().await;
    create(&client, "events").await;
    write(&client, "events", 0..10).await;
    site.cluster.kill(0);
    let inspect = |args: &[&str]| {
        let mut command = jangbu();
        let output =
            command.arg("inspect").args(args).arg(site.volumes[0].data_dir()).output().unwrap();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let dump = ["dump", "--topic=events", "--partition=0"];
    let all = || [&["verify"][..], &["partitions"], &["buckets"], &dump].map(inspect);
    site.volumes[0].remount("ro");
    let read_only = all();
    site.volumes[0].remount("rw");
    assert_eq!(read_only, all());
}

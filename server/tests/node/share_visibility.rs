//! A share group's backlog and its losses to retention are reported without a running consumer.

use jangbu_server::Node;
use kafka_protocol::messages::AlterShareGroupOffsetsRequest;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as Partition,
    AlterShareGroupOffsetsRequestTopic as Topic,
};

use crate::consumer_groups::group;
use crate::forming::stop_all;
use crate::harness::{Client, start, topic_name};
use crate::metrics::samples;
use crate::replication::until;
use crate::retention::delete_records;
use crate::share_client::{ACCEPT, REJECT};
use crate::share_delivery::{configure, coordinator, counted, produce, single, worker};

async fn await_metric(node: &Node, name: &str, wanted: f64) {
    let series = format!(r#"jangbu_share_group_{name}{{group="g",topic="t"}}"#);
    let is_reached = async || (samples(node).await.get(&series) == Some(&wanted)).then_some(());
    until(&format!("{series} = {wanted}"), is_reached).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_has_never_fetched_has_the_backlog_that_it_would_receive() {
    let (_dir, nodes) = single().await;
    produce(&nodes, &[5]).await;
    for (reset, backlog) in [("latest", 0.0), ("by_duration:P36500D", 5.0), ("earliest", 5.0)] {
        configure(&nodes, &format!("share.auto.offset.reset={reset}")).await;
        worker(&nodes, "a").await;
        await_metric(&nodes[0], "backlog_records", backlog).await;
    }
    let age =
        samples(&nodes[0]).await[r#"jangbu_share_group_oldest_age_seconds{group="g",topic="t"}"#];
    assert!(age > 0.0);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn overtaken_records_are_counted_once_and_the_count_survives_a_restart() {
    let (dir, nodes) = single().await;
    produce(&nodes, &[10]).await;
    let mut a = worker(&nodes, "a").await;
    assert_eq!(a.take(2).await, counted(0..2, 1));
    delete_records(&mut a.client, "t", 4).await;
    await_metric(&nodes[0], "overtaken_records_total", 2.0).await;
    assert_eq!(a.close(&[(0, 1, &[ACCEPT])]).await, 0, "held records are not lost");
    stop_all(nodes).await;

    let nodes = vec![start(dir.path()).await];
    await_metric(&nodes[0], "overtaken_records_total", 2.0).await;
    delete_records(&mut Client::connect(&nodes[0]).await, "t", 7).await;
    await_metric(&nodes[0], "overtaken_records_total", 5.0).await;
    await_metric(&nodes[0], "backlog_records", 3.0).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn parked_records_are_no_backlog_and_are_counted_until_they_are_deleted() {
    let (_dir, nodes) = single().await;
    produce(&nodes, &[5]).await;
    let mut a = worker(&nodes, "a").await;
    assert_eq!(a.take(5).await, counted(0..5, 1));
    assert_eq!(a.close(&[(0, 4, &[REJECT])]).await, 0);
    await_metric(&nodes[0], "parked_records", 5.0).await;
    await_metric(&nodes[0], "backlog_records", 0.0).await;
    delete_records(&mut a.client, "t", 3).await;
    await_metric(&nodes[0], "parked_records", 2.0).await;
    await_metric(&nodes[0], "overtaken_records_total", 0.0).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_below_the_log_start_loses_nothing() {
    let (_dir, nodes) = single().await;
    produce(&nodes, &[10]).await;
    let client = &mut Client::connect(coordinator(&nodes).await).await;
    delete_records(client, "t", 4).await;
    let topic = Topic::default()
        .with_topic_name(topic_name("t"))
        .with_partitions(vec![Partition::default()]);
    let reset =
        AlterShareGroupOffsetsRequest::default().with_group_id(group("g")).with_topics(vec![topic]);
    until("a reset", async || (client.ask(&reset, 0).await.error_code == 0).then_some(())).await;
    delete_records(client, "t", 5).await;
    await_metric(&nodes[0], "overtaken_records_total", 1.0).await;
    stop_all(nodes).await;
}

//! The examples of the client crate do what they say.

#[path = "../../../../client/examples/admin.rs"]
mod admin;
#[path = "../../../../client/examples/consume.rs"]
mod consume;
#[path = "../../../../client/examples/database_offsets.rs"]
mod database_offsets;
#[path = "../../../../client/examples/exactly_once.rs"]
mod exactly_once;
#[path = "../../../../client/examples/group.rs"]
mod group;
#[path = "../../../../client/examples/parallel_workers.rs"]
mod parallel_workers;
#[path = "../../../../client/examples/produce.rs"]
mod produce;
#[path = "../../../../client/examples/transform.rs"]
mod transform;
#[path = "../../../../client/examples/web_service.rs"]
mod web_service;
#[path = "../../../../client/examples/worker.rs"]
mod worker;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Broker, PATIENCE, committed, fill};
use crate::harness::{Cli, until_async};

#[tokio::test]
async fn the_examples_write_read_share_and_transform_a_topic() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(3).await;
    let loud = format!("{topic}-loud");
    assert_eq!(produce::run(&broker.address, &topic).await.unwrap(), 1001);
    assert_eq!(consume::run(&broker.address, &topic).await.unwrap(), 1001);
    group::run(&broker.address, &topic, &broker.name, 500).await.unwrap();
    let workers = format!("{topic}-workers");
    // Kafka stores no offset for a partition in which nothing was acknowledged.
    broker.ok(&["group", "reset", &workers, "--share", "--topic", &topic, "--to-earliest"]);
    tokio::time::timeout(PATIENCE, worker::run(&broker.address, &topic, &workers, 3))
        .await
        .unwrap()
        .unwrap();
    let offsets = client.share_offsets(&workers).await.unwrap();
    assert_eq!(offsets.values().filter_map(|offset| offset.lag).sum::<i64>(), 998);
    let group = format!("{topic}-shouters");
    let name = jangbu_client::NewTopic { name: loud.clone(), ..Default::default() };
    client.create_topic(&name).await.unwrap();
    let written = transform::run(&broker.address, &topic, &loud, &group, 1001).await.unwrap();
    assert_eq!(written, 1001);
    assert_eq!(consume::run(&broker.address, &loud).await.unwrap(), 1001);
}

#[tokio::test]
async fn the_exactly_once_example_continues_where_its_last_run_committed() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(3).await;
    let loud = format!("{topic}-loud");
    let name = jangbu_client::NewTopic { name: loud.clone(), ..Default::default() };
    client.create_topic(&name).await.unwrap();
    for _ in 0..2 {
        produce::run(&broker.address, &topic).await.unwrap();
        let written = exactly_once::run(&broker.address, (&topic, &loud), &topic, &topic, 1001);
        assert_eq!(written.await.unwrap(), 1001);
    }
    // Returns when the last markers are written.
    client.abort_transaction(&topic).await.unwrap();
    let read = broker.ok(&["consume", &loud, "--from-beginning", "--isolation", "read-committed"]);
    assert_eq!(read.lines().count(), 2002);
}

#[tokio::test]
async fn the_admin_example_leaves_nothing_behind() {
    let broker = Broker::get();
    admin::run(&broker.address, &broker.name).await.unwrap();
    let client = broker.client().await;
    // Kafka responds before every broker has heard of it.
    until_async(PATIENCE, "the topic goes away", async || {
        client.topic(&broker.name).await.is_err()
    })
    .await;
}

#[tokio::test]
async fn the_web_service_example_commits_what_it_has_counted_when_it_shuts_down() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(3).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let request = async move |method: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let text = format!("{method} /orders HTTP/1.0\r\nContent-Length: 2\r\n\r\nab");
        stream.write_all(text.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    };
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let using = async {
        for _ in 0..5 {
            assert!(request("POST").await.contains("201 Created"));
        }
        until_async(PATIENCE, "the count", async || request("GET").await.ends_with("\r\n5\n"))
            .await;
        drop(stop);
    };
    let serving =
        web_service::run(&broker.address, &topic, listener, async { drop(stopped.await) });
    assert_eq!(tokio::join!(serving, using).0.unwrap(), 5);
    assert_eq!(committed(&client, &format!("{topic}-counter")).await, 5);
}

#[tokio::test]
async fn the_parallel_workers_example_commits_exactly_what_it_has_processed() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..500).await;
    parallel_workers::run(&broker.address, &topic, &topic, 300).await.unwrap();
    assert_eq!(committed(&client, &topic).await, 300);
}

#[tokio::test]
async fn the_database_example_continues_from_its_own_offsets() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    let directory = tempfile::tempdir().unwrap();
    for total in [30, 60] {
        fill(&client, &topic, 0, 0..10).await;
        fill(&client, &topic, 1, 0..20).await;
        let run = database_offsets::run(&broker.address, &topic, directory.path(), 30);
        assert_eq!(run.await.unwrap(), total);
    }
    assert_eq!(committed(&client, &format!("{topic}-totals")).await, 0);
}

//! A streams group over the wire: its topics are created with the member's permissions, and a bad topology changes nothing.

use jangbu_wire::messages::{
    DescribedGroup, Field, KeyValue, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response,
    Subtopology, TopicInfo, Topology,
};
use kafka_protocol::messages::FindCoordinatorRequest;
use tempfile::tempdir;

use crate::authorization_admin::{On, Op, Secured, TOPIC_DENIED, ask_raw, text};
use crate::harness::{Client, http_get, start};
use crate::metrics::samples;
use crate::replication::until;
use crate::share_client::set_group_config;

const GROUP_NOT_FOUND: i16 = 69;

/// One subtopology that reads `t` and has the changelog `c`.
pub(crate) fn join(group: &str) -> Request {
    let compact = KeyValue { key: "cleanup.policy".to_owned(), value: "compact".to_owned() };
    let changelog =
        TopicInfo { name: "c".to_owned(), topic_configs: vec![compact], ..TopicInfo::default() };
    let subtopology = Subtopology {
        subtopology_id: "0".to_owned(),
        source_topics: vec!["t".to_owned()],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    Request {
        group_id: group.to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 1000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Request::default()
    }
}

/// Repeats the heartbeat until the group has a coordinator.
async fn beat(client: &mut Client, request: &Request) -> Response {
    until("a coordinator", async || {
        client.ask(&FindCoordinatorRequest::default().with_key(text("g")), 3).await;
        let body = ask_raw(client, 88, 1, &request.encode(1)).await;
        Response::take(&mut &body[..], 1).filter(|it| !(14..=16).contains(&it.error_code))
    })
    .await
}

async fn describe(client: &mut Client) -> DescribedGroup {
    let request =
        StreamsGroupDescribeRequest { group_ids: vec!["g".to_owned()], ..Default::default() };
    until("a coordinator", async || {
        let body = ask_raw(client, 89, 1, &request.encode(1)).await;
        let group = StreamsGroupDescribeResponse::take(&mut &body[..], 1).unwrap().groups.pop();
        group.filter(|it| !(14..=16).contains(&it.error_code))
    })
    .await
}

async fn await_tasks(client: &mut Client) -> Vec<i32> {
    until("tasks", async || Some(beat(client, &join("g")).await.active_tasks?.pop()?.partitions))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_topology_leaves_no_group_and_a_good_one_survives_a_restart() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let client = &mut Client::connect(&node).await;
    client.create_topic("t", 2).await;
    client.ask(&FindCoordinatorRequest::default().with_key(text("g")), 3).await;
    type Edit = fn(&mut Subtopology);
    let edits: [(Edit, i16); 7] = [
        (|it| it.source_topics.clear(), 130),
        (|it| it.source_topics.push("a b".to_owned()), 130),
        (|it| it.state_changelog_topics[0].partitions = 2, 130),
        (|it| it.repartition_source_topics = it.state_changelog_topics.clone(), 130),
        (|it| it.subtopology_id = "0".repeat(70_000), 130),
        (|it| it.source_topic_regex.push(".*".to_owned()), 42),
        (|it| it.state_changelog_topics[0].topic_configs[0].value = "x".repeat(2 << 20), -1),
    ];
    for (edit, code) in edits {
        let mut request = join("g");
        edit(&mut request.topology.as_mut().unwrap().subtopologies[0]);
        assert_eq!(beat(client, &request).await.error_code, code);
        assert_eq!(describe(client).await.error_code, GROUP_NOT_FOUND);
    }
    beat(client, &join("other")).await;
    set_group_config(client, "g", "streams.initial.rebalance.delay.ms", "0").await;
    assert_eq!(await_tasks(client).await, [0, 1]);
    let before = describe(client).await;
    node.shutdown().await;

    let node = start(dir.path()).await;
    assert_eq!(describe(&mut Client::connect(&node).await).await, before);
    let (_, page) = http_get(&node, "/api/v1/groups/g").await;
    assert!(
        page.contains(r#""protocol":"streams""#) && page.contains(r#"["0_0","0_1"]"#),
        "{page}"
    );
    assert!(http_get(&node, "/api/v1/topics/c/configs").await.1.contains("compact"));
    assert_eq!(samples(&node).await[r#"jangbu_consumer_group_members{group="g"}"#], 1.0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_needs_describe_on_its_topics_and_create_on_those_that_are_missing() {
    let mut node = Secured::start(&["t"]).await;
    node.allow(Op::Read, On::Group("g")).await;
    node.allow(Op::Describe, On::Topic("t")).await;
    assert_eq!(beat(&mut node.alice, &join("g")).await.error_code, TOPIC_DENIED);
    beat(&mut node.admin, &join("h")).await;
    until("the changelog", async || node.topic_id("c").await).await;
    beat(&mut node.admin, &join("g")).await;
    assert_eq!(describe(&mut node.alice).await.error_code, TOPIC_DENIED);
    node.admin.delete_topic("c").await;
    node.allow(Op::Describe, On::Topic("c")).await;
    until("the reason", async || {
        let statuses = beat(&mut node.alice, &join("g")).await.status?;
        statuses.iter().any(|it| it.status_detail.contains("cannot create c: Auth")).then_some(())
    })
    .await;
    node.allow(Op::Create, On::Topic("c")).await;
    assert_eq!(await_tasks(&mut node.alice).await, [0]);
    node.stop().await;
}

//! The start offsets of share groups, and a group without members that is reset again and again.

use std::rc::Rc;

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest};
use tokio::time::Instant;

use super::TOPIC;
use crate::client::{Client, Route, text};
use crate::oracle::register::Register;
use crate::oracle::{Checked, ensure};
use crate::workload::actor::Actor;
use crate::workload::run::Run;
use crate::workload::topics;

const GROUP: &str = "rewound";

/// -1 for a partition without one.
pub(in crate::workload) async fn read(
    client: &mut Client,
    group: &str,
    topic: &str,
    partitions: &[i32],
) -> Vec<i64> {
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text(topic))
        .with_partitions(partitions.to_vec());
    let asked = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(group))
        .with_topics(Some(vec![topic]));
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
    let response = client.retry(&Route::Group(group.to_owned()), &request).await;
    response.groups[0].topics[0].partitions.iter().map(|it| it.start_offset).collect()
}

pub(in crate::workload) fn reset_request(
    group: &str,
    topic: &str,
    partitions: &[i32],
    offset: i64,
) -> AlterShareGroupOffsetsRequest {
    let partition = |index: &i32| {
        AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(*index)
            .with_start_offset(offset)
    };
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text(topic))
        .with_partitions(partitions.iter().map(partition).collect());
    AlterShareGroupOffsetsRequest::default().with_group_id(text(group)).with_topics(vec![topic])
}

pub(super) async fn start_resets(run: &Rc<Run>) {
    let state = topics::coordinator_partition(run, &Route::Group(GROUP.to_owned())).await;
    run.spawn(reset(Actor::new(run, "liveness/share-reset", "share resets".to_owned(), [&state])));
}

/// Every reset has a unique offset. Both partitions must show that of one reset, and not of an overwritten one.
async fn reset(mut actor: Actor) -> Checked {
    let (run, route) = (Rc::clone(&actor.run), Route::Group(GROUP.to_owned()));
    let mut history =
        Register::new("safety/share-reset", format!("the start offset of {GROUP}"), -1);
    while !run.is_healed() {
        let (began, offset) = (Instant::now(), run.unique_id().into());
        let write = history.write(offset);
        if actor.client.call(&route, &reset_request(GROUP, TOPIC, &[0, 1], offset)).await.is_ok() {
            history.took_effect(write);
            actor.completed(began);
        }
        run.pause(200..1500).await;
        let latest = history.latest();
        let found = read(&mut actor.client, GROUP, TOPIC, &[0, 1]).await;
        ensure!(
            found[0] == found[1],
            "safety/share-reset",
            "a reset was applied in part: {found:?}"
        );
        history.read(latest, &found[0])?;
    }
    Ok(())
}

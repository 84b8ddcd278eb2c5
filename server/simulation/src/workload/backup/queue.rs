//! A share group that accepts the events, so that a restore point has delivery state.

use std::rc::Rc;

use kafka_protocol::messages::ShareFetchRequest;
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};

use super::{EVENTS, History, client, first};
use crate::client::{Client, Route, text};
use crate::oracle::Checked;
use crate::workload::queues::offsets;
use crate::workload::run::Run;

const GROUP: &str = "event-workers";

/// -1 if the point is older than the group.
pub(super) async fn start_offset(client: &mut Client) -> i64 {
    offsets::read(client, GROUP, EVENTS, &[0]).await[0]
}

pub(super) async fn start(run: &Rc<Run>, history: &Rc<History>) {
    let mut client = client(run, "event worker");
    let route = Route::Group(GROUP.to_owned());
    client.retry(&route, &offsets::reset_request(GROUP, EVENTS, &[0], 0)).await;
    run.spawn(work(Rc::clone(run), Rc::clone(history), client));
}

async fn work(run: Rc<Run>, history: Rc<History>, mut client: Client) -> Checked {
    let topic_id = loop {
        if let Ok(metadata) = client.metadata(&Route::Any, EVENTS).await {
            break metadata.topics[0].topic_id;
        }
    };
    let topic = FetchTopic::default()
        .with_topic_id(topic_id)
        .with_partitions(vec![FetchPartition::default()]);
    let mut request = ShareFetchRequest::default()
        .with_group_id(Some(text(GROUP)))
        .with_max_wait_ms(500)
        .with_max_bytes(1 << 16)
        .with_max_records(5)
        .with_topics(vec![topic]);
    while !run.is_healed() {
        if request.share_session_epoch == 0 {
            request.member_id = Some(text(&format!("worker{}", run.unique_id())));
        }
        let response = client.call(&first(EVENTS).leader(), &request).await;
        request.share_session_epoch =
            response.as_ref().map_or(0, |_| request.share_session_epoch + 1);
        let rows = response.into_iter().flat_map(|it| it.responses).flat_map(|it| it.partitions);
        let accepted = rows.flat_map(|row| row.acquired_records).map(|range| {
            history.queue_sent.update(|sent| sent.max(range.last_offset + 1));
            AcknowledgementBatch::default()
                .with_first_offset(range.first_offset)
                .with_last_offset(range.last_offset)
                .with_acknowledge_types(vec![1])
        });
        request.topics[0].partitions[0].acknowledgement_batches = accepted.collect();
        history.queue_start.set(start_offset(&mut client).await);
        run.pause(100..600).await;
    }
    Ok(())
}

//! Idle partitions, whose Raft groups send nothing that would reveal a fault or renew a lease.

use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::{DeleteTopicsRequest, ProduceRequest};
use tokio::time::{Instant, sleep};

use super::actor::Actor;
use super::run::Run;
use super::{consume, produce, topics};
use crate::client::records::{Producer, Value};
use crate::client::{Partition, Route, text};
use crate::oracle::{Checked, ensure};

const WIDE_PARTITIONS: i32 = 16;
const WIDE_ROUND_TRIPS_MAX: u32 = 5;
/// For syncs and the client's own link.
const WIDE_ALLOWANCE: Duration = Duration::from_millis(100);

/// Partitions with a consumer, but without writes from the setup until some time into the liveness phase.
pub(super) async fn start(run: &Rc<Run>) -> Checked {
    for partition in topics::create(run, topics::placed(run, "idle", run.draw(1..4))).await {
        if run.chance(50) {
            let name = format!("first producer of {partition}");
            produce::write_one(
                &mut Actor::new(run, "liveness/produce", name, [&partition]),
                &partition,
            )
            .await?;
        }
        consume::attach(run, &partition);
        produce::probe(run, &partition, run.draw(0..5000));
    }
    Ok(())
}

/// Without faults, writing to many idle partitions takes a few round trips, not one for each partition.
pub(super) async fn check_wide_request(run: &Rc<Run>) -> Checked {
    let round_trip = run.context.round_trip;
    let limit = WIDE_ROUND_TRIPS_MAX * round_trip + WIDE_ALLOWANCE;
    if WIDE_PARTITIONS.unsigned_abs() * round_trip <= limit {
        // The network is too fast to tell the difference.
        return Ok(());
    }
    let topic = topics::assigned("wide", &run.draw_replicas()[..3], WIDE_PARTITIONS);
    let partitions = topics::create(run, topic).await;
    let mut actor =
        Actor::new(run, "liveness/wide-request", "producer of wide".to_owned(), &partitions[..1]);
    let route = partitions[0].leader();
    let combined = vec![wide_request(&partitions)];
    // librdkafka pipelines one request for each partition.
    let separate = partitions.chunks(1).map(wide_request).collect();
    actor.client.retry(&route, &combined[0]).await;
    for requests in [combined, separate] {
        sleep(Duration::from_secs(3)).await;
        let began = Instant::now();
        while actor.client.pipeline(&route, &requests).await.1.is_err() {}
        ensure!(
            began.elapsed() <= limit,
            "latency/idle-partitions",
            "writing to {WIDE_PARTITIONS} idle partitions in {} request(s) took {:?} with a round trip of {round_trip:?}: {}",
            requests.len(),
            began.elapsed(),
            actor.client.trail
        );
        actor.completed(began);
    }
    // Deleted only to save CPU time in the rest of the run.
    let request = DeleteTopicsRequest::default().with_topic_names(vec![text("wide")]);
    actor.client.call(&Route::Any, &request).await.ok();
    Ok(())
}

fn wide_request(partitions: &[Partition]) -> ProduceRequest {
    let mut request = Producer::NONE.request(&partitions[0], -1, &[Value { writer: 0, number: 0 }]);
    let data = &mut request.topic_data[0].partition_data;
    *data =
        partitions.iter().map(|partition| data[0].clone().with_index(partition.index)).collect();
    request
}

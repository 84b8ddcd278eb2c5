//! Fences the partitions that this node leads when their topic becomes a mirror, and cuts them when it is promoted.
//!
//! It needs no link, because a replica that has lost the end of its log may become the leader after its link is deleted.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use jangbu_base::protocol::link_status;
use jangbu_base::protocol::proto::links::State;
use jangbu_base::resources::journal::Cursor;
use jangbu_broker::now_ms;
use jangbu_engine::PartitionId;
use jangbu_replication::partition::Error;
use tokio::time::{sleep, timeout};

use crate::Links;

const PARALLEL_MAX: usize = 128;
const RETRY: Duration = Duration::from_millis(200);
/// One partition without a majority delays the others by at most this.
const TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn run(links: &Links) {
    let broker = &links.node.broker;
    let (mut metadata, mut terms) =
        (broker.controller.changes(), broker.replicas.terms().subscribe());
    let (mut topics_seen, mut terms_seen) = (Cursor::default(), Cursor::default());
    let mut pending = BTreeSet::new();
    loop {
        let elected = broker.replicas.terms().since(&mut terms_seen);
        {
            let image = broker.controller.image();
            let changed = image.topic_changes.since(&mut topics_seen);
            let is_mirror =
                |id: &PartitionId| image.partition(*id).is_some_and(|(it, _)| it.mirror.is_some());
            let topics: Vec<_> = match changed.zip(elected) {
                Some((changed, elected)) => {
                    pending.extend(elected.into_iter().filter(is_mirror));
                    changed.into_iter().filter_map(|id| image.topic_by_id(id)).collect()
                }
                None => image.topics().collect(),
            };
            let mirrors = topics.into_iter().filter(|topic| topic.mirror.is_some());
            pending.extend(mirrors.flat_map(|topic| topic.partitions.iter().map(|it| it.group)));
        }
        let attempt = |id| async move { (id, timeout(TIMEOUT, settle(links, id)).await) };
        let attempts = stream::iter(pending).map(attempt).buffer_unordered(PARALLEL_MAX);
        let results: Vec<_> = attempts.collect().await;
        pending = results
            .into_iter()
            .filter(|(_, it)| !matches!(it, Ok(Ok(()))))
            .map(|(id, _)| id)
            .collect();
        tokio::select! {
            biased;
            changed = metadata.changed() => if changed.is_err() { return },
            Ok(()) = terms.changed() => {}
            () = sleep(RETRY), if !pending.is_empty() => {}
        }
    }
}

async fn settle(links: &Links, id: PartitionId) -> Result<(), Error> {
    let broker = &links.node.broker;
    let mirror =
        broker.controller.image().partition(id).and_then(|(topic, _)| topic.mirror.clone());
    let Some((partition, mirror)) = broker.replicas.get(id).zip(mirror) else { return Ok(()) };
    let (generation, cut) = partition.mirror_state();
    let is_due = match mirror.state() {
        State::Promoting => generation < mirror.generation || cut.is_none(),
        State::Promoted => partition.is_mirror(),
        State::Mirroring | State::Failed | State::Adopting => generation < mirror.generation,
    };
    // An elected replica counts as the leader only a moment after it has applied its first entry.
    let is_elected =
        partition.leadership().leader.is_some_and(|leader| leader.broker() == broker.id());
    if !is_due || !is_elected {
        return Ok(());
    }
    if !link_status::is_decided(mirror.state()) {
        return partition.fence_mirror(mirror.generation).await;
    }
    let runner = links.runners.lock().get(&mirror.link).map(|(runner, _)| runner.clone());
    let source_end =
        runner.and_then(|runner| runner.led.lock().get(&id)?.progress.lock().source_end);
    // The offsets of a source that was rolled back say nothing about what is missing.
    partition
        .end_mirror(mirror.generation, source_end.filter(|_| !mirror.has_diverged), now_ms())
        .await
}

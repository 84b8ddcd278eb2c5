//! Tells the metadata group what this node leads, and the gaps of those partitions.
//!
//! What is to be told is what the metadata does not say yet, so that nothing is lost when a report fails, and
//! nothing is told twice.

use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::{Gaps, PartitionId, Term};
use tokio::time::Instant;

use crate::Broker;
use jangbu_base::protocol::version;
use jangbu_base::resources::journal::Cursor;
use jangbu_replication::partition::Partition;

/// Leaders that come within this time are told together.
const COLLECT: Duration = Duration::from_millis(20);
/// Partitions told with one command.
const BATCH: usize = 1000;
/// How often all replicas are compared, and not only those with a new term.
const COMPARE: Duration = Duration::from_secs(10);
/// How long the metadata group may take, and how long is waited when it does not respond.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(200);

/// Reports whenever a leader begins to serve requests.
pub(super) async fn run(broker: &Arc<Broker>) {
    let mut terms = broker.replicas.terms().subscribe();
    let (mut cursor, mut compared) = (Cursor::default(), Instant::now());
    loop {
        if compared.elapsed() >= COMPARE {
            (cursor, compared) = (Cursor::default(), Instant::now());
        }
        terms.mark_unchanged();
        let mut next = cursor;
        if !report(broker, broker.replicas.with_new_terms(&mut next)).await {
            tokio::time::sleep(RETRY).await;
            continue;
        }
        cursor = next;
        tokio::select! {
            changed = terms.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(compared + COMPARE) => {}
        }
        tokio::time::sleep(COLLECT).await;
    }
}

/// Whether all that this node leads of `partitions` is known.
async fn report(broker: &Broker, partitions: Vec<Arc<Partition>>) -> bool {
    for led in unknown_gaps(broker, &partitions).chunks(BATCH) {
        let told = tokio::time::timeout(TIMEOUT, broker.controller.report_gaps(led)).await;
        if !matches!(told, Ok(Ok(()))) {
            return false;
        }
    }
    for led in unknown(broker, partitions).chunks(BATCH) {
        let count = led.len();
        let told =
            tokio::time::timeout(TIMEOUT, broker.controller.report_leaders(led.to_vec())).await;
        match told {
            Ok(Ok(())) => {
                jangbu_log::debug!(count, "reported partition leadership to the controller")
            }
            Ok(Err(error)) => {
                jangbu_log::debug!(%error, count, "failed to report partition leadership; retrying");
                return false;
            }
            Err(_) => return false,
        }
    }
    true
}

/// What this node leads and the metadata does not say.
fn unknown(broker: &Broker, partitions: Vec<Arc<Partition>>) -> Vec<(PartitionId, Term)> {
    let led = partitions.into_iter().filter_map(|partition| {
        let leadership = partition.leadership();
        leadership.local.then_some((partition.id(), leadership.term))
    });
    let led: Vec<_> = led.collect();
    let image = broker.controller.image();
    let is_unknown = |(id, term): &(PartitionId, Term)| {
        image.placement(*id).is_some() && image.leader(*id).is_none_or(|(_, known)| known < *term)
    };
    led.into_iter().filter(is_unknown).collect()
}

/// The gaps of what this node leads, where the metadata has others.
fn unknown_gaps(broker: &Broker, partitions: &[Arc<Partition>]) -> Vec<(PartitionId, Term, Gaps)> {
    let changed = |partition: &Arc<Partition>| {
        let (id, leadership) = (partition.id(), partition.leadership());
        let known = {
            let image = broker.controller.image();
            let is_newest = image.leader(id).is_none_or(|(_, known)| known <= leadership.term);
            let may_report = leadership.local && image.metadata_version >= version::CURRENT;
            image.placement(id).filter(|_| may_report && is_newest)?.gaps.clone()
        };
        let gaps = partition.gaps(&known);
        (gaps != known).then_some((id, leadership.term, gaps))
    };
    partitions.iter().filter_map(changed).collect()
}

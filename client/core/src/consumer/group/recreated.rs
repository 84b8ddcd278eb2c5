//! Keeps offsets that were read from a deleted topic from being committed to a new one of the same name, whose records they would skip.
//!
//! OffsetCommit 10 names topics by id, so the coordinator decides (`offsets.rs`). Older brokers have only this check,
//! which misses a topic that was recreated within [`CURRENT`].
//!
//! Not here: the offsets of a transaction (`transaction/offsets.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::coordinator::Coordinator;
use crate::cluster::{CURRENT, Cluster, Scope};
use crate::consumer::progress::SeenTopic;
use crate::error::About;
use crate::{Error, TopicPartition};

/// How long a commit waits for metadata.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Topics by name.
pub(super) type SeenTopics = BTreeMap<Arc<str>, SeenTopic>;

/// The topics of a new assignment, as its coordinator knows them. Ask before any offset is looked up: an id that is older than
/// its offset only restarts the partition, whereas a newer one would skip records.
pub(super) async fn assigned_topics(
    coordinator: &Coordinator,
    added: &[TopicPartition],
) -> SeenTopics {
    let mut names: Vec<Arc<str>> = added.iter().map(|place| Arc::clone(&place.topic)).collect();
    names.dedup();
    let at = Instant::now();
    let cached = |name: &Arc<str>| {
        let id = coordinator.cluster.cached(name)?.id;
        (!id.is_nil()).then(|| (Arc::clone(name), SeenTopic { id, at }))
    };
    // These stay if a topic has just been deleted, or the coordinator does not respond.
    let mut topics: SeenTopics = names.iter().filter_map(cached).collect();
    if !names.is_empty() && coordinator.refresh(&names).await.is_ok() {
        topics.extend(names.iter().filter_map(cached));
    }
    topics
}

/// Refreshes the metadata of `topics` in one request. False if no broker responds in time.
pub(super) async fn refresh_topics(cluster: &Cluster, mut topics: Vec<Arc<str>>) -> bool {
    topics.dedup();
    let refresh = cluster.refresh(Scope::Names(&topics));
    topics.is_empty() || matches!(tokio::time::timeout(LOOKUP_TIMEOUT, refresh).await, Ok(Ok(())))
}

/// An error for each of the `offsets` whose topic has another id now.
pub(super) async fn of_recreated_topics(
    cluster: &Cluster,
    group: &str,
    offsets: Vec<(&TopicPartition, i64, SeenTopic)>,
) -> BTreeMap<TopicPartition, Error> {
    let old = offsets.iter().filter(|(.., seen)| seen.at.elapsed() > CURRENT);
    let names = old.map(|(place, ..)| &place.topic);
    let stale = names.filter(|name| !cluster.is_fresh(name, CURRENT)).cloned().collect();
    refresh_topics(cluster, stale).await;
    let refuse = |(place, offset, seen): (&TopicPartition, i64, SeenTopic)| {
        Some((place.clone(), refusal(cluster, group, (place, offset), seen)?))
    };
    offsets.into_iter().filter_map(refuse).collect()
}

/// The error for an offset whose topic has another id in the cached metadata.
pub(super) fn refusal(
    cluster: &Cluster,
    group: &str,
    (place, offset): (&TopicPartition, i64),
    seen: SeenTopic,
) -> Option<Error> {
    cluster.cached(&place.topic).filter(|topic| !topic.id.is_nil() && topic.id != seen.id)?;
    let about = About::of("commit offsets for", &place.topic, Some(place.partition));
    Some(Error::recreated(about.offset(offset).group(group)))
}

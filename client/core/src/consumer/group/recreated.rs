//! Keeps offsets that were read from a deleted topic from being committed to a new one of the same name, whose records they would skip.
//!
//! OffsetCommit 10 names topics by id, so the coordinator decides (`offsets.rs`). Older brokers and transactions have only this check,
//! which misses a topic that was recreated within [`CURRENT`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::{CURRENT, Cluster, Scope};
use crate::consumer::progress::SeenTopic;
use crate::error::About;
use crate::{Error, ErrorCode, TopicPartition};

/// How long a commit waits for metadata.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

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
    Some(Error::Broker {
        about: Box::new(about.offset(offset).group(group)),
        code: ErrorCode::UnknownTopicId,
        message: Some("the topic was deleted and created again".into()),
    })
}

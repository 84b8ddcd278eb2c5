//! Keeps offsets that were read from a deleted topic from being committed to a new one of the same name, whose records they would skip.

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
    mut offsets: Vec<(&TopicPartition, i64, SeenTopic)>,
) -> BTreeMap<TopicPartition, Error> {
    offsets.retain(|(.., seen)| seen.at.elapsed() > CURRENT);
    let names = offsets.iter().map(|(place, ..)| &place.topic);
    let stale = names.filter(|name| !cluster.is_fresh(name, CURRENT)).cloned().collect();
    refresh_topics(cluster, stale).await;
    offsets.retain(|(place, _, seen)| {
        let topic = cluster.cached(&place.topic);
        topic.is_some_and(|topic| !topic.id.is_nil() && topic.id != seen.id)
    });
    let refuse = |(place, offset, _): (&TopicPartition, i64, SeenTopic)| {
        let about = About::of("commit offsets for", &place.topic, Some(place.partition));
        let error = Error::Broker {
            about: Box::new(about.offset(offset).group(group)),
            code: ErrorCode::UnknownTopicId,
            message: Some("the topic was deleted and created again".into()),
        };
        (place.clone(), error)
    };
    offsets.into_iter().map(refuse).collect()
}

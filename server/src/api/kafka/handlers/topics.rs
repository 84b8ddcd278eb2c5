//! What several handlers share about the topics that a request names: duplicates and automatic creation.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::broker::Broker;
use crate::broker::access::Access;
use crate::broker::topics::{
    OFFSETS_TOPIC, Refusal, assign, check_name, create, factor, is_internal, wait_until_ready,
};
use crate::controller::Topic;
use crate::coordinator::groups::find_or_create;

/// What a request names more than once: none of it is done, as nobody can tell which is meant.
pub(super) fn named_twice<T: Ord + Clone>(names: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(name.clone())).collect()
}

/// What a request asks for, each thing by its key once and in order, and whether it is named more than once.
pub(super) fn each_once<T, K: Ord>(
    asked: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<(T, bool)> {
    let (mut places, mut found) = (BTreeMap::new(), Vec::new());
    for one in asked {
        match places.entry(key(&one)) {
            Entry::Vacant(place) => {
                place.insert(found.len());
                found.push((one, false));
            }
            Entry::Occupied(place) => found[*place.get()].1 = true,
        }
    }
    found
}

/// Creates a missing topic because a client asked for it, as `auto.create.topics.enable` says. The caller has checked that the
/// client may create it.
///
/// # Errors
/// Of the name, or as the controller answers.
pub(crate) async fn auto_create(
    broker: &Broker,
    access: &Access,
    name: &str,
) -> Result<Arc<Topic>, Refusal> {
    if name == OFFSETS_TOPIC {
        return find_or_create(broker).await.map_err(|code| Refusal::new(code, ""));
    }
    if is_internal(name) {
        return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, ""));
    }
    check_name(broker, name)?;
    let count = usize::try_from(broker.config.num_partitions).unwrap_or(1);
    // Clients retry this code, and the brokers of a new cluster register within moments.
    let not_yet =
        |refusal: Refusal| Refusal::new(ResponseError::LeaderNotAvailable, refusal.message);
    let replication_factor = factor::resolve_default(broker).map_err(not_yet)?;
    let partitions = assign(broker, replication_factor, &[], count)?;
    match create(broker, name.to_owned(), partitions, BTreeMap::new()).await {
        Ok(id) => {
            let detail =
                format!("automatic, partitions={count}, replication_factor={replication_factor}");
            access.changed("create_topic", name, &detail);
            wait_until_ready(broker, id).await;
        }
        // Somebody else was faster.
        Err(refusal) if refusal.code == ResponseError::TopicAlreadyExists => {}
        Err(refusal) => return Err(refusal),
    }
    let missing = || {
        let code = ResponseError::UnknownTopicOrPartition;
        Refusal::new(code, "the topic was deleted concurrently")
    };
    broker.topic(name).ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_named_again_is_told_of_the_first() {
        let asked = [("b", 1), ("a", 2), ("b", 3), ("c", 4), ("b", 5)];
        let found = each_once(asked, |(name, _)| *name);
        assert_eq!(found, [(("b", 1), true), (("a", 2), false), (("c", 4), false)]);
    }
}

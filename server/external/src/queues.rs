//! Where a share group would continue in another cluster.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use jangbu_client_core::{Client, Error, TopicPartition};

/// For each partition, an offset below which the group has finished every record.
///
/// Kafka's start offsets lack the last acknowledgement, but its lag does not. So a partition without lag is finished up to an end
/// that was read before that lag.
pub fn finished<'a>(
    client: &'a Client,
    group: &'a str,
) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, i64>, Error>> {
    Box::pin(async move {
        let (mut found, mut ends) = (client.share_offsets(group).await?, BTreeMap::new());
        let drained = found.iter().filter(|(_, it)| it.lag == Some(0)).map(|(at, _)| at.clone());
        let drained: Vec<_> = drained.collect();
        if !drained.is_empty() {
            ends = client.stable_offsets(&drained).await?;
            found = client.share_offsets(group).await?;
        }
        let finished = found.into_iter().map(|(at, it)| {
            let end = ends.get(&at).filter(|_| it.lag == Some(0));
            (at, end.map_or(it.start, |end| it.start.max(*end)))
        });
        Ok(finished.collect())
    })
}

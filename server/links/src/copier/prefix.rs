//! After a reversal, fills a mirror up to its cut from the topic that was set aside, so that only the difference is fetched.
//!
//! It is only a shortcut. Whatever this node's replica of that topic cannot give is fetched from the source.

use std::sync::Arc;

use jangbu_broker::now_ms;
use jangbu_engine::Offset;
use jangbu_engine::batch::Header;
use jangbu_replication::partition::{self, Partition};
use tokio::time::timeout;
use uuid::Uuid;

use super::{COMMIT_TIMEOUT, Copier, Cursor, Stop};
use crate::layout::{Bound, Layout};

const READ_BYTES_MAX: usize = 1 << 20;

impl Copier {
    /// The local replica that has the records, and the offset below which they are the source's too.
    fn prefix(&self) -> Option<(Arc<Partition>, Offset)> {
        let broker = self.runner.broker();
        let id = Uuid::from_slice(&self.topic.mirror.as_ref()?.prefix_topic_id).ok()?;
        let topic = broker.topic_by_id(id)?;
        let cuts = &topic.mirror.as_ref()?.tail.as_ref()?.cuts;
        let cut = cuts.get(usize::try_from(self.place.1).ok()?)?;
        Some((broker.replicas.get(topic.partition(self.place.1)?.group)?, Offset(*cut)))
    }

    /// Returns whether the cursor was used. The mirror's new end must then be found in the source's log.
    pub(super) async fn copy_prefix(
        &self,
        layout: &Layout,
        cursor: &mut Cursor,
    ) -> Result<bool, Stop> {
        let Some((replica, cut)) = self.prefix().filter(|(_, cut)| cursor.tail.next() < *cut)
        else {
            return Ok(false);
        };
        // Since an older cut, the source may have deleted keys and removed their tombstones.
        let kept_ms = self.topic.settings.delete_retention_ms.unsigned_abs();
        if self.topic.settings.compact
            && !replica.first_younger(kept_ms, now_ms()).await.is_ok_and(|young| young < cut)
        {
            return Ok(false);
        }
        let (source, places) = (self.runner.source().await?, std::slice::from_ref(&self.place));
        let start = layout.offsets(&*source, places, Bound::Start).await.into_values().next();
        cursor.position = cursor.tail.next().max(Offset(start.unwrap_or(Ok(0))?));
        while cursor.position < cut.min(replica.bounds().high_watermark) {
            let _memory = self.runner.budget.admission.admit(READ_BYTES_MAX).await;
            let until = cut.min(replica.bounds().high_watermark);
            let read = replica.read_below(cursor.position, until, READ_BYTES_MAX).await;
            let parse = |entry: jangbu_engine::Entry| {
                Some((Header::parse_prefix(&entry.payload).ok()?, entry.payload))
            };
            let batches: Vec<_> = read.into_iter().flatten().map_while(parse).collect();
            // Compaction may have removed records that the source has kept.
            if batches.is_empty() || replica.compacted().cleaned_until > Offset(0) {
                break;
            }
            let before = cursor.position;
            let appending = async {
                self.append(cursor, batches, cut.0).await?;
                self.commit(cursor.tail.commit(), cursor.tail.next(), None).await
            };
            timeout(3 * COMMIT_TIMEOUT, appending)
                .await
                .map_err(|_| partition::Error::Timeout)??;
            if cursor.position <= before {
                break;
            }
        }
        Ok(true)
    }
}

//! Compares the last batch of a chain with the log. Copies of a data directory share epochs, so these do not tell logs apart.

use futures_util::TryStreamExt;
use jangbu_engine::{Entry, Offset, PartitionLog, batch};
use jangbu_remote::proto::Chain;
use jangbu_remote::scan::scan;
use jangbu_remote::section::Batch;
use jangbu_replication::partition::Partition;

use super::objects::Objects;
use super::{Failure, chain};

/// `None` for the batches that a repair makes anew, which differ between replicas.
fn crc(batch: &Batch) -> Option<u32> {
    (!batch.header.is_control() && !batch::is_placeholder(&batch.stored))
        .then_some(batch.header.crc)
}

pub(super) fn crc_of(entry: &Entry) -> Option<u32> {
    crc(&Batch::parse(entry.payload.clone()).ok()?)
}

/// Whether the log is known to have another batch before the end of the chain.
pub(super) async fn differ(
    objects: &Objects,
    partition: &Partition,
    chain: &Chain,
) -> Result<bool, Failure> {
    let last = chain.end - 1;
    if last < chain.start.max(chain.compacted_end).max(partition.local_start().0) {
        return Ok(false);
    }
    let read = move |log: &PartitionLog| Ok(log.export(Offset(last)..Offset(i64::MAX), None, 1)?);
    // Damage on the disk must not stop the uploads that follow it.
    let local = objects.work(partition, read).await.ok().flatten();
    let local = local.and_then(|(batches, _)| batches.into_iter().next());
    let Some((end, local)) = local.and_then(|one| Some((one.next_offset().0, crc_of(&one)?)))
    else {
        return Ok(false);
    };
    let uploaded = match chain::state(chain).end_crc {
        None => match stored(objects, chain, last).await {
            Err(error) if error.is_damage() => None,
            read => read?.as_ref().and_then(crc),
        },
        known => known,
    };
    Ok(uploaded.is_some_and(|uploaded| (chain.end, uploaded) != (end, local)))
}

/// The batch of the chain that holds `offset`.
pub(super) async fn stored(
    objects: &Objects,
    chain: &Chain,
    offset: i64,
) -> jangbu_remote::Result<Option<Batch>> {
    let leaves = objects.index.leaves(&chain.extents, offset..offset + 1).await?;
    let chunk = scan(objects.store(), leaves, offset..offset + 1, 1).try_next().await?;
    Ok(chunk.and_then(|chunk| chunk.batches.into_iter().next()))
}

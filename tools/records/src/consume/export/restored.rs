//! Decides whether an export can continue in a topic that has another id than the one it was taken from.
//!
//! A restored topic continues after a gap, which a recreated one does not. Whether it has what was exported shows in the last
//! exported record of each partition, because a restore point holds a prefix of the log.

use std::path::Path;

use anyhow::bail;
use jangbu_cli::ConsumeArgs;
use jangbu_client::{Client, Position, Received, Topic, TopicPartition};
use serde::{Deserialize, Serialize};

use super::Kept;
use crate::redrive::reader::Reader;

/// Identifies a record without holding its contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Witness {
    offset: i64,
    crc: u32,
}

impl Witness {
    pub(super) fn of(Received { offset, record, .. }: &Received) -> Self {
        let time = crc32c::crc32c(&record.timestamp_ms.unwrap_or(-1).to_be_bytes());
        let parts = [&record.key, &record.value].into_iter().flatten();
        Self {
            offset: *offset,
            crc: parts.fold(time, |crc, part| crc32c::crc32c_append(crc, part)),
        }
    }
}

/// What the new topic has in place of the exported records of a partition.
enum Found {
    /// The same, as far as it retains them. The export continues at this offset.
    Same(i64),
    /// An earlier state of the log.
    Fewer,
    Other,
}

/// Moves the checkpoint to the restored `topic`.
///
/// # Errors
/// If the topic was recreated, or was restored without some exported records or with other ones.
pub(super) async fn adopt(
    kept: &mut Kept,
    client: &Client,
    args: &ConsumeArgs,
    topic: &Topic,
    to: &Path,
) -> anyhow::Result<()> {
    let (to, name) = (to.display(), &args.topic);
    let mut reader = Reader::new(client, args.isolation.into());
    let mut has_fewer = None;
    // Every partition of the checkpoint is checked, since the new id vouches for all of them.
    for (partition, next) in kept.next.clone().into_iter().filter(|(_, next)| *next > 0) {
        let place = TopicPartition::new(&**name, partition);
        let found = match topic.partitions.iter().any(|it| it.number == partition) {
            true => compare(kept, client, &mut reader, &place, next).await?,
            false => Found::Other,
        };
        match found {
            Found::Same(next) => _ = kept.next.insert(partition, next),
            Found::Fewer => has_fewer = Some(partition),
            Found::Other => bail!(
                "{to} contains records from a deleted topic named {name}; export the new topic to another file"
            ),
        }
    }
    if let Some(partition) = has_fewer {
        bail!(
            "{name} was restored without some records of partition {partition} that {to} contains; export the \
             restored topic to another file"
        );
    }
    Ok(())
}

async fn compare(
    kept: &Kept,
    client: &Client,
    reader: &mut Reader,
    place: &TopicPartition,
    next: i64,
) -> anyhow::Result<Found> {
    let TopicPartition { topic, partition } = place;
    let (_, gaps) = client.end_with_gaps(topic, *partition).await?;
    if next > gaps.end() {
        return Ok(Found::Other);
    }
    let Some(witness) = kept.last.get(partition) else {
        let has_records = kept.first.get(partition).is_none_or(|first| *first < next);
        let is_beyond = has_records && gaps.skip(next - 1) > next;
        return Ok(if is_beyond { Found::Fewer } else { Found::Same(next) });
    };
    let offset = witness.offset;
    if gaps.skip(offset) != offset {
        return Ok(Found::Fewer);
    }
    let start = client.offset(topic, *partition, Position::Earliest).await?;
    if offset < start {
        return Ok(Found::Same(next.min(start)));
    }
    Ok(match reader.read(place, offset..offset + 1).await?.0.first() {
        Some(found) if Witness::of(found) != *witness => Found::Other,
        None if !crate::key::is_compacted(client, topic).await => Found::Fewer,
        // The offsets that the export has passed since may have records in this log.
        _ => Found::Same(offset + 1),
    })
}

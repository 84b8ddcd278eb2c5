//! Decides whether an export can continue in a topic that has another id than the one it was taken from.
//!
//! A restored topic continues after a gap, which a recreated one does not. Whether it has what was exported shows in the last
//! exported record of each partition, because a restore point holds a prefix of the log. If the point ends earlier, the first shows it.

use std::path::Path;

use anyhow::bail;
use jangbu_cli::ConsumeArgs;
use jangbu_client::{Client, Position, Received, Topic, TopicPartition};
use jangbu_terminal::output;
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
    /// An earlier state of the log, so the file has more than the topic. The export continues at this offset.
    Fewer(i64),
    Other,
}

/// Moves the checkpoint to the restored `topic`.
///
/// # Errors
/// If the topic was recreated, or was restored with other records.
pub(super) async fn adopt(
    kept: &mut Kept,
    client: &Client,
    args: &ConsumeArgs,
    topic: &Topic,
    (to, json): (&Path, bool),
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
            Found::Fewer(next) => {
                kept.next.insert(partition, next);
                has_fewer = Some(partition);
            }
            Found::Other => bail!(
                "{to} contains records from a deleted topic named {name}; export the new topic to another file"
            ),
        }
    }
    if let Some(partition) = has_fewer {
        let text = format!(
            "{name} was restored without some records of partition {partition}, which stay in {to}"
        );
        output::labelled("note", &output::visible(&text), json);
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
    let Some(witnesses) = kept.witnesses.get(partition) else {
        let has_records = kept.first.get(partition).is_none_or(|first| *first < next);
        let is_beyond = has_records && gaps.skip(next - 1) > next;
        return Ok(if is_beyond { Found::Fewer(next) } else { Found::Same(next) });
    };
    let start = client.offset(topic, *partition, Position::Earliest).await?;
    for witness @ &Witness { offset, .. } in witnesses.iter().rev() {
        if gaps.skip(offset) != offset {
            continue;
        }
        let is_last = offset == witnesses[1].offset;
        let found = match offset < start {
            true => None,
            false => reader.read(place, offset..offset + 1).await?.0.first().map(Witness::of),
        };
        return Ok(match found {
            Some(found) if found != *witness => Found::Other,
            _ if !is_last => Found::Fewer(next),
            _ if offset < start => Found::Same(next.min(start)),
            None if !crate::key::is_compacted(client, topic).await => Found::Fewer(offset + 1),
            // The offsets that the export has passed since may have records in this log.
            _ => Found::Same(offset + 1),
        });
    }
    // The point is older than all that was exported, or belongs to another topic. Only the latter can have records to skip.
    let first = kept.first.get(partition).map_or(start, |first| start.max(*first));
    let skips_nothing = gaps.count(first..next) == 0;
    Ok(if skips_nothing { Found::Fewer(next) } else { Found::Other })
}

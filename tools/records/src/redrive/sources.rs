//! Finds the original of a letter in its source partition.

use std::collections::HashMap;
use std::ops::Range;

use jangbu_client::{
    Client, Error, ErrorCode, Isolation, Position, Received, Record, TopicPartition,
};

use super::letter::Source;
use super::reader::Reader;

const PARTITIONS_MAX: usize = 10_000;
/// Partitions whose last read is kept, since neighbouring records often fail together.
const READS_MAX: usize = 16;

/// A source partition that exists.
#[derive(Clone)]
struct Log {
    topic_id: Option<String>,
    offsets: Range<i64>,
}

pub(super) enum Original {
    Found(Record),
    Deleted,
    NoPartition,
}

pub(super) struct Sources {
    client: Client,
    reader: Reader,
    logs: HashMap<TopicPartition, Option<Log>>,
    reads: HashMap<TopicPartition, (Range<i64>, Vec<Received>)>,
}

impl Sources {
    pub(super) fn new(client: &Client) -> Self {
        // The group received the record, whatever became of its transaction.
        let reader = Reader::new(client, Isolation::Uncommitted);
        Self { client: client.clone(), reader, logs: HashMap::new(), reads: HashMap::new() }
    }

    /// Whether the topic has another id than the letter says, because it was restored or recreated.
    pub(super) async fn is_successor(&mut self, source: &Source) -> anyhow::Result<bool> {
        let log = self.log(&source.place).await?;
        Ok(source.topic_id.is_some() && log.is_some_and(|it| it.topic_id != source.topic_id))
    }

    /// What the source partition has at the letter's offset.
    pub(super) async fn original(&mut self, source: &Source) -> anyhow::Result<Original> {
        let Source { place, offset, .. } = source;
        let Some(log) = self.log(place).await? else { return Ok(Original::NoPartition) };
        if !log.offsets.contains(offset) {
            return Ok(Original::Deleted);
        }
        if !self.reads.get(place).is_some_and(|(span, _)| span.contains(offset)) {
            let (records, end) = self.reader.read(place, *offset..log.offsets.end).await?;
            if self.reads.len() >= READS_MAX {
                self.reads.clear();
            }
            self.reads.insert(place.clone(), (*offset..end, records));
        }
        let (_, records) = &self.reads[place];
        let found = records.binary_search_by_key(offset, |received| received.offset);
        Ok(found.map_or(Original::Deleted, |at| Original::Found(records[at].record.clone())))
    }

    async fn log(&mut self, place: &TopicPartition) -> anyhow::Result<Option<Log>> {
        if let Some(log) = self.logs.get(place) {
            return Ok(log.clone());
        }
        let offset = |at| self.client.offset(&place.topic, place.partition, at);
        let log = match self.client.topic(&place.topic).await {
            Ok(topic) if topic.partitions.iter().any(|it| it.number == place.partition) => {
                let offsets = offset(Position::Earliest).await?..offset(Position::Latest).await?;
                Some(Log { topic_id: topic.id(), offsets })
            }
            Ok(_) | Err(Error::UnknownTopic { .. }) => None,
            Err(error) if error.code() == Some(ErrorCode::InvalidTopicException) => None,
            Err(error) => return Err(error.into()),
        };
        if self.logs.len() >= PARTITIONS_MAX {
            self.logs.clear();
        }
        self.logs.insert(place.clone(), log.clone());
        Ok(log)
    }
}

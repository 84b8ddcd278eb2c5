//! The bytes of a Fetch response. A large one refers to its batches without copying them.
//!
//! Most partitions of a response only repeat their offsets, so they are written directly, without kafka-protocol's structures.

use bytes::{BufMut, Bytes, BytesMut};
use jangbu_wire::varint::put_varint;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::{EpochEndOffset, LeaderIdAndEpoch, NodeEndpoint};
use kafka_protocol::protocol::Encodable;

use super::read::Records;
use super::source::{Notice, Status};
use jangbu_base::protocol::codes::ErrorCodes;
use jangbu_broker::Leader;
use jangbu_broker::fetch_sessions::Topic;

const VERSION_LOG_START: i16 = 5;
/// Clients of older versions do not know KAFKA_STORAGE_ERROR, and would not try again.
const VERSION_STORAGE_ERROR: i16 = 6;
const VERSION_RACKS: i16 = 11;
/// From this version on lengths are varints and structures end with tagged fields (KIP-482).
const VERSION_FLEXIBLE: i16 = 12;
const VERSION_SESSIONS: i16 = 7;
/// The first version in which the response says where the leaders are that it names (KIP-951).
const VERSION_ENDPOINTS: i16 = 16;
/// A response with no more records than this is one buffer.
const COPIED_BYTES_MAX: usize = 8 << 10;
/// Estimates for the size of that buffer.
const HEAD_BYTES: usize = 128;
const PARTITION_BYTES: usize = 42;

/// Why a response cannot be encoded.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("a length exceeds the range of its field")]
    Length,
    #[error("{0}")]
    Protocol(String),
}

/// One partition of a response.
pub(super) struct Row<'a> {
    pub(super) topic: &'a Topic,
    pub(super) partition: i32,
    /// Its position in the fetch.
    pub(super) position: usize,
    pub(super) status: &'a Status,
    pub(super) leader: Option<Leader>,
}

impl Row<'_> {
    pub(super) fn error_code(&self, version: i16) -> i16 {
        match self.status.notice {
            Some(Notice::Error(ResponseError::KafkaStorageError))
                if version < VERSION_STORAGE_ERROR =>
            {
                ResponseError::NotLeaderOrFollower.code()
            }
            Some(Notice::Error(error)) => error.code(),
            _ => 0,
        }
    }
}

/// A response, apart from its records.
pub(super) struct Body<'a> {
    pub(super) version: i16,
    pub(super) session: i32,
    /// Whether the client reads with `read_committed`.
    pub(super) lists_aborted: bool,
    pub(super) rows: Vec<Row<'a>>,
    pub(super) endpoints: Vec<NodeEndpoint>,
}

impl ErrorCodes for Body<'_> {
    fn codes(&self, tell: &mut dyn FnMut(i16)) {
        self.rows.iter().map(|row| row.error_code(self.version)).for_each(tell);
    }
}

impl Body<'_> {
    /// Encodes the response with the `records` of the rows at these positions, which ascend.
    ///
    /// # Errors
    /// [`Error`], which no response of bounded size leads to.
    pub(super) fn encode(&self, records: Vec<(usize, Records)>) -> Result<Vec<Bytes>, Error> {
        let bytes: usize = records.iter().map(|(_, records)| records.bytes).sum();
        let chunks: usize = records.iter().map(|(_, records)| records.batches.len() + 1).sum();
        let (version, copies) = (self.version, bytes <= COPIED_BYTES_MAX);
        let (bytes, chunks) = if copies { (bytes, 0) } else { (0, chunks) };
        let mut out = Encoder {
            flexible: version >= VERSION_FLEXIBLE,
            version,
            copies,
            lists_aborted: self.lists_aborted,
            chunks: Vec::with_capacity(chunks + 1),
            current: BytesMut::with_capacity(
                HEAD_BYTES + self.rows.len() * PARTITION_BYTES + bytes,
            ),
        };
        // The throttle time is set later.
        out.current.put_i32(0);
        if version >= VERSION_SESSIONS {
            out.current.put_i16(0);
            out.current.put_i32(self.session);
        }
        let topics: Vec<_> = self.rows.chunk_by(|one, next| one.topic == next.topic).collect();
        let mut records = records.into_iter().peekable();
        out.length(topics.len())?;
        for rows in topics {
            out.topic(rows[0].topic)?;
            out.length(rows.len())?;
            for row in rows {
                let own = records.next_if(|(position, _)| *position == row.position);
                out.partition(row, own.map(|(_, records)| records))?;
            }
            out.no_tagged_fields();
        }
        out.endpoints(&self.endpoints)?;
        out.chunks.push(out.current.freeze());
        Ok(out.chunks)
    }
}

struct Encoder {
    flexible: bool,
    version: i16,
    copies: bool,
    lists_aborted: bool,
    chunks: Vec<Bytes>,
    current: BytesMut,
}

impl Encoder {
    fn topic(&mut self, topic: &Topic) -> Result<(), Error> {
        match topic {
            Topic::Id(id) => self.current.put_slice(id.as_bytes()),
            Topic::Name(name) => {
                if self.flexible {
                    self.length(name.len())?;
                } else {
                    self.current.put_i16(i16::try_from(name.len()).map_err(|_| Error::Length)?);
                }
                self.current.put_slice(name.as_bytes());
            }
        }
        Ok(())
    }

    fn partition(&mut self, row: &Row<'_>, records: Option<Records>) -> Result<(), Error> {
        let mut head = [0; 30];
        head[..4].copy_from_slice(&row.partition.to_be_bytes());
        head[4..6].copy_from_slice(&row.error_code(self.version).to_be_bytes());
        head[6..14].copy_from_slice(&row.status.high_watermark.to_be_bytes());
        head[14..22].copy_from_slice(&row.status.last_stable.to_be_bytes());
        head[22..].copy_from_slice(&row.status.log_start.to_be_bytes());
        self.current.put_slice(if self.version < VERSION_LOG_START { &head[..22] } else { &head });
        self.aborted(records.as_ref())?;
        if self.version >= VERSION_RACKS {
            let preferred =
                if let Some(Notice::Preferred(broker)) = row.status.notice { broker } else { -1 };
            self.current.put_i32(preferred);
        }
        self.length(records.as_ref().map_or(0, |records| records.bytes))?;
        if let Some(Records { batches, .. }) = records {
            if self.copies {
                batches.iter().for_each(|batch| self.current.put_slice(&batch.payload));
            } else {
                self.chunks.push(self.current.split().freeze());
                self.chunks.extend(batches.into_iter().map(|batch| batch.payload));
            }
        }
        match (row.status.notice, row.leader) {
            (Some(Notice::Diverging(end)), _) => {
                let field = EpochEndOffset::default().with_epoch(end.epoch);
                self.only_tagged_field(0, &field.with_end_offset(end.end_offset.0))?;
            }
            (_, Some(leader)) => {
                let field = LeaderIdAndEpoch::default().with_leader_id(leader.broker.into());
                self.only_tagged_field(1, &field.with_leader_epoch(leader.epoch))?;
            }
            _ => self.no_tagged_fields(),
        }
        Ok(())
    }

    /// The list of aborted transactions, which is null for `read_uncommitted`.
    fn aborted(&mut self, records: Option<&Records>) -> Result<(), Error> {
        if !self.lists_aborted {
            self.current.put_slice(if self.flexible { &[0] } else { &[0xff; 4] });
            return Ok(());
        }
        let aborted = records.map_or(&[][..], |records| &records.aborted);
        self.length(aborted.len())?;
        for transaction in aborted {
            self.current.put_i64(transaction.producer_id);
            self.current.put_i64(transaction.first.0);
            self.no_tagged_fields();
        }
        Ok(())
    }

    fn only_tagged_field(&mut self, tag: u8, field: &impl Encodable) -> Result<(), Error> {
        if !self.flexible {
            return Ok(());
        }
        let bytes = field.compute_size(self.version).map_err(|e| Error::Protocol(e.to_string()))?;
        self.current.put_slice(&[1, tag]);
        put_varint(&mut self.current, u32::try_from(bytes).map_err(|_| Error::Length)?.into());
        field.encode(&mut self.current, self.version).map_err(|e| Error::Protocol(e.to_string()))
    }

    /// The tagged fields of the response: at most where leaders are, with tag 0.
    fn endpoints(&mut self, endpoints: &[NodeEndpoint]) -> Result<(), Error> {
        if self.version < VERSION_ENDPOINTS || endpoints.is_empty() {
            self.no_tagged_fields();
            return Ok(());
        }
        let mut field = Self { current: BytesMut::new(), chunks: Vec::new(), ..*self };
        field.length(endpoints.len())?;
        for endpoint in endpoints {
            let encoded = endpoint.encode(&mut field.current, self.version);
            encoded.map_err(|e| Error::Protocol(e.to_string()))?;
        }
        self.current.put_slice(&[1, 0]);
        put_varint(
            &mut self.current,
            u32::try_from(field.current.len()).map_err(|_| Error::Length)?.into(),
        );
        self.current.put_slice(&field.current);
        Ok(())
    }

    /// The length of an array or of bytes.
    fn length(&mut self, length: usize) -> Result<(), Error> {
        if !self.flexible {
            self.current.put_i32(i32::try_from(length).map_err(|_| Error::Length)?);
            return Ok(());
        }
        let length = u32::try_from(length).map_err(|_| Error::Length)?;
        put_varint(&mut self.current, length.checked_add(1).ok_or(Error::Length)?.into());
        Ok(())
    }

    fn no_tagged_fields(&mut self) {
        if self.flexible {
            self.current.put_u8(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use jangbu_engine::{Aborted, Entry, EntryKind, Index, Offset, Term};
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, PartitionData,
    };
    use kafka_protocol::messages::{FetchResponse, TopicName};
    use kafka_protocol::protocol::StrBytes;
    use uuid::Uuid;

    use super::*;
    use jangbu_replication::partition::EpochEnd;

    fn name(topic: u8) -> TopicName {
        TopicName(StrBytes::from_string(format!("topic-{topic}")))
    }

    /// Partition 1 has records, and each later one a notice. Topic 1 begins with partition 3.
    fn encoded(
        version: i16,
        lists_aborted: bool,
        bytes: usize,
        endpoint: &NodeEndpoint,
    ) -> Vec<u8> {
        let by_id = |at: u8| Topic::Id(Uuid::from_u128(at.into()));
        let topics = [0, 1].map(|at| if version < 13 { Topic::Name(name(at)) } else { by_id(at) });
        let diverging = Notice::Diverging(EpochEnd { epoch: 3, end_offset: Offset(4) });
        let failed = Notice::Error(ResponseError::KafkaStorageError);
        let statuses = [None, None, Some(diverging), Some(Notice::Preferred(2)), Some(failed)]
            .map(|notice| Status { high_watermark: 77, last_stable: 66, log_start: 5, notice });
        let rows = statuses.iter().enumerate().map(|(position, status)| Row {
            topic: &topics[position / 3],
            partition: position.try_into().unwrap(),
            position,
            status,
            leader: (position == 4).then_some(Leader { broker: 3, epoch: 8 }),
        });
        let batch = Entry {
            index: Index(0),
            term: Term(1),
            kind: EntryKind::Batch,
            base_offset: Offset(6),
            record_count: 1,
            max_timestamp: 0,
            payload: vec![7; bytes / 2].into(),
        };
        let aborted =
            Aborted { producer_id: 11, first: Offset(6), marker: Offset(9), stable: Offset(0) };
        let endpoints = vec![endpoint.clone()];
        let body = Body { version, session: 9, lists_aborted, rows: rows.collect(), endpoints };
        body.encode(vec![(1, Records::new(vec![batch; 2], vec![aborted]))]).unwrap().concat()
    }

    fn expected(
        version: i16,
        lists_aborted: bool,
        bytes: usize,
        endpoint: &NodeEndpoint,
    ) -> BytesMut {
        let mut all = [0, 1, 2, 3, 4].map(|index| {
            PartitionData::default()
                .with_partition_index(index)
                .with_high_watermark(77)
                .with_last_stable_offset(66)
                .with_log_start_offset(5)
                .with_aborted_transactions(lists_aborted.then(Vec::new))
                .with_records(Some(Bytes::new()))
        });
        let aborted =
            AbortedTransaction::default().with_producer_id(11.into()).with_first_offset(6);
        all[1].aborted_transactions = lists_aborted.then(|| vec![aborted]);
        all[1].records = Some(vec![7; bytes].into());
        all[2].diverging_epoch = EpochEndOffset::default().with_epoch(3).with_end_offset(4);
        all[3].preferred_read_replica.0 = if version < 11 { -1 } else { 2 };
        all[4].error_code = if version < 6 { 6 } else { 56 };
        all[4].current_leader =
            LeaderIdAndEpoch::default().with_leader_id(3.into()).with_leader_epoch(8);
        let topics = all.chunks(3).zip(0..).map(|(partitions, at)| {
            let topic = FetchableTopicResponse::default().with_topic(name(at));
            topic.with_topic_id(Uuid::from_u128(at.into())).with_partitions(partitions.to_vec())
        });
        let mut out = BytesMut::new();
        FetchResponse::default()
            .with_session_id(if version < 7 { 0 } else { 9 })
            .with_responses(topics.collect())
            .with_node_endpoints(Vec::from_iter((version >= 16).then(|| endpoint.clone())))
            .encode(&mut out, version)
            .unwrap();
        out
    }

    #[test]
    fn the_bytes_are_those_of_kafka_protocol_in_every_version() {
        let host = StrBytes::from_string("h".repeat(200));
        let endpoint = NodeEndpoint::default().with_node_id(3.into()).with_host(host);
        for version in 4..=18 {
            for (lists_aborted, bytes) in [(false, 2), (true, 300), (false, 2 * COPIED_BYTES_MAX)] {
                let ours = encoded(version, lists_aborted, bytes, &endpoint);
                assert_eq!(
                    ours,
                    expected(version, lists_aborted, bytes, &endpoint),
                    "version {version}"
                );
            }
        }
    }
}

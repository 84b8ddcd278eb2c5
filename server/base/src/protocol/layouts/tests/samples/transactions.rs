//! The transaction requests.

use bytes::Bytes;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiKey, DescribeTransactionsRequest,
    EndTxnRequest, ListTransactionsRequest, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::Encodable;

use super::{Sample, decode_as, encode, text, topic};

/// How many bytes kafka-protocol reads of a body.
pub(super) fn decode(key: ApiKey, version: i16, body: &Bytes) -> Result<usize, String> {
    match key {
        ApiKey::AddPartitionsToTxn => decode_as::<AddPartitionsToTxnRequest>(version, body),
        ApiKey::AddOffsetsToTxn => decode_as::<AddOffsetsToTxnRequest>(version, body),
        ApiKey::EndTxn => decode_as::<EndTxnRequest>(version, body),
        ApiKey::WriteTxnMarkers => decode_as::<WriteTxnMarkersRequest>(version, body),
        ApiKey::TxnOffsetCommit => decode_as::<TxnOffsetCommitRequest>(version, body),
        ApiKey::DescribeTransactions => decode_as::<DescribeTransactionsRequest>(version, body),
        ApiKey::ListTransactions => decode_as::<ListTransactionsRequest>(version, body),
        _ => panic!("no decoder of {key:?}"),
    }
}

impl Sample {
    pub(super) fn transactions(&self, key: ApiKey) -> Vec<Bytes> {
        match key {
            ApiKey::AddPartitionsToTxn => self.add_partitions_to_txn(),
            ApiKey::AddOffsetsToTxn => self.full_and_empty(
                &AddOffsetsToTxnRequest::default()
                    .with_transactional_id(text("tx").into())
                    .with_group_id(text("group").into())
                    .with_unknown_tagged_fields(self.tags(3)),
            ),
            ApiKey::EndTxn => self.full_and_empty(
                &EndTxnRequest::default()
                    .with_transactional_id(text("tx").into())
                    .with_committed(true)
                    .with_unknown_tagged_fields(self.tags(3)),
            ),
            ApiKey::WriteTxnMarkers => self.write_txn_markers(),
            ApiKey::TxnOffsetCommit => self.txn_offset_commit(),
            ApiKey::DescribeTransactions => self.full_and_empty(
                &DescribeTransactionsRequest::default()
                    .with_transactional_ids(vec![text("tx").into(), text("").into()])
                    .with_unknown_tagged_fields(self.tags(0)),
            ),
            ApiKey::ListTransactions => self.full_and_empty(
                &ListTransactionsRequest::default()
                    .with_state_filters(vec![text("Ongoing"), text("")])
                    .with_producer_id_filters(vec![7.into(), 8.into()])
                    .with_duration_filter(self.since(1, 1_000, -1))
                    .with_transactional_id_pattern(self.since(2, Some(text("tx.*")), None))
                    .with_unknown_tagged_fields(self.tags(0)),
            ),
            _ => panic!("no sample of {key:?}"),
        }
    }

    pub(super) fn full_and_empty<T: Encodable + Default>(&self, full: &T) -> Vec<Bytes> {
        vec![encode(full, self.version), encode(&T::default(), self.version)]
    }

    fn add_partitions_to_txn(&self) -> Vec<Bytes> {
        let added = AddPartitionsToTxnTopic::default()
            .with_name(topic("t"))
            .with_partitions(vec![0, 3])
            .with_unknown_tagged_fields(self.tags(3));
        let topics = vec![added, AddPartitionsToTxnTopic::default()];
        let request = AddPartitionsToTxnRequest::default().with_unknown_tagged_fields(self.tags(3));
        if self.version < 4 {
            let request = request.with_v3_and_below_transactional_id(text("tx").into());
            return self.full_and_empty(&request.with_v3_and_below_topics(topics));
        }
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(text("tx").into())
            .with_verify_only(true)
            .with_topics(topics)
            .with_unknown_tagged_fields(self.tags(3));
        let transactions = vec![transaction, AddPartitionsToTxnTransaction::default()];
        self.full_and_empty(&request.with_transactions(transactions))
    }

    fn write_txn_markers(&self) -> Vec<Bytes> {
        let marked = WritableTxnMarkerTopic::default()
            .with_name(topic("t"))
            .with_partition_indexes(vec![0, 3])
            .with_unknown_tagged_fields(self.tags(1));
        let marker = WritableTxnMarker::default()
            .with_topics(vec![marked, WritableTxnMarkerTopic::default()])
            .with_coordinator_epoch(5)
            .with_unknown_tagged_fields(self.tags(1));
        self.full_and_empty(
            &WriteTxnMarkersRequest::default()
                .with_markers(vec![marker, WritableTxnMarker::default()])
                .with_unknown_tagged_fields(self.tags(1)),
        )
    }

    fn txn_offset_commit(&self) -> Vec<Bytes> {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_committed_offset(9)
            .with_committed_leader_epoch(self.since(2, 4, -1))
            .with_committed_metadata(Some(text("note")))
            .with_unknown_tagged_fields(self.tags(3));
        let null = TxnOffsetCommitRequestPartition::default().with_committed_metadata(None);
        let committed = TxnOffsetCommitRequestTopic::default()
            .with_name(topic("t"))
            .with_partitions(vec![partition, null])
            .with_unknown_tagged_fields(self.tags(3));
        self.full_and_empty(
            &TxnOffsetCommitRequest::default()
                .with_transactional_id(text("tx").into())
                .with_group_id(text("group").into())
                .with_member_id(self.since(3, text("member"), text("")))
                .with_group_instance_id(self.since(3, Some(text("instance")), None))
                .with_topics(vec![committed, TxnOffsetCommitRequestTopic::default()])
                .with_unknown_tagged_fields(self.tags(3)),
        )
    }
}

//! The layouts of the transaction requests.

use kafka_protocol::messages::ApiKey;

use super::super::layout::{BOOLEAN, INT16, INT32, INT64, Kind, Layout, Request, field, layout};

/// These requests.
pub(super) static REQUESTS: &[Request] = &[
    Request {
        key: ApiKey::EndTxn,
        versions: 0..=5,
        flexible: 3,
        body: layout(&[
            field("transactional_id", Kind::String),
            field("producer_id", INT64),
            field("producer_epoch", INT16),
            field("committed", BOOLEAN),
        ]),
    },
    Request {
        key: ApiKey::AddPartitionsToTxn,
        versions: 0..=5,
        flexible: 3,
        body: layout(&[
            field("transactions", Kind::Array(&Kind::Struct(&TRANSACTION))).since(4),
            field("transactional_id", Kind::String).until(3),
            field("producer_id", INT64).until(3),
            field("producer_epoch", INT16).until(3),
            field("topics", Kind::Array(&Kind::Struct(&TOPIC))).until(3),
        ]),
    },
    Request {
        key: ApiKey::AddOffsetsToTxn,
        versions: 0..=4,
        flexible: 3,
        body: layout(&[
            field("transactional_id", Kind::String),
            field("producer_id", INT64),
            field("producer_epoch", INT16),
            field("group_id", Kind::String),
        ]),
    },
    Request {
        key: ApiKey::TxnOffsetCommit,
        versions: 0..=5,
        flexible: 3,
        body: layout(&[
            field("transactional_id", Kind::String),
            field("group_id", Kind::String),
            field("producer_id", INT64),
            field("producer_epoch", INT16),
            field("generation_id", INT32).since(3),
            field("member_id", Kind::String).since(3),
            field("group_instance_id", Kind::NullableString).since(3),
            field("topics", Kind::Array(&Kind::Struct(&COMMITTED_TOPIC))),
        ]),
    },
    Request {
        key: ApiKey::WriteTxnMarkers,
        versions: 1..=1,
        flexible: 1,
        body: layout(&[field("markers", Kind::Array(&Kind::Struct(&MARKER)))]),
    },
    Request {
        key: ApiKey::DescribeTransactions,
        versions: 0..=0,
        flexible: 0,
        body: layout(&[field("transactional_ids", Kind::Array(&Kind::String))]),
    },
    Request {
        key: ApiKey::ListTransactions,
        versions: 0..=2,
        flexible: 0,
        body: layout(&[
            field("state_filters", Kind::Array(&Kind::String)),
            field("producer_id_filters", Kind::Array(&INT64)),
            field("duration_filter", INT64).since(1),
            field("transactional_id_pattern", Kind::NullableString).since(2),
        ]),
    },
];

static TOPIC: Layout =
    layout(&[field("name", Kind::String), field("partitions", Kind::Array(&INT32))]);

static TRANSACTION: Layout = layout(&[
    field("transactional_id", Kind::String),
    field("producer_id", INT64),
    field("producer_epoch", INT16),
    field("verify_only", BOOLEAN),
    field("topics", Kind::Array(&Kind::Struct(&TOPIC))),
]);

static COMMITTED_TOPIC: Layout = layout(&[
    field("name", Kind::String),
    field("partitions", Kind::Array(&Kind::Struct(&COMMITTED_PARTITION))),
]);

static COMMITTED_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("committed_offset", INT64),
    field("committed_leader_epoch", INT32).since(2),
    field("committed_metadata", Kind::NullableString),
]);

static MARKER: Layout = layout(&[
    field("producer_id", INT64),
    field("producer_epoch", INT16),
    field("transaction_result", BOOLEAN),
    field("topics", Kind::Array(&Kind::Struct(&TOPIC))),
    field("coordinator_epoch", INT32),
]);

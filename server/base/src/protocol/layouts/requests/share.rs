//! The layouts of the share group requests (KIP-932).

use kafka_protocol::messages::ApiKey;

use super::super::layout::{
    BOOLEAN, INT8, INT32, INT64, Kind, Layout, Request, UUID, field, layout,
};

/// These requests.
pub(super) static REQUESTS: &[Request] = &[
    Request {
        key: ApiKey::ShareFetch,
        versions: 1..=2,
        flexible: 0,
        body: layout(&[
            field("group_id", Kind::NullableString),
            field("member_id", Kind::NullableString),
            field("share_session_epoch", INT32),
            field("max_wait_ms", INT32),
            field("min_bytes", INT32),
            field("max_bytes", INT32),
            field("max_records", INT32),
            field("batch_size", INT32),
            field("share_acquire_mode", INT8).since(2),
            field("is_renew_ack", BOOLEAN).since(2),
            field("topics", Kind::Array(&Kind::Struct(&TOPIC))),
            field("forgotten_topics_data", Kind::Array(&Kind::Struct(&FORGOTTEN_TOPIC))),
        ]),
    },
    Request {
        key: ApiKey::ShareAcknowledge,
        versions: 1..=2,
        flexible: 0,
        body: layout(&[
            field("group_id", Kind::NullableString),
            field("member_id", Kind::NullableString),
            field("share_session_epoch", INT32),
            field("is_renew_ack", BOOLEAN).since(2),
            field("topics", Kind::Array(&Kind::Struct(&TOPIC))),
        ]),
    },
    Request {
        key: ApiKey::ShareGroupHeartbeat,
        versions: 1..=1,
        flexible: 0,
        body: layout(&[
            field("group_id", Kind::String),
            field("member_id", Kind::String),
            field("member_epoch", INT32),
            field("rack_id", Kind::NullableString),
            field("subscribed_topic_names", Kind::NullableArray(&Kind::String)),
        ]),
    },
    Request {
        key: ApiKey::ShareGroupDescribe,
        versions: 1..=1,
        flexible: 0,
        body: layout(&[
            field("group_ids", Kind::Array(&Kind::String)),
            field("include_authorized_operations", BOOLEAN),
        ]),
    },
    Request {
        key: ApiKey::DescribeShareGroupOffsets,
        versions: 0..=1,
        flexible: 0,
        body: layout(&[field("groups", Kind::Array(&Kind::Struct(&DESCRIBED_GROUP)))]),
    },
    Request {
        key: ApiKey::AlterShareGroupOffsets,
        versions: 0..=0,
        flexible: 0,
        body: layout(&[
            field("group_id", Kind::String),
            field("topics", Kind::Array(&Kind::Struct(&ALTERED_TOPIC))),
        ]),
    },
    Request {
        key: ApiKey::DeleteShareGroupOffsets,
        versions: 0..=0,
        flexible: 0,
        body: layout(&[
            field("group_id", Kind::String),
            field("topics", Kind::Array(&Kind::Struct(&DELETED_TOPIC))),
        ]),
    },
];

static TOPIC: Layout =
    layout(&[field("topic_id", UUID), field("partitions", Kind::Array(&Kind::Struct(&PARTITION)))]);

static PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("acknowledgement_batches", Kind::Array(&Kind::Struct(&ACKNOWLEDGEMENT_BATCH))),
]);

static ACKNOWLEDGEMENT_BATCH: Layout = layout(&[
    field("first_offset", INT64),
    field("last_offset", INT64),
    // An array of INT8 has the same encoding, and is decoded as a slice of the request.
    field("acknowledge_types", Kind::Bytes),
]);

static FORGOTTEN_TOPIC: Layout =
    layout(&[field("topic_id", UUID), field("partitions", Kind::Array(&INT32))]);

static DESCRIBED_GROUP: Layout = layout(&[
    field("group_id", Kind::String),
    field("topics", Kind::NullableArray(&Kind::Struct(&DESCRIBED_TOPIC))),
]);

static DESCRIBED_TOPIC: Layout =
    layout(&[field("topic_name", Kind::String), field("partitions", Kind::Array(&INT32))]);

static ALTERED_TOPIC: Layout = layout(&[
    field("topic_name", Kind::String),
    field("partitions", Kind::Array(&Kind::Struct(&ALTERED_PARTITION))),
]);

static ALTERED_PARTITION: Layout =
    layout(&[field("partition_index", INT32), field("start_offset", INT64)]);

static DELETED_TOPIC: Layout = layout(&[field("topic_name", Kind::String)]);

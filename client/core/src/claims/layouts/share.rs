//! The layouts of the responses about share groups (KIP-932).

use super::groups::ASSIGNMENT;
use super::{
    Array, INT16, INT32, INT64, Kind, Layout, Response, Struct, TEXT, TEXTS, UUID, field, layout,
    response,
};

pub(crate) static FETCH: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("acquisition_lock_timeout_ms", INT32),
        field("responses", Array(&Struct(&FETCHED_TOPIC))),
        field("node_endpoints", Array(&Struct(&ENDPOINT))),
    ],
);

static FETCHED_TOPIC: Layout =
    layout(&[field("topic_id", UUID), field("partitions", Array(&Struct(&FETCHED_PARTITION)))]);

static FETCHED_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("error_code", INT16),
    field("error_message", TEXT),
    field("acknowledge_error_code", INT16),
    field("acknowledge_error_message", TEXT),
    field("current_leader", Struct(&LEADER)),
    field("records", Kind::NullableBytes),
    field("acquired_records", Array(&Struct(&ACQUIRED))),
]);

static ACQUIRED: Layout = layout(&[
    field("first_offset", INT64),
    field("last_offset", INT64),
    field("delivery_count", INT16),
]);

static LEADER: Layout = layout(&[field("leader_id", INT32), field("leader_epoch", INT32)]);

static ENDPOINT: Layout = layout(&[
    field("node_id", INT32),
    field("host", TEXT),
    field("port", INT32),
    field("rack", TEXT),
]);

pub(crate) static ACKNOWLEDGE: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("acquisition_lock_timeout_ms", INT32).since(2),
        field("responses", Array(&Struct(&ACKNOWLEDGED_TOPIC))),
        field("node_endpoints", Array(&Struct(&ENDPOINT))),
    ],
);

static ACKNOWLEDGED_TOPIC: Layout = layout(&[
    field("topic_id", UUID),
    field("partitions", Array(&Struct(&ACKNOWLEDGED_PARTITION))),
]);

static ACKNOWLEDGED_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("error_code", INT16),
    field("error_message", TEXT),
    field("current_leader", Struct(&LEADER)),
]);

pub(crate) static DESCRIBE: Response =
    response(0, &[field("throttle_time_ms", INT32), field("groups", Array(&Struct(&GROUP)))]);

static GROUP: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", TEXT),
    field("group_id", TEXT),
    field("group_state", TEXT),
    field("group_epoch", INT32),
    field("assignment_epoch", INT32),
    field("assignor_name", TEXT),
    field("members", Array(&Struct(&MEMBER))),
    field("authorized_operations", INT32),
]);

static MEMBER: Layout = layout(&[
    field("member_id", TEXT),
    field("rack_id", TEXT),
    field("member_epoch", INT32),
    field("client_id", TEXT),
    field("client_host", TEXT),
    field("subscribed_topic_names", TEXTS),
    field("assignment", Struct(&ASSIGNMENT)),
]);

pub(crate) static DESCRIBE_OFFSETS: Response = response(
    0,
    &[field("throttle_time_ms", INT32), field("groups", Array(&Struct(&GROUP_OFFSETS)))],
);

static GROUP_OFFSETS: Layout = layout(&[
    field("group_id", TEXT),
    field("topics", Array(&Struct(&TOPIC_OFFSETS))),
    field("error_code", INT16),
    field("error_message", TEXT),
]);

static TOPIC_OFFSETS: Layout = layout(&[
    field("topic_name", TEXT),
    field("topic_id", UUID),
    field("partitions", Array(&Struct(&PARTITION_OFFSET))),
]);

static PARTITION_OFFSET: Layout = layout(&[
    field("partition_index", INT32),
    field("start_offset", INT64),
    field("leader_epoch", INT32),
    field("lag", INT64).since(1),
    field("error_code", INT16),
    field("error_message", TEXT),
]);

pub(crate) static ALTER_OFFSETS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("responses", Array(&Struct(&ALTERED_TOPIC))),
    ],
);

static ALTERED_TOPIC: Layout = layout(&[
    field("topic_name", TEXT),
    field("topic_id", UUID),
    field("partitions", Array(&Struct(&ALTERED_PARTITION))),
]);

static ALTERED_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("error_code", INT16),
    field("error_message", TEXT),
]);

pub(crate) static DELETE_OFFSETS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("responses", Array(&Struct(&DELETED_TOPIC))),
    ],
);

static DELETED_TOPIC: Layout = layout(&[
    field("topic_name", TEXT),
    field("topic_id", UUID),
    field("error_code", INT16),
    field("error_message", TEXT),
]);

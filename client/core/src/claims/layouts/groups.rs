//! The layouts of the responses about groups and what they have committed.

use super::{
    Array, INT8, INT16, INT32, INT64, Kind, Layout, Response, Struct, TEXT, TEXTS, UUID, field,
    layout, response,
};

pub(crate) static FIND_COORDINATOR: Response = response(
    3,
    &[
        field("throttle_time_ms", INT32).since(1),
        field("error_code", INT16),
        field("error_message", TEXT).since(1),
        field("node_id", INT32),
        field("host", TEXT),
        field("port", INT32),
    ],
);

pub(crate) static LIST_GROUPS: Response = response(
    3,
    &[
        field("throttle_time_ms", INT32).since(1),
        field("error_code", INT16),
        field("groups", Array(&Struct(&LISTED_GROUP))),
    ],
);

static LISTED_GROUP: Layout = layout(&[
    field("group_id", TEXT),
    field("protocol_type", TEXT),
    field("group_state", TEXT).since(4),
    field("group_type", TEXT).since(5),
]);

pub(crate) static DESCRIBE_GROUPS: Response = response(
    5,
    &[field("throttle_time_ms", INT32).since(1), field("groups", Array(&Struct(&DESCRIBED_GROUP)))],
);

static DESCRIBED_GROUP: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", TEXT).since(6),
    field("group_id", TEXT),
    field("group_state", TEXT),
    field("protocol_type", TEXT),
    field("protocol_data", TEXT),
    field("members", Array(&Struct(&CLASSIC_MEMBER))),
    field("authorized_operations", INT32).since(3),
]);

static CLASSIC_MEMBER: Layout = layout(&[
    field("member_id", TEXT),
    field("group_instance_id", TEXT).since(4),
    field("client_id", TEXT),
    field("client_host", TEXT),
    field("member_metadata", Kind::NullableBytes),
    field("member_assignment", Kind::NullableBytes),
]);

pub(crate) static CONSUMER_GROUP_DESCRIBE: Response = response(
    0,
    &[field("throttle_time_ms", INT32), field("groups", Array(&Struct(&CONSUMER_GROUP)))],
);

static CONSUMER_GROUP: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", TEXT),
    field("group_id", TEXT),
    field("group_state", TEXT),
    field("group_epoch", INT32),
    field("assignment_epoch", INT32),
    field("assignor_name", TEXT),
    field("members", Array(&Struct(&CONSUMER_MEMBER))),
    field("authorized_operations", INT32),
]);

static CONSUMER_MEMBER: Layout = layout(&[
    field("member_id", TEXT),
    field("instance_id", TEXT),
    field("rack_id", TEXT),
    field("member_epoch", INT32),
    field("client_id", TEXT),
    field("client_host", TEXT),
    field("subscribed_topic_names", TEXTS),
    field("subscribed_topic_regex", TEXT),
    field("assignment", Struct(&ASSIGNMENT)),
    field("target_assignment", Struct(&ASSIGNMENT)),
    field("member_type", INT8).since(1),
]);

pub(super) static ASSIGNMENT: Layout =
    layout(&[field("topic_partitions", Array(&Struct(&ASSIGNED_TOPIC)))]);

static ASSIGNED_TOPIC: Layout = layout(&[
    field("topic_id", UUID),
    field("topic_name", TEXT),
    field("partitions", Array(&INT32)),
]);

pub(crate) static DELETE_GROUPS: Response = response(
    2,
    &[field("throttle_time_ms", INT32), field("results", Array(&Struct(&DELETED_GROUP)))],
);

static DELETED_GROUP: Layout = layout(&[field("group_id", TEXT), field("error_code", INT16)]);

pub(crate) static OFFSET_FETCH: Response = response(
    6,
    &[
        field("throttle_time_ms", INT32).since(3),
        field("topics", Array(&Struct(&COMMITTED_TOPIC))),
        field("error_code", INT16).since(2),
    ],
);

static COMMITTED_TOPIC: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&COMMITTED)))]);

static COMMITTED: Layout = layout(&[
    field("partition_index", INT32),
    field("committed_offset", INT64),
    field("committed_leader_epoch", INT32).since(5),
    field("metadata", TEXT),
    field("error_code", INT16),
]);

pub(crate) static OFFSET_COMMIT: Response = response(
    8,
    &[field("throttle_time_ms", INT32).since(3), field("topics", Array(&Struct(&OFFSETS_TOPIC)))],
);

pub(crate) static OFFSET_DELETE: Response = response(
    i16::MAX,
    &[
        field("error_code", INT16),
        field("throttle_time_ms", INT32),
        field("topics", Array(&Struct(&OFFSETS_TOPIC))),
    ],
);

static OFFSETS_TOPIC: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&OFFSETS_PARTITION)))]);

static OFFSETS_PARTITION: Layout =
    layout(&[field("partition_index", INT32), field("error_code", INT16)]);

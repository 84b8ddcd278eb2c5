//! The layouts of the responses to members of groups.

use super::{
    Array, BOOLEAN, INT16, INT32, Kind, Layout, Response, Struct, TEXT, UUID, field, layout,
    response,
};

pub(crate) static JOIN_GROUP: Response = response(
    6,
    &[
        field("throttle_time_ms", INT32).since(2),
        field("error_code", INT16),
        field("generation_id", INT32),
        field("protocol_type", TEXT).since(7),
        field("protocol_name", TEXT),
        field("leader", TEXT),
        field("skip_assignment", BOOLEAN).since(9),
        field("member_id", TEXT),
        field("members", Array(&Struct(&JOINED_MEMBER))),
    ],
);

static JOINED_MEMBER: Layout = layout(&[
    field("member_id", TEXT),
    field("group_instance_id", TEXT).since(5),
    field("metadata", Kind::NullableBytes),
]);

pub(crate) static SYNC_GROUP: Response = response(
    4,
    &[
        field("throttle_time_ms", INT32).since(1),
        field("error_code", INT16),
        field("protocol_type", TEXT).since(5),
        field("protocol_name", TEXT).since(5),
        field("assignment", Kind::NullableBytes),
    ],
);

pub(crate) static HEARTBEAT: Response =
    response(4, &[field("throttle_time_ms", INT32).since(1), field("error_code", INT16)]);

pub(crate) static LEAVE_GROUP: Response = response(
    4,
    &[
        field("throttle_time_ms", INT32).since(1),
        field("error_code", INT16),
        field("members", Array(&Struct(&LEFT_MEMBER))).since(3),
    ],
);

static LEFT_MEMBER: Layout = layout(&[
    field("member_id", TEXT),
    field("group_instance_id", TEXT),
    field("error_code", INT16),
]);

pub(crate) static CONSUMER_GROUP_HEARTBEAT: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("member_id", TEXT),
        field("member_epoch", INT32),
        field("heartbeat_interval_ms", INT32),
        field("assignment", Kind::NullableStruct(&ASSIGNMENT)),
    ],
);

static ASSIGNMENT: Layout = layout(&[field("topic_partitions", Array(&Struct(&ASSIGNED_TOPIC)))]);

static ASSIGNED_TOPIC: Layout =
    layout(&[field("topic_id", UUID), field("partitions", Array(&INT32))]);

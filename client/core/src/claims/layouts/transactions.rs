//! The layouts of the responses about transactions.

use super::{
    Array, INT16, INT32, INT64, Layout, Response, Struct, TEXT, TEXTS, field, layout, response,
};

pub(crate) static ADD_PARTITIONS_TO_TXN: Response = response(
    3,
    &[field("throttle_time_ms", INT32), field("results", Array(&Struct(&TOPIC_RESULT)))],
);

static TOPIC_RESULT: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&PARTITION_RESULT)))]);

static PARTITION_RESULT: Layout =
    layout(&[field("partition_index", INT32), field("error_code", INT16)]);

pub(crate) static ADD_OFFSETS_TO_TXN: Response =
    response(3, &[field("throttle_time_ms", INT32), field("error_code", INT16)]);

pub(crate) static TXN_OFFSET_COMMIT: Response = response(
    3,
    &[field("throttle_time_ms", INT32), field("topics", Array(&Struct(&TOPIC_RESULT)))],
);

pub(crate) static END_TXN: Response = response(
    3,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("producer_id", INT64).since(5),
        field("producer_epoch", INT16).since(5),
    ],
);

pub(crate) static WRITE_TXN_MARKERS: Response =
    response(1, &[field("markers", Array(&Struct(&MARKER_RESULT)))]);

static MARKER_RESULT: Layout =
    layout(&[field("producer_id", INT64), field("topics", Array(&Struct(&TOPIC_RESULT)))]);

pub(crate) static LIST_TRANSACTIONS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("unknown_state_filters", TEXTS),
        field("transaction_states", Array(&Struct(&LISTED_TRANSACTION))),
    ],
);

static LISTED_TRANSACTION: Layout = layout(&[
    field("transactional_id", TEXT),
    field("producer_id", INT64),
    field("transaction_state", TEXT),
]);

pub(crate) static DESCRIBE_TRANSACTIONS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("transaction_states", Array(&Struct(&DESCRIBED_TRANSACTION))),
    ],
);

static DESCRIBED_TRANSACTION: Layout = layout(&[
    field("error_code", INT16),
    field("transactional_id", TEXT),
    field("transaction_state", TEXT),
    field("transaction_timeout_ms", INT32),
    field("transaction_start_time_ms", INT64),
    field("producer_id", INT64),
    field("producer_epoch", INT16),
    field("topics", Array(&Struct(&TRANSACTION_TOPIC))),
]);

static TRANSACTION_TOPIC: Layout =
    layout(&[field("topic", TEXT), field("partitions", Array(&INT32))]);

pub(crate) static DESCRIBE_PRODUCERS: Response = response(
    0,
    &[field("throttle_time_ms", INT32), field("topics", Array(&Struct(&PRODUCERS_TOPIC)))],
);

static PRODUCERS_TOPIC: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&PRODUCERS_PARTITION)))]);

static PRODUCERS_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("error_code", INT16),
    field("error_message", TEXT),
    field("active_producers", Array(&Struct(&PRODUCER))),
]);

static PRODUCER: Layout = layout(&[
    field("producer_id", INT64),
    field("producer_epoch", INT32),
    field("last_sequence", INT32),
    field("last_timestamp", INT64),
    field("coordinator_epoch", INT32),
    field("current_txn_start_offset", INT64),
]);

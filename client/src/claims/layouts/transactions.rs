//! The layouts of the responses about transactions.

use super::{INT16, INT32, INT64, Kind, Layout, Response, field, layout, response};

pub(crate) static ADD_PARTITIONS_TO_TXN: Response =
    response(3, &[field("throttle_time_ms", INT32), field("results", Kind::Array(&TOPIC_RESULT))]);

static TOPIC_RESULT: Layout =
    layout(&[field("name", Kind::Text), field("partitions", Kind::Array(&PARTITION_RESULT))]);

static PARTITION_RESULT: Layout =
    layout(&[field("partition_index", INT32), field("error_code", INT16)]);

pub(crate) static ADD_OFFSETS_TO_TXN: Response =
    response(3, &[field("throttle_time_ms", INT32), field("error_code", INT16)]);

pub(crate) static TXN_OFFSET_COMMIT: Response =
    response(3, &[field("throttle_time_ms", INT32), field("topics", Kind::Array(&TOPIC_RESULT))]);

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
    response(1, &[field("markers", Kind::Array(&MARKER_RESULT))]);

static MARKER_RESULT: Layout =
    layout(&[field("producer_id", INT64), field("topics", Kind::Array(&TOPIC_RESULT))]);

pub(crate) static LIST_TRANSACTIONS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("unknown_state_filters", Kind::Texts),
        field("transaction_states", Kind::Array(&LISTED_TRANSACTION)),
    ],
);

static LISTED_TRANSACTION: Layout = layout(&[
    field("transactional_id", Kind::Text),
    field("producer_id", INT64),
    field("transaction_state", Kind::Text),
]);

pub(crate) static DESCRIBE_TRANSACTIONS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("transaction_states", Kind::Array(&DESCRIBED_TRANSACTION)),
    ],
);

static DESCRIBED_TRANSACTION: Layout = layout(&[
    field("error_code", INT16),
    field("transactional_id", Kind::Text),
    field("transaction_state", Kind::Text),
    field("transaction_timeout_ms", INT32),
    field("transaction_start_time_ms", INT64),
    field("producer_id", INT64),
    field("producer_epoch", INT16),
    field("topics", Kind::Array(&TRANSACTION_TOPIC)),
]);

static TRANSACTION_TOPIC: Layout =
    layout(&[field("topic", Kind::Text), field("partitions", Kind::Numbers(4))]);

pub(crate) static DESCRIBE_PRODUCERS: Response = response(
    0,
    &[field("throttle_time_ms", INT32), field("topics", Kind::Array(&PRODUCERS_TOPIC))],
);

static PRODUCERS_TOPIC: Layout =
    layout(&[field("name", Kind::Text), field("partitions", Kind::Array(&PRODUCERS_PARTITION))]);

static PRODUCERS_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("error_code", INT16),
    field("error_message", Kind::Text),
    field("active_producers", Kind::Array(&PRODUCER)),
]);

static PRODUCER: Layout = layout(&[
    field("producer_id", INT64),
    field("producer_epoch", INT32),
    field("last_sequence", INT32),
    field("last_timestamp", INT64),
    field("coordinator_epoch", INT32),
    field("current_txn_start_offset", INT64),
]);

//! The layout of every response that this client reads, a line a field, up to the newest version it asks for.
//!
//! Source: Kafka's message definitions, and what kafka-protocol's decoders read.
//!
//! Not here: those about groups (`layouts/groups.rs`), of what their members ask (`layouts/members.rs`), and about
//! transactions (`layouts/transactions.rs`).

pub(crate) mod admin_security;
pub(crate) mod groups;
pub(crate) mod members;
pub(crate) mod quotas;
pub(crate) mod sasl;
pub(crate) mod share;
pub(crate) mod transactions;

// Every string and array counts as nullable: kafka-protocol refuses a misplaced null itself.
use jangbu_wire::layout::Kind::{self, NullableArray as Array, Struct};
use jangbu_wire::layout::{
    BOOLEAN, Field, INT8, INT16, INT32, INT64, Layout, Malformed, Tagged, UUID, Walker, field,
    layout,
};

const TEXT: Kind = Kind::NullableString;
const TEXTS: Kind = Array(&TEXT);

/// A whole response.
#[derive(Debug)]
pub(crate) struct Response {
    /// The first flexible version.
    pub(super) flexible: i16,
    /// Whether the header of a flexible version is flexible, too; that of ApiVersions never is (KIP-511).
    pub(super) tagged_header: bool,
    pub(super) body: Layout,
}

impl Response {
    pub(super) fn walk(&self, walker: &mut Walker<'_>) -> Result<(), Malformed> {
        walker.response_header(self.tagged_header)?;
        walker.layout(&self.body)
    }

    pub(super) fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible
    }
}

const fn response(flexible: i16, fields: &'static [Field]) -> Response {
    Response { flexible, tagged_header: true, body: layout(fields) }
}

pub(crate) static API_VERSIONS: Response = Response {
    flexible: 3,
    tagged_header: false,
    body: Layout {
        fields: &[
            field("error_code", INT16),
            field("api_keys", Array(&Struct(&VERSION_RANGE))),
            field("throttle_time_ms", INT32).since(1),
        ],
        tagged: &[
            Tagged { tag: 0, field: field("supported_features", Array(&Struct(&FEATURE))) },
            Tagged { tag: 1, field: field("finalized_features_epoch", INT64) },
            Tagged { tag: 2, field: field("finalized_features", Array(&Struct(&FEATURE))) },
            Tagged { tag: 3, field: field("zk_migration_ready", BOOLEAN) },
        ],
    },
};

static VERSION_RANGE: Layout =
    layout(&[field("api_key", INT16), field("min_version", INT16), field("max_version", INT16)]);

static FEATURE: Layout =
    layout(&[field("name", TEXT), field("one_version", INT16), field("other_version", INT16)]);

pub(crate) static METADATA: Response = response(
    9,
    &[
        field("throttle_time_ms", INT32).since(3),
        field("brokers", Array(&Struct(&BROKER))),
        field("cluster_id", TEXT).since(2),
        field("controller_id", INT32).since(1),
        field("topics", Array(&Struct(&METADATA_TOPIC))),
        field("cluster_authorized_operations", INT32).since(8).until(10),
    ],
);

static BROKER: Layout = layout(&[
    field("node_id", INT32),
    field("host", TEXT),
    field("port", INT32),
    field("rack", TEXT).since(1),
]);

static METADATA_TOPIC: Layout = layout(&[
    field("error_code", INT16),
    field("name", TEXT),
    field("topic_id", UUID).since(10),
    field("is_internal", BOOLEAN).since(1),
    field("partitions", Array(&Struct(&METADATA_PARTITION))),
    field("topic_authorized_operations", INT32).since(8),
]);

static METADATA_PARTITION: Layout = layout(&[
    field("error_code", INT16),
    field("partition_index", INT32),
    field("leader_id", INT32),
    field("leader_epoch", INT32).since(7),
    field("replica_nodes", Array(&INT32)),
    field("isr_nodes", Array(&INT32)),
    field("offline_replicas", Array(&INT32)).since(5),
]);

pub(crate) static PRODUCE: Response = Response {
    flexible: 9,
    tagged_header: true,
    body: Layout {
        fields: &[
            field("responses", Array(&Struct(&PRODUCED_TOPIC))),
            field("throttle_time_ms", INT32),
        ],
        tagged: &[Tagged {
            tag: 0,
            field: field("node_endpoints", Array(&Struct(&ENDPOINT))).since(10),
        }],
    },
};

static PRODUCED_TOPIC: Layout = layout(&[
    field("name", TEXT),
    field("partition_responses", Array(&Struct(&PRODUCED_PARTITION))),
]);

static PRODUCED_PARTITION: Layout = Layout {
    fields: &[
        field("index", INT32),
        field("error_code", INT16),
        field("base_offset", INT64),
        field("log_append_time_ms", INT64),
        field("log_start_offset", INT64).since(5),
        field("record_errors", Array(&Struct(&RECORD_ERROR))).since(8),
        field("error_message", TEXT).since(8),
    ],
    tagged: &[Tagged { tag: 0, field: field("current_leader", Struct(&LEADER)).since(10) }],
};

static RECORD_ERROR: Layout =
    layout(&[field("batch_index", INT32), field("batch_index_error_message", TEXT)]);

static LEADER: Layout = layout(&[field("leader_id", INT32), field("leader_epoch", INT32)]);

static ENDPOINT: Layout = layout(&[
    field("node_id", INT32),
    field("host", TEXT),
    field("port", INT32),
    field("rack", TEXT),
]);

pub(crate) static FETCH: Response = response(
    12,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16).since(7),
        field("session_id", INT32).since(7),
        field("responses", Array(&Struct(&FETCHED_TOPIC))),
    ],
);

static FETCHED_TOPIC: Layout = layout(&[
    field("topic", TEXT).until(12),
    field("topic_id", UUID).since(13),
    field("partitions", Array(&Struct(&FETCHED_PARTITION))),
]);

static FETCHED_PARTITION: Layout = Layout {
    fields: &[
        field("partition_index", INT32),
        field("error_code", INT16),
        field("high_watermark", INT64),
        field("last_stable_offset", INT64),
        field("log_start_offset", INT64).since(5),
        field("aborted_transactions", Array(&Struct(&ABORTED))),
        field("preferred_read_replica", INT32).since(11),
        field("records", Kind::NullableBytes),
    ],
    tagged: &[
        Tagged { tag: 0, field: field("diverging_epoch", Struct(&EPOCH_END)) },
        Tagged { tag: 1, field: field("current_leader", Struct(&LEADER)) },
        Tagged { tag: 2, field: field("snapshot_id", Struct(&SNAPSHOT)) },
    ],
};

static ABORTED: Layout = layout(&[field("producer_id", INT64), field("first_offset", INT64)]);
static EPOCH_END: Layout = layout(&[field("epoch", INT32), field("end_offset", INT64)]);
static SNAPSHOT: Layout = layout(&[field("end_offset", INT64), field("epoch", INT32)]);

pub(crate) static LIST_OFFSETS: Response = response(
    6,
    &[field("throttle_time_ms", INT32).since(2), field("topics", Array(&Struct(&LISTED_TOPIC)))],
);

static LISTED_TOPIC: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&LISTED_PARTITION)))]);

static LISTED_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("error_code", INT16),
    field("timestamp", INT64),
    field("offset", INT64),
    field("leader_epoch", INT32).since(4),
]);

pub(crate) static OFFSET_FOR_LEADER_EPOCH: Response =
    response(4, &[field("throttle_time_ms", INT32), field("topics", Array(&Struct(&EPOCH_TOPIC)))]);

static EPOCH_TOPIC: Layout =
    layout(&[field("topic", TEXT), field("partitions", Array(&Struct(&EPOCH_PARTITION)))]);

static EPOCH_PARTITION: Layout = layout(&[
    field("error_code", INT16),
    field("partition", INT32),
    field("leader_epoch", INT32),
    field("end_offset", INT64),
]);

pub(crate) static INIT_PRODUCER_ID: Response = response(
    2,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("producer_id", INT64),
        field("producer_epoch", INT16),
    ],
);

pub(crate) static CREATE_TOPICS: Response = response(
    5,
    &[field("throttle_time_ms", INT32), field("topics", Array(&Struct(&CREATED_TOPIC)))],
);

static CREATED_TOPIC: Layout = Layout {
    fields: &[
        field("name", TEXT),
        field("topic_id", UUID).since(7),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("num_partitions", INT32).since(5),
        field("replication_factor", INT16).since(5),
        field("configs", Array(&Struct(&CREATED_CONFIG))).since(5),
    ],
    tagged: &[Tagged { tag: 0, field: field("topic_config_error_code", INT16) }],
};

static CREATED_CONFIG: Layout = layout(&[
    field("name", TEXT),
    field("value", TEXT),
    field("read_only", BOOLEAN),
    field("config_source", INT8),
    field("is_sensitive", BOOLEAN),
]);

pub(crate) static DELETE_TOPICS: Response = response(
    4,
    &[field("throttle_time_ms", INT32), field("responses", Array(&Struct(&DELETED_TOPIC)))],
);

static DELETED_TOPIC: Layout = layout(&[
    field("name", TEXT),
    field("error_code", INT16),
    field("error_message", TEXT).since(5),
]);

pub(crate) static CREATE_PARTITIONS: Response = response(
    2,
    &[field("throttle_time_ms", INT32), field("results", Array(&Struct(&GROWN_TOPIC)))],
);

static GROWN_TOPIC: Layout =
    layout(&[field("name", TEXT), field("error_code", INT16), field("error_message", TEXT)]);

pub(crate) static DELETE_RECORDS: Response = response(
    2,
    &[field("throttle_time_ms", INT32), field("topics", Array(&Struct(&TRIMMED_TOPIC)))],
);

static TRIMMED_TOPIC: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&TRIMMED_PARTITION)))]);

static TRIMMED_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("low_watermark", INT64),
    field("error_code", INT16),
]);

pub(crate) static LIST_CONFIG_RESOURCES: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("config_resources", Array(&Struct(&LISTED_RESOURCE))),
    ],
);

static LISTED_RESOURCE: Layout =
    layout(&[field("resource_name", TEXT), field("resource_type", INT8).since(1)]);

pub(crate) static DESCRIBE_CONFIGS: Response =
    response(4, &[field("throttle_time_ms", INT32), field("results", Array(&Struct(&CONFIGURED)))]);

static CONFIGURED: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", TEXT),
    field("resource_type", INT8),
    field("resource_name", TEXT),
    field("configs", Array(&Struct(&CONFIG))),
]);

static CONFIG: Layout = layout(&[
    field("name", TEXT),
    field("value", TEXT),
    field("read_only", BOOLEAN),
    field("config_source", INT8),
    field("is_sensitive", BOOLEAN),
    field("synonyms", Array(&Struct(&SYNONYM))),
    field("config_type", INT8).since(3),
    field("documentation", TEXT).since(3),
]);

static SYNONYM: Layout =
    layout(&[field("name", TEXT), field("value", TEXT), field("source", INT8)]);

pub(crate) static DESCRIBE_LOG_DIRS: Response = response(
    2,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16).since(3),
        field("results", Array(&Struct(&LOG_DIR))),
    ],
);

static LOG_DIR: Layout = layout(&[
    field("error_code", INT16),
    field("log_dir", TEXT),
    field("topics", Array(&Struct(&LOG_DIR_TOPIC))),
    field("total_bytes", INT64).since(4),
    field("usable_bytes", INT64).since(4),
]);

static LOG_DIR_TOPIC: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&LOG_DIR_PARTITION)))]);

static LOG_DIR_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("partition_size", INT64),
    field("offset_lag", INT64),
    field("is_future_key", BOOLEAN),
]);

pub(crate) static DESCRIBE_CLUSTER: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("endpoint_type", INT8).since(1),
        field("cluster_id", TEXT),
        field("controller_id", INT32),
        field("brokers", Array(&Struct(&CLUSTER_BROKER))),
        field("cluster_authorized_operations", INT32),
    ],
);

static CLUSTER_BROKER: Layout = layout(&[
    field("broker_id", INT32),
    field("host", TEXT),
    field("port", INT32),
    field("rack", TEXT),
    field("is_fenced", BOOLEAN).since(2),
]);

pub(crate) static INCREMENTAL_ALTER_CONFIGS: Response =
    response(1, &[field("throttle_time_ms", INT32), field("responses", Array(&Struct(&ALTERED)))]);

static ALTERED: Layout = layout(&[
    field("error_code", INT16),
    field("error_message", TEXT),
    field("resource_type", INT8),
    field("resource_name", TEXT),
]);

pub(crate) static ALTER_PARTITION_REASSIGNMENTS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("allow_replication_factor_change", BOOLEAN).since(1),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("responses", Array(&Struct(&REASSIGNED_TOPIC))),
    ],
);

static REASSIGNED_TOPIC: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&PARTITION_RESULT)))]);

static PARTITION_RESULT: Layout = layout(&[
    field("partition_index", INT32),
    field("error_code", INT16),
    field("error_message", TEXT),
]);

pub(crate) static LIST_PARTITION_REASSIGNMENTS: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("topics", Array(&Struct(&MOVING_TOPIC))),
    ],
);

static MOVING_TOPIC: Layout =
    layout(&[field("name", TEXT), field("partitions", Array(&Struct(&MOVING_PARTITION)))]);

static MOVING_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("replicas", Array(&INT32)),
    field("adding_replicas", Array(&INT32)),
    field("removing_replicas", Array(&INT32)),
]);

pub(crate) static ELECT_LEADERS: Response = response(
    2,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16).since(1),
        field("replica_election_results", Array(&Struct(&ELECTED_TOPIC))),
    ],
);

static ELECTED_TOPIC: Layout =
    layout(&[field("topic", TEXT), field("partition_result", Array(&Struct(&PARTITION_RESULT)))]);

pub(crate) static UNREGISTER_BROKER: Response = response(
    0,
    &[field("throttle_time_ms", INT32), field("error_code", INT16), field("error_message", TEXT)],
);

pub(crate) static UPDATE_FEATURES: Response = response(
    0,
    &[
        field("throttle_time_ms", INT32),
        field("error_code", INT16),
        field("error_message", TEXT),
        field("results", Array(&Struct(&FEATURE_RESULT))).until(1),
    ],
);

static FEATURE_RESULT: Layout = Layout {
    fields: &[field("feature", TEXT), field("error_code", INT16), field("error_message", TEXT)],
    tagged: &[],
};

pub(crate) static DESCRIBE_QUORUM: Response =
    response(0, &[field("error_code", INT16), field("topics", Array(&Struct(&QUORUM_TOPIC)))]);

static QUORUM_TOPIC: Layout =
    layout(&[field("topic_name", TEXT), field("partitions", Array(&Struct(&QUORUM_PARTITION)))]);

static QUORUM_PARTITION: Layout = layout(&[
    field("partition_index", INT32),
    field("error_code", INT16),
    field("leader_id", INT32),
    field("leader_epoch", INT32),
    field("high_watermark", INT64),
    field("current_voters", Array(&Struct(&QUORUM_REPLICA))),
    field("observers", Array(&Struct(&QUORUM_REPLICA))),
]);

static QUORUM_REPLICA: Layout = layout(&[
    field("replica_id", INT32),
    field("log_end_offset", INT64),
    field("last_fetch_timestamp", INT64).since(1),
    field("last_caught_up_timestamp", INT64).since(1),
]);

//! The topics that the coordinators own.

/// Where consumer groups and their offsets are stored, as in Kafka.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Where the schema registry is stored.
pub const SCHEMAS_TOPIC: &str = "__jangbu_schemas";
/// Where the transaction coordinator stores its state, as in Kafka.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// Whether clients may not write to the topic.
pub fn is_internal(topic: &str) -> bool {
    matches!(topic, OFFSETS_TOPIC | SCHEMAS_TOPIC | TRANSACTIONS_TOPIC)
}

//! Maps Avro, Protobuf and JSON Schema to Arrow columns, and follows their evolution.

//! Keeps a topic as an Iceberg table.

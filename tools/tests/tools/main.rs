//! Tests that run the `jangbu` binary, in one test binary so that they are linked once.
//!
//! They need no privileges and no network. Those that do are in `tests/system`.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![cfg_attr(
    not(all(feature = "dashboard", feature = "parquet")),
    allow(dead_code, unused_imports, reason = "some helpers serve only the tests of a feature")
)]

mod harness;
mod member;
mod requests;
mod rows;

mod access_control;
mod addresses;
mod apply;
mod backup_commands;
mod bench;
mod bench_disks;
mod cert_add;
mod cli;
mod client;
mod cluster;
mod compare;
mod consume_where;
mod credentials;
mod dead_letters;
mod embedded;
mod erasure;
mod everyday;
mod fail_closed;
mod gaps;
mod healing;
#[cfg(feature = "parquet")]
mod hosted_tables;
mod incident;
mod init;
mod link;
mod link_schemas;
mod missing_features;
mod node;
mod recover;
mod replay;
mod replication_factor;
mod run;
mod run_brokers;
mod schema;
mod schema_records;
mod security;
mod service;
#[cfg(feature = "parquet")]
mod table;
#[cfg(feature = "parquet")]
mod table_faults;
#[cfg(feature = "dashboard")]
mod top;
mod transactions;

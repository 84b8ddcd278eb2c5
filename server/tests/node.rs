//! A whole node in this process, driven over its sockets with hand-made requests.
//!
//! Real clients say whether jangbu is a Kafka broker (`clients/`); these say what such clients cannot:
//! what exactly the responses say, in which order, and what is still there after a restart.

#![allow(clippy::unwrap_used, reason = "a test may fail where it stands")]

#[path = "node/acls.rs"]
mod acls;
#[path = "node/addresses.rs"]
mod addresses;
#[path = "node/administration.rs"]
mod administration;
#[path = "node/ageing.rs"]
mod ageing;
#[path = "node/at_rest.rs"]
mod at_rest;
#[path = "node/authorization_admin.rs"]
mod authorization_admin;
#[path = "node/authorization_data.rs"]
mod authorization_data;
#[path = "node/authorization_groups.rs"]
mod authorization_groups;
#[path = "node/authorization_rules.rs"]
mod authorization_rules;
#[path = "node/backup_copies.rs"]
mod backup_copies;
#[path = "node/backup_mistakes.rs"]
mod backup_mistakes;
#[path = "node/backup_rounds.rs"]
mod backup_rounds;
#[path = "node/certificates.rs"]
mod certificates;
#[path = "node/client_metrics.rs"]
mod client_metrics;
#[path = "node/compaction.rs"]
mod compaction;
#[path = "node/compression.rs"]
mod compression;
#[path = "node/configs.rs"]
mod configs;
#[path = "node/connection_limits.rs"]
mod connection_limits;
#[path = "node/consumer_groups.rs"]
mod consumer_groups;
#[path = "node/cordon.rs"]
mod cordon;
#[path = "node/damage.rs"]
mod damage;
#[path = "node/fairness.rs"]
mod fairness;
#[path = "node/fetch.rs"]
mod fetch;
#[path = "node/forming.rs"]
mod forming;
#[path = "node/groups.rs"]
mod groups;
#[path = "node/harness.rs"]
mod harness;
#[path = "node/healing.rs"]
mod healing;
#[path = "node/http_api.rs"]
mod http_api;
#[path = "node/http_security.rs"]
mod http_security;
#[path = "node/idle.rs"]
mod idle;
#[path = "node/in_sync.rs"]
mod in_sync;
#[path = "node/key_clients.rs"]
mod key_clients;
#[path = "node/keys.rs"]
mod keys;
#[path = "node/limits.rs"]
mod limits;
#[path = "node/listeners.rs"]
mod listeners;
#[path = "node/metrics.rs"]
mod metrics;
#[path = "node/migration.rs"]
mod migration;
#[path = "node/monitoring.rs"]
mod monitoring;
#[path = "node/node_zero.rs"]
mod node_zero;
#[path = "node/overload.rs"]
mod overload;
#[path = "node/own_process.rs"]
mod own_process;
#[path = "node/peer_auth.rs"]
mod peer_auth;
#[path = "node/ports.rs"]
mod ports;
#[path = "node/produce.rs"]
mod produce;
#[path = "node/quota_keys.rs"]
mod quota_keys;
#[path = "node/quotas.rs"]
mod quotas;
#[path = "node/racks.rs"]
mod racks;
#[path = "node/rejoin.rs"]
mod rejoin;
#[path = "node/replication.rs"]
mod replication;
#[path = "node/replication_factor.rs"]
mod replication_factor;
#[path = "node/restart.rs"]
mod restart;
#[path = "node/restore.rs"]
mod restore;
#[path = "node/restore_gaps.rs"]
mod restore_gaps;
#[path = "node/restore_positions.rs"]
mod restore_positions;
#[path = "node/retention.rs"]
mod retention;
#[path = "node/salvage.rs"]
mod salvage;
#[path = "node/sasl.rs"]
mod sasl;
#[path = "node/sasl_client.rs"]
mod sasl_client;
#[cfg(feature = "simulation")]
#[path = "node/scale.rs"]
mod scale;
#[path = "node/schema_contracts.rs"]
mod schema_contracts;
#[path = "node/schema_enforcement.rs"]
mod schema_enforcement;
#[path = "node/schema_registry.rs"]
mod schema_registry;
#[path = "node/schema_replication.rs"]
mod schema_replication;
#[path = "node/scrub.rs"]
mod scrub;
#[path = "node/share_client.rs"]
mod share_client;
#[path = "node/share_delivery.rs"]
mod share_delivery;
#[path = "node/share_failover.rs"]
mod share_failover;
#[path = "node/share_fetch.rs"]
mod share_fetch;
#[path = "node/share_isolation.rs"]
mod share_isolation;
#[path = "node/share_members.rs"]
mod share_members;
#[path = "node/share_offsets.rs"]
mod share_offsets;
#[path = "node/share_sessions.rs"]
mod share_sessions;
#[path = "node/share_visibility.rs"]
mod share_visibility;
#[path = "node/streams_groups.rs"]
mod streams_groups;
#[path = "node/tiering.rs"]
mod tiering;
#[path = "node/time.rs"]
mod time;
#[path = "node/tls.rs"]
mod tls;
#[path = "node/transaction_client.rs"]
mod transaction_client;
#[path = "node/transaction_coordinator.rs"]
mod transaction_coordinator;
#[path = "node/transaction_data.rs"]
mod transaction_data;
#[path = "node/transaction_offsets.rs"]
mod transaction_offsets;
#[path = "node/uploads.rs"]
mod uploads;
#[path = "node/users.rs"]
mod users;
#[path = "node/waits.rs"]
mod waits;

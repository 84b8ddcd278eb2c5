//! A Kafka client for Rust: producer, consumer, groups of both protocols and administration, with typed errors.
//!
//! It speaks the Kafka protocol, so it works with jangbu and with Apache Kafka; only asking for keys
//! ([`Client::get`]) is jangbu's own.
//!
//! ```no_run
//! use jangbu_client::{Client, Config, Position, ProducerConfig, ConsumerConfig, Record};
//!
//! # async fn example() -> jangbu_client::Result<()> {
//! let client = Client::connect(Config::for_brokers("127.0.0.1:9092")).await?;
//! let producer = client.producer(ProducerConfig::default());
//! let delivery = producer.send("greetings", Record::new(Some("en"), "hello")).await?;
//! let written = delivery.await?;
//! println!("in partition {} at offset {:?}", written.partition, written.offset);
//!
//! let mut consumer = client.consumer(ConsumerConfig::default());
//! consumer.assign_at("greetings", written.partition, Position::Earliest).await?;
//! for received in consumer.poll(std::time::Duration::from_secs(1)).await? {
//!     println!("{}: {:?}", received.offset, received.record.value);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Rust 1.95 or newer. `examples/` shows how to produce, consume, share a topic in a group, transform, and administrate.
//!
//! Every configuration is plain data with defaults, and has a method for each field:
//!
//! ```
//! use std::time::Duration;
//!
//! use jangbu_client::{Compression, Config, ConsumerConfig, GroupConfig, GroupProtocol, ProducerConfig};
//!
//! let config = Config::for_brokers("a:9092,b:9092").with_client_id("billing");
//! let producing = ProducerConfig::default()
//!     .with_linger(Duration::from_millis(20))
//!     .with_compression(Compression::Zstd)
//!     .with_compression_level(3);
//! let group = GroupConfig::new("billing").with_protocol(GroupProtocol::Consumer);
//! let consuming = ConsumerConfig::default().with_group(group).with_rack("east");
//! assert_eq!((config.bootstrap.len(), producing.compression_level), (2, Some(3)));
//! assert_eq!(consuming.rack.as_deref(), Some("east"));
//! ```
//!
//! What the client does is told to [`Metrics`], and by spans of `tracing` at the debug level: `request`, `fetch`, `seal`,
//! `join`, `resolve` and `adopt`.
//!
//! A group's members share the partitions as one of them decides, or as the broker does ([`GroupProtocol`]).
//!
//! [`ShareConsumer`] reads a topic as a queue, and acknowledges records one by one.
//!
//! [`TransactionalProducer`] writes records and consumed offsets atomically.
//!
//! [`Client::connect_with`] takes a [`Security`] for TLS, SASL or both.

/// Compiles the examples in the docs. `doctests/` has symbolic links to pages outside the crate, which `cargo package` copies.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../doctests/key-lookups")]
#[doc = include_str!("../doctests/readme")]
struct Pages;

mod admin;
mod api;
mod batch;
mod claims;
mod client;
mod cluster;
mod compression;
mod config;
mod connection;
mod consumer;
mod error;
#[cfg(test)]
mod faults;
mod frame;
mod health;
#[doc(hidden)]
pub mod in_process;
mod keys;
mod metrics;
#[cfg(test)]
mod mock;
mod partitioner;
mod producer;
mod race;
mod record;
#[cfg(feature = "schema")]
pub mod schema;
mod security;
mod setters;
mod share;
mod sizes;
mod transaction;

pub use admin::acls::model::{Acl, AclFilter, AclResource};
pub use admin::backup::{BackupProgress, BackupVerification, RestorePoint, RestoredTopic};
pub use admin::batch::Execution;
pub use admin::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
pub use admin::groups::{GroupDescription, GroupListing, GroupMember};
pub use admin::offsets::Committed;
pub use admin::producers::{OpenTransaction, ProducerState};
pub use admin::quotas::{QuotaChanges, QuotaEntity};
pub use admin::share::ShareOffset;
pub use admin::transactions::{TransactionDescription, TransactionListing};
pub use admin::users::{ScramCredential, ScramMechanism, UserDescription};
pub use admin::{Broker, ClusterDescription, Move, Moving};
pub use client::{Client, NewTopic, Position};
pub use cluster::{BrokerId, Partition, Topic};
pub use compression::Compression;
pub use config::Config;
pub use consumer::{
    Assignor, Committer, Consumer, ConsumerConfig, GroupConfig, GroupMetadata, GroupProtocol,
    Isolation, ListenerFuture, OffsetReset, RebalanceListener, RecordBatch, TopicPartition,
};
pub use error::{About, Error, ErrorCode, Result, SecurityFailure};
pub use health::{
    BackupStatus, BrokerDisk, BrokerSpace, ClusterHealth, DamagedRange, HealthCheck, HealthFinding,
    HealthStatus,
};
#[doc(inline)]
pub use jangbu_wire::acl::{AclOperation, AclPattern, AclPermission, AclResourceType};
#[doc(inline)]
pub use jangbu_wire::partitioner::{murmur2, partition_for_key};
pub use keys::{KeyAnswer, KeyQuery, KeySearch};
pub use metrics::{Count, Metrics};
pub use partitioner::Partitioner;
pub use producer::{
    Acks, BatchDelivery, Delivered, Delivery, Producer, ProducerConfig, Stats, Written,
};
pub use record::{Header, Received, Record};
pub use security::{Sasl, Security, TlsConfig};
pub use share::{Acknowledgement, Acquired, CommitReport, ShareConfig, ShareConsumer, Unconfirmed};
pub use sizes::{LogDirectory, ReplicaSize, TopicSize, TopicStorage};
pub use transaction::{
    TransactionConfig, TransactionError, TransactionProtocol, TransactionResult,
    TransactionalProducer,
};

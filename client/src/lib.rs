//! A Kafka client for Rust: producer, consumer, groups of both protocols and administration, with typed errors.
//!
//! It speaks the Kafka protocol, so it works with jangbu and with Apache Kafka. Key lookups ([`Client::get`]), backups and
//! [`ClusterHealth`] are jangbu's own.
//!
//! This crate is `jangbu-client-core` with its features turned on. Use that one to compile less.
//!
//! ```no_run
//! use jangbu_client::{Client, Config, Position, ProducerConfig, ConsumerConfig, Record};
//!
//! # async fn example() -> jangbu_client::Result<()> {
//! let client = Client::connect(Config::for_brokers("127.0.0.1:9092")).await?;
//! let producer = client.producer(ProducerConfig::default());
//! let delivery = producer.send("greetings", Record::from_value("hello")).await?;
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
//! Rust 1.100 or newer. `examples/` shows how to produce, consume, share a topic in a group, transform, and administrate.
//!
//! Every configuration is plain data with defaults, and has a method for each field.
//! [`Properties`] builds all of them from Kafka's property names.
//!
//! ```
//! use std::time::Duration;
//!
//! use jangbu_client::{Compression, Config, ConsumerConfig, GroupConfig, GroupProtocol, ProducerConfig};
//!
//! let config = Config::for_brokers("a:9092,b:9092").with_client_id("billing");
//! let producing = ProducerConfig::default()
//!     .with_linger(Duration::from_millis(20))
//!     .with_batch_size(65_536)
//!     .with_compression(Compression::Zstd)
//!     .with_compression_level(3);
//! let group = GroupConfig::new("billing").with_protocol(GroupProtocol::Consumer);
//! let consuming = ConsumerConfig::default().with_group(group).with_rack("east");
//! assert_eq!((config.bootstrap.len(), producing.compression_level), (2, Some(3)));
//! assert_eq!(consuming.rack.as_deref(), Some("east"));
//! ```
//!
//! [`Client::status`] and [`Monitor`] serve a health route.
//!
//! A group's partitions are assigned by one of its members, or by the broker ([`GroupProtocol`]). [`OffsetStore`] commits only
//! what is processed, and [`PartitionStreams`] gives each partition a task.
//!
//! [`ShareConsumer`] reads a topic as a queue, and acknowledges records one by one.
//!
//! [`TransactionalProducer`] writes records and consumed offsets atomically.
//!
//! [`Client::connect_with`] takes a [`Security`] for TLS, SASL or both.

/// Compiles the examples in the docs. `doctests/` has symbolic links to pages outside the crate, which `cargo package` copies.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../MIGRATING.md")]
#[doc = include_str!("../doctests/key-lookups")]
#[doc = include_str!("../doctests/readme")]
struct Pages;

#[doc(inline)]
pub use jangbu_client_core::*;

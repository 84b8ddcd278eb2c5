//! A small Kafka client for Rust: producer, consumer, groups of both protocols, and transactions.
//!
//! `jangbu-client` re-exports this crate with its features turned on, and has the guide. The examples here use its name;
//! write `jangbu_client_core` instead. Log targets start with `jangbu_client` in both.
//!
//! Only `properties`, for `Properties::from_file`, is on by default. The other features are:
//!
//! | Feature | Adds |
//! |---|---|
//! | `tls` | `Security::with_tls`, with certificates and unencrypted keys in PEM or DER |
//! | `keystore` | `tls`, PKCS#12 and encrypted keys |
//! | `sasl` | `Security::with_sasl`: PLAIN, SCRAM and OAUTHBEARER |
//! | `oauth` | `tls`, `sasl` and `Sasl::oauth_client_credentials` |
//! | `share` | `ShareConsumer` |
//! | `key-lookup` | `Client::get`, `look_up` and `search` |
//! | `admin` | Admin calls other than listing, creating and deleting a topic. Users also need `sasl`, and share offsets `share` |
//! | `health` | `admin` and `ClusterHealth` |
//! | `typed` | The module `typed`, with codecs for text, bytes and JSON |
//! | `schema` | `tls`, `sasl`, `typed` and the module `schema` |
//! | `opentelemetry` | W3C trace context in the headers of sent records, `Received::span` and `Record::trace_context` |
//! | `metrics` | Labelled metrics for the recorder of the `metrics` crate |
//! | `regex` | `Consumer::subscribe_pattern` in classic groups |
//! | `testing` | `admin` and the module `testing`, on Unix |

#![cfg_attr(
    not(all(
        feature = "health",
        feature = "key-lookup",
        feature = "sasl",
        feature = "share",
        feature = "tls"
    )),
    allow(
        dead_code,
        rustdoc::broken_intra_doc_links,
        reason = "shared code serves features that are off; a build with all of them checks both"
    )
)]

#[cfg(feature = "admin")]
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
mod deadline;
mod error;
#[cfg(test)]
mod faults;
mod frame;
#[cfg(feature = "health")]
mod health;
#[cfg(any(feature = "oauth", feature = "schema"))]
mod http;
#[doc(hidden)]
pub mod in_process;
#[cfg(feature = "key-lookup")]
mod keys;
#[cfg(feature = "admin")]
#[doc(hidden)]
pub mod links;
mod logging;
mod metrics;
#[cfg(test)]
mod mock;
mod partitioner;
mod producer;
mod properties;
mod race;
mod reach;
mod record;
#[cfg(feature = "schema")]
pub mod schema;
mod security;
mod setters;
#[cfg(feature = "share")]
mod share;
#[cfg(feature = "admin")]
mod sizes;
mod task;
#[cfg(all(feature = "testing", unix))]
pub mod testing;
#[cfg(feature = "opentelemetry")]
mod trace;
mod transaction;
#[cfg(feature = "typed")]
pub mod typed;

#[cfg(feature = "admin")]
pub use admin::acls::model::{Acl, AclFilter, AclResource};
#[cfg(feature = "admin")]
pub use admin::backup::{
    BackupChange, BackupProgress, BackupVerification, PointPositions, RestoreOptions, RestorePoint,
    RestoredTopic,
};
#[cfg(feature = "admin")]
pub use admin::batch::Execution;
#[cfg(feature = "admin")]
pub use admin::configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
#[cfg(feature = "admin")]
pub use admin::groups::{GroupDescription, GroupListing, GroupMember};
#[cfg(feature = "admin")]
pub use admin::offsets::{Committed, PartitionGaps};
#[cfg(feature = "admin")]
pub use admin::producers::{OpenTransaction, ProducerState};
#[cfg(feature = "admin")]
pub use admin::quotas::{QuotaChanges, QuotaEntity};
#[cfg(all(feature = "admin", feature = "share"))]
pub use admin::share::ShareOffset;
#[cfg(feature = "admin")]
pub use admin::transactions::{TransactionDescription, TransactionListing};
#[cfg(all(feature = "admin", feature = "sasl"))]
pub use admin::users::{ScramCredential, ScramMechanism, UserConnections, UserDescription};
#[cfg(feature = "admin")]
pub use admin::{Broker, ClusterDescription, Move, Moving};
#[doc(no_inline)]
pub use bytes::Bytes;
pub use client::{Client, NewTopic, Position};
pub use cluster::{BrokerId, Partition, Topic};
pub use compression::Compression;
pub use config::Config;
pub use consumer::{
    Assignor, CommitMode, Committer, Consumer, ConsumerConfig, ConsumerStatus, GroupConfig,
    GroupMetadata, GroupProtocol, GroupState, Isolation, ListenerError, ListenerFuture,
    ListenerResult, Monitor, NewAssignment, OffsetReset, OffsetStore, PartitionStatus,
    PartitionStream, PartitionStreams, RebalanceListener, RecordBatch, Revocation, TopicPartition,
};
pub use error::{About, Error, ErrorCode, Result, SecurityFailure};
#[cfg(feature = "health")]
pub use health::{
    BackupCheck, BackupStatus, BrokerDisk, BrokerSpace, ClusterHealth, Conflict, ConflictReader,
    DamagedRange, HealthCheck, HealthFinding, HealthStatus,
};
#[doc(inline)]
pub use jangbu_wire::acl::{AclOperation, AclPattern, AclPermission, AclResourceType};
#[doc(inline)]
pub use jangbu_wire::gaps::Gaps;
pub use jangbu_wire::partitioner::{murmur2, partition_for_key};
#[cfg(feature = "key-lookup")]
pub use keys::{KeyAnswer, KeyQuery, KeySearch};
pub use metrics::{Count, Metrics};
pub use partitioner::{CustomPartitioner, Partitioner};
pub use producer::{
    Acks, BatchDelivery, Delivered, DeliveredRange, Delivery, Producer, ProducerConfig,
    ReturningDelivery, SendError, Stats,
};
pub use properties::{Properties, PropertiesError, PropertyProblem, PropertyProblemKind, Settings};
pub use reach::ConnectionState;
pub use record::{Header, Received, Record};
#[cfg(feature = "sasl")]
pub use security::Sasl;
pub use security::Security;
#[cfg(feature = "tls")]
pub use security::{HostNameCheck, TlsConfig};
#[cfg(feature = "oauth")]
pub use security::{OAuthClientAuthentication, OAuthConfig};
#[cfg(feature = "share")]
pub use share::{Acknowledgement, Acquired, CommitReport, ShareConfig, ShareConsumer, Unconfirmed};
#[cfg(feature = "admin")]
pub use sizes::{BrokerStorage, LogDirectory, ReplicaSize, TopicSize, TopicStorage};
pub use transaction::{
    TransactionConfig, TransactionError, TransactionProtocol, TransactionResult,
    TransactionalProducer,
};

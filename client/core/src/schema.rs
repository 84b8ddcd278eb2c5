//! A schema registry client, and encoders and decoders for its wire format. Needs the `schema` feature.
//!
//! [`Registry`] speaks Confluent's REST API, which jangbu serves at `/registry` on its HTTP port. An encoder is bound to
//! one schema when it is created, and then needs no I/O. A decoder fetches each writer's schema on first use.
//! All of them are codecs of [`crate::typed`].
//! `examples/schema.rs` evolves an Avro schema; [`AvroEncoder`] shows the shortest use.

mod admin;
mod avro;
mod cache;
mod codecs;
mod config;
mod endpoint;
mod error;
mod http;
mod json;
mod model;
mod protobuf;
mod registry;
mod wire;

/// The Avro library, for its serde adapters (`apache_avro::serde::bytes`) and its decoding limits (`apache_avro::util`).
pub use apache_avro;
pub use avro::{AvroDecoder, AvroEncoder};
pub use config::RegistryConfig;
pub use error::{Error, Result, code};
#[doc(hidden)]
pub use http::stream::{HttpPorts, Streamed};
pub use json::{JsonDecoder, JsonEncoder};
pub use model::{
    Compatibility, Definition, Dependency, Mode, Reference, SchemaType, Settings, SubjectVersion,
    Tag, Verdict,
};
pub use protobuf::{ProtobufDecoder, ProtobufEncoder};
pub use registry::Registry;
pub use wire::{Framed, Source};

//! Typed keys and values for every producer and consumer. Needs the `typed` feature.
//!
//! An [`Encoder`] makes records for any send call. A [`TypedConsumer`] wraps a consumer, a partition stream or a share
//! consumer. Each takes one codec for keys and one for values: [`Raw`], [`Text`], [`Json`], one of the `schema` module, or
//! your own [`Encode`] and [`Decode`].
//!
//! ```no_run
//! use jangbu_client::typed::{Decoder, Encoder, Json, Text, TypedConsumer};
//! use jangbu_client::{Consumer, Producer};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     cents: u64,
//! }
//!
//! # async fn example(producer: Producer, consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
//! let orders = Encoder::new(Text, Json);
//! producer.send("orders", orders.record("ada", &Order { cents: 250 })?).await?.await?;
//!
//! let mut consumer = TypedConsumer::new(consumer, Decoder::<String, Order>::new(Text, Json));
//! let order: Option<Order> = consumer.next_record().await?.value;
//! # Ok(())
//! # }
//! ```

mod codec;
mod consumer;
mod decoder;
mod encoder;
mod error;
pub(crate) mod finite;
#[cfg(feature = "share")]
mod share;

pub use codec::{CodecError, Decode, Encode, Input, Json, Part, Raw, Text};
pub use consumer::TypedConsumer;
pub use decoder::{Decoded, Decoder};
pub use encoder::Encoder;
pub use error::{DecodeError, Error, Result};

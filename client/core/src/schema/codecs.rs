//! The registry's encoders and decoders as codecs of [`crate::typed`].

use bytes::Bytes;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{
    AvroDecoder, AvroEncoder, Error, Framed, JsonDecoder, JsonEncoder, ProtobufDecoder,
    ProtobufEncoder,
};
use crate::typed::{CodecError, Decode, Encode, Input};

/// Only what is wrong with the record or its schema is invalid. A rejected login or a wrong URL would affect every record.
impl From<Error> for CodecError {
    fn from(error: Error) -> Self {
        match error {
            Error::Encode(_) | Error::Decode(_) | Error::InvalidSchema(_) => Self::invalid(error),
            // Any bytes that begin with a zero name a schema id.
            _ if error.is_not_found() => Self::invalid(error),
            _ => Self::unavailable(error),
        }
    }
}

macro_rules! codec {
    ($encoder:ident: $encodes:path, $decoder:ident: $($decodes:path),+) => {
        impl<T: $encodes> Encode<T> for $encoder {
            fn encode(&self, value: &T) -> Result<Bytes, CodecError> {
                Ok(Self::encode(self, value)?)
            }
        }

        impl<T: $($decodes +)+> Decode<T> for $decoder {
            async fn decode(&self, input: Input<'_>) -> Result<T, CodecError> {
                let framed = Framed::part(input.record, input.part, input.bytes)?;
                Ok(self.decode_framed(&framed).await?)
            }
        }
    };
}

codec!(AvroEncoder: Serialize, AvroDecoder: DeserializeOwned);
codec!(JsonEncoder: Serialize, JsonDecoder: DeserializeOwned);
codec!(ProtobufEncoder: Message, ProtobufDecoder: Message, Default);

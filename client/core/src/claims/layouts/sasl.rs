//! The layouts of the responses in a SASL exchange.

use super::{INT16, INT64, Kind, Response, TEXT, TEXTS, field, response};

/// No version is flexible.
pub(crate) static SASL_HANDSHAKE: Response =
    response(i16::MAX, &[field("error_code", INT16), field("mechanisms", TEXTS)]);

pub(crate) static SASL_AUTHENTICATE: Response = response(
    2,
    &[
        field("error_code", INT16),
        field("error_message", TEXT),
        field("auth_bytes", Kind::NullableBytes),
        field("session_lifetime_ms", INT64).since(1),
    ],
);

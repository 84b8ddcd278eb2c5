//! The layouts of the responses in a SASL exchange.

use super::{INT16, INT64, Kind, Response, field, response};

/// No version is flexible.
pub(crate) static SASL_HANDSHAKE: Response =
    response(i16::MAX, &[field("error_code", INT16), field("mechanisms", Kind::Texts)]);

pub(crate) static SASL_AUTHENTICATE: Response = response(
    2,
    &[
        field("error_code", INT16),
        field("error_message", Kind::Text),
        field("auth_bytes", Kind::Records),
        field("session_lifetime_ms", INT64).since(1),
    ],
);

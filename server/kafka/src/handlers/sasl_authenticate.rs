//! SaslAuthenticate (36), versions 0 to 2, outside a login. Logins are in `connection/authenticate.rs`.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use jangbu_broker::Broker;

pub(crate) async fn handle(
    _: &Broker,
    call: &Call,
    _: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    let message = if call.origin.listener.protocol.is_sasl() {
        "SaslAuthenticate request received after successful authentication"
    } else {
        "SaslAuthenticate request received on a listener without SASL"
    };
    SaslAuthenticateResponse::default()
        .with_error_code(ResponseError::IllegalSaslState.code())
        .with_error_message(Some(StrBytes::from_static_str(message)))
}

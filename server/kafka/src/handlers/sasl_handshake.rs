//! SaslHandshake (17), versions 0 and 1, where no login can begin: on a listener without SASL, or in a session that does not
//! expire. Logins are in `connection/authenticate.rs`.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::call::Call;
use jangbu_broker::Broker;

pub(crate) async fn handle(_: &Broker, _: &Call, _: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ResponseError::IllegalSaslState.code())
}

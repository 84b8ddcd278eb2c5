//! UnregisterBroker (64), version 0: takes a broker out of the cluster for ever (KIP-746).
//!
//! Unlike Kafka, only a broker that is dead and holds nothing: its replicas would otherwise be missed without
//! anybody having said so.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_broker::error_codes::controller_code;

/// How long a broker that has just stopped may take to be marked dead: the controller waits for its peers' status.
const DETECTION: Duration = Duration::from_secs(3);

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let id = request.broker_id.0;
    let refuse = |code: ResponseError, message: String| {
        UnregisterBrokerResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_string(message)))
    };
    let (mut changes, is_alive) =
        (broker.controller.changes(), || broker.controller.image().lives(id));
    let stopped = async { while is_alive() && changes.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(DETECTION, stopped).await;
    if is_alive() {
        let message = format!("broker {id} is still alive; shut it down permanently first");
        return refuse(ResponseError::InvalidRequest, message);
    }
    match broker.controller.remove_broker(id).await {
        Ok(()) => {
            call.access().changed("unregister_broker", &id.to_string(), "");
            UnregisterBrokerResponse::default()
        }
        Err(error @ jangbu_controller::Error::InUse) => {
            let message = format!(
                "broker {id} still holds replicas; run `jangbu cluster drain {id}` to reassign them"
            );
            refuse(controller_code(&error), message)
        }
        Err(error @ jangbu_controller::Error::UnknownBroker) => {
            let message = format!("Broker ID {id} is not currently registered");
            refuse(controller_code(&error), message)
        }
        Err(error) => refuse(controller_code(&error), error.to_string()),
    }
}

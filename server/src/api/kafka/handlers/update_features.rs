//! UpdateFeatures (57), versions 0 to 2: no feature can be changed (KIP-584, KIP-1022).
//!
//! Which features a node of jangbu has goes with its version, and all nodes of a cluster have the same ones. So an update to the
//! level that a feature has is done, and any other one refused as Kafka refuses one that it does not support: before version 2 each by itself, then all together.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use kafka_protocol::protocol::StrBytes;

use super::api_versions::{GROUP_VERSION, GROUP_VERSION_LEVEL};
use crate::api::kafka::call::Call;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    if request.feature_updates.is_empty() {
        let message = "Can not provide empty FeatureUpdates.";
        return refused(ResponseError::InvalidRequest, message.to_owned());
    }
    if call.version >= 2 {
        let Some(first) = request.feature_updates.iter().find(|update| !is_so(update)) else {
            return UpdateFeaturesResponse::default();
        };
        let why = reason(broker, first);
        let message = format!(
            "The update failed for all features since the following feature had an error: {why}"
        );
        return refused(ResponseError::InvalidUpdateVersion, message);
    }
    let result = |update: &FeatureUpdateKey| {
        let result = UpdatableFeatureResult::default().with_feature(update.feature.clone());
        if is_so(update) {
            return result;
        }
        result
            .with_error_code(ResponseError::InvalidUpdateVersion.code())
            .with_error_message(Some(StrBytes::from_string(reason(broker, update))))
    };
    UpdateFeaturesResponse::default()
        .with_results(request.feature_updates.iter().map(result).collect())
}

/// Features of Kafka that are off here.
const OFF: [&str; 5] = [
    "eligible.leader.replicas.version",
    "kraft.version",
    "share.version",
    "streams.version",
    "transaction.version",
];

/// Whether a feature has the level already that it is to have.
fn is_so(update: &FeatureUpdateKey) -> bool {
    match update.feature.as_str() {
        GROUP_VERSION => update.max_version_level == GROUP_VERSION_LEVEL,
        feature => update.max_version_level == 0 && OFF.contains(&feature),
    }
}

fn refused(code: ResponseError, message: String) -> UpdateFeaturesResponse {
    UpdateFeaturesResponse::default()
        .with_error_code(code.code())
        .with_error_message(Some(StrBytes::from_string(message)))
}

fn reason(broker: &Broker, update: &FeatureUpdateKey) -> String {
    format!(
        "Invalid update version {} for feature {}. Broker {} does not support changing this \
         feature: feature versions are fixed by the jangbu version.",
        update.max_version_level,
        update.feature.as_str(),
        broker.id()
    )
}

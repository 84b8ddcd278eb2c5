//! UpdateFeatures (57), versions 0 to 2: no feature can be changed (KIP-584, KIP-1022).
//!
//! Kafka's feature levels are fixed by the release, and the controller raises `jangbu.version` by itself. An update to the
//! current level succeeds. Any other fails the whole request with the reason.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use kafka_protocol::protocol::StrBytes;

use super::features::{Feature, JANGBU_VERSION, features};
use crate::call::Call;
use jangbu_broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let (features, _) = features(broker);
    let reason = |update: &FeatureUpdateKey| rejection(broker.id(), &features, update);
    if let Some(why) = request.feature_updates.iter().find_map(reason) {
        let message = format!(
            "The update failed for all features since the following feature had an error: {why}"
        );
        return UpdateFeaturesResponse::default()
            .with_error_code(ResponseError::InvalidUpdateVersion.code())
            .with_error_message(Some(StrBytes::from_string(message)));
    }
    // Kafka's message for a success is the name of error code 0.
    let result = |update: FeatureUpdateKey| {
        UpdatableFeatureResult::default()
            .with_feature(update.feature)
            .with_error_message(Some(StrBytes::from_static_str("NONE")))
    };
    let results = request.feature_updates.into_iter().filter(|_| call.version < 2).map(result);
    UpdateFeaturesResponse::default().with_error_message(None).with_results(results.collect())
}

/// Features of Kafka that are off here.
const OFF: [&str; 4] =
    ["eligible.leader.replicas.version", "kraft.version", "share.version", "streams.version"];

/// Upgrade, safe downgrade and unsafe downgrade.
const UPGRADE_TYPES: [i8; 3] = [1, 2, 3];

/// Why an update fails; `None` if the feature already has that level.
fn rejection(broker: i32, features: &[Feature], update: &FeatureUpdateKey) -> Option<String> {
    let (name, level) = (update.feature.as_str(), update.max_version_level);
    let why = match features.iter().find(|feature| feature.name == name) {
        _ if !UPGRADE_TYPES.contains(&update.upgrade_type) => {
            format!("Upgrade type {} is unknown.", update.upgrade_type)
        }
        Some(feature) if level == feature.finalized => return None,
        None if level == 0 && OFF.contains(&name) => return None,
        Some(Feature { min, max, .. }) if !(*min..=*max).contains(&level) => {
            format!("Broker {broker} only supports versions {min}-{max}.")
        }
        Some(feature) if name == JANGBU_VERSION && level > feature.finalized => {
            "The controller raises this feature automatically once every registered broker supports the level; \
             upgrade or remove the older brokers."
                .to_owned()
        }
        Some(_) if name == JANGBU_VERSION => "This feature cannot be downgraded.".to_owned(),
        _ => format!(
            "Broker {broker} does not support changing this feature: feature versions are fixed by the jangbu version."
        ),
    };
    Some(format!("Invalid update version {level} for feature {name}. {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_version_is_neither_raised_nor_lowered_on_request() {
        let features = [Feature { name: JANGBU_VERSION, min: 1, max: 3, finalized: 2 }];
        let why = |level| {
            let name = StrBytes::from_static_str(JANGBU_VERSION);
            let update = FeatureUpdateKey::default().with_feature(name);
            rejection(7, &features, &update.with_max_version_level(level))
        };
        assert_eq!(why(2), None);
        assert!(why(1).unwrap().contains("cannot be downgraded"));
        assert!(why(3).unwrap().contains("once every registered broker supports"));
        assert!(why(4).unwrap().contains("Broker 7 only supports versions 1-3"));
    }
}

//! UpdateFeatures (57), versions 0 to 2: only `jangbu.version` can be raised (KIP-584, KIP-1022).
//!
//! Kafka's feature levels are fixed by the release. An update to the current level succeeds. Any other fails
//! the whole request with the reason.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use kafka_protocol::protocol::StrBytes;

use super::features::{Feature, JANGBU_VERSION, features};
use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_broker::error_codes::controller_code;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let (features, _) = features(broker);
    let reason = |update: &FeatureUpdateKey| {
        let blocker = broker.controller.version_blocker(level_of(update));
        rejection(broker.id(), &features, update, blocker)
    };
    if let Some(why) = request.feature_updates.iter().find_map(reason) {
        let message = format!(
            "The update failed for all features since the following feature had an error: {why}"
        );
        return UpdateFeaturesResponse::default()
            .with_error_code(ResponseError::InvalidUpdateVersion.code())
            .with_error_message(Some(StrBytes::from_string(message)));
    }
    let own = request.feature_updates.iter().filter(|it| it.feature.as_str() == JANGBU_VERSION);
    let (level, current) = (own.map(level_of).max(), broker.controller.image().metadata_version);
    if let Some(level) = level.filter(|level| *level > current && !request.validate_only) {
        if let Err(error) = broker.controller.set_version(level).await {
            return UpdateFeaturesResponse::default()
                .with_error_code(controller_code(&error).code())
                .with_error_message(Some(StrBytes::from_string(error.to_string())));
        }
        call.access().changed("update_features", JANGBU_VERSION, &level.to_string());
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

fn level_of(update: &FeatureUpdateKey) -> u32 {
    u32::try_from(update.max_version_level).unwrap_or(0)
}

/// Features of Kafka that are off here.
const OFF: [&str; 3] = ["eligible.leader.replicas.version", "kraft.version", "streams.version"];

/// Upgrade, safe downgrade and unsafe downgrade.
const UPGRADE_TYPES: [i8; 3] = [1, 2, 3];

/// Why an update fails. `blocker` is a broker that does not support its level as a metadata version.
fn rejection(
    broker: i32,
    features: &[Feature],
    update: &FeatureUpdateKey,
    blocker: Option<i32>,
) -> Option<String> {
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
            format!("Broker {} is down or runs an older release; upgrade or remove it.", blocker?)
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
    fn the_own_version_only_rises_to_a_level_that_every_broker_supports() {
        let features = [Feature { name: JANGBU_VERSION, min: 1, max: 3, finalized: 2 }];
        let with = |level, blocker| {
            let name = StrBytes::from_static_str(JANGBU_VERSION);
            let update = FeatureUpdateKey::default().with_feature(name);
            rejection(7, &features, &update.with_max_version_level(level), blocker)
        };
        let why = |level| with(level, Some(5));
        assert_eq!(with(3, None), None);
        assert_eq!(why(2), None);
        assert!(why(1).unwrap().contains("cannot be downgraded"));
        assert!(why(3).unwrap().contains("Broker 5 is down"));
        assert!(why(4).unwrap().contains("Broker 7 only supports versions 1-3"));
    }
}

//! ApiVersions (18), versions 0 to 5: what this node serves, straight from the dispatch table, and its features.
//!
//! A version that is not known gets a response in version 0 with error 35 and the full list, so that the
//! client can choose again (KIP-511). The response header is always version 0.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};

use super::features::{Feature, features};
use super::groups::text;
use crate::call::{Call, Refused, Responding};
use jangbu_broker::Broker;
use jangbu_wire::messages::ApiVersionsRequest;

/// Features are told from this version on.
const VERSION_FEATURES: i16 = 3;
/// A feature that may be at level 0 is told as it is from this version on; older clients would not take it.
const VERSION_LEVEL_ZERO: i16 = 4;
/// The client may say which broker it expects from this version on (KIP-1242). The response is that of the version before.
const VERSION_IDS: i16 = 5;

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) fn handle(
    broker: &Broker,
    call: &Call,
    keys: Vec<ApiVersion>,
) -> Result<Responding, Refused> {
    let version = call.version.min(VERSION_IDS - 1);
    let request = match call.version {
        ..VERSION_FEATURES => ApiVersionsRequest::default(),
        _ => call.decode_message()?,
    };
    let response = response(broker, call, &request, keys);
    call.respond_as(&response, version).map(|response| Responding::Now(Some(response)))
}

fn response(
    broker: &Broker,
    call: &Call,
    request: &ApiVersionsRequest,
    keys: Vec<ApiVersion>,
) -> ApiVersionsResponse {
    let refuse =
        |error: ResponseError| ApiVersionsResponse::default().with_error_code(error.code());
    if call.version >= 3 && !is_named(request)
        || request.cluster_id.is_some() != (request.node_id != -1)
    {
        return refuse(ResponseError::InvalidRequest);
    }
    if let Some(cluster_id) = &request.cluster_id
        && (request.node_id != broker.id() || *cluster_id != broker.controller.image().cluster_id)
    {
        return refuse(ResponseError::RebootstrapRequired);
    }
    if call.version >= 3 {
        call.origin.set_software(&request.client_software_name, &request.client_software_version);
    }
    let response = ApiVersionsResponse::default().with_api_keys(keys);
    if call.version >= VERSION_FEATURES {
        with_features(broker, response, call.version)
    } else {
        response
    }
}

/// Adds this broker's supported features and the cluster's finalized levels.
fn with_features(
    broker: &Broker,
    response: ApiVersionsResponse,
    version: i16,
) -> ApiVersionsResponse {
    let (features, epoch) = features(broker);
    let supported = |feature: &Feature| {
        SupportedFeatureKey::default()
            .with_name(text(feature.name))
            .with_min_version(feature.min.max(i16::from(version < VERSION_LEVEL_ZERO)))
            .with_max_version(feature.max)
    };
    let finalized = |feature: &Feature| {
        FinalizedFeatureKey::default()
            .with_name(text(feature.name))
            .with_min_version_level(feature.finalized)
            .with_max_version_level(feature.finalized)
    };
    // Kafka does not list a feature at level 0 as finalized.
    let enabled = features.iter().filter(|feature| feature.finalized > 0);
    response
        .with_supported_features(features.iter().map(supported).collect())
        .with_finalized_features(enabled.map(finalized).collect())
        .with_finalized_features_epoch(epoch)
}

/// From version 3 on a client says what it is (KIP-511).
fn is_named(request: &ApiVersionsRequest) -> bool {
    let allowed = |text: &str| {
        let inner = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.');
        let outer = |b: Option<u8>| b.is_some_and(|b| b.is_ascii_alphanumeric());
        let bytes = text.as_bytes();
        outer(bytes.first().copied()) && outer(bytes.last().copied()) && text.bytes().all(inner)
    };
    allowed(&request.client_software_name) && allowed(&request.client_software_version)
}

/// The response to a version of ApiVersions that is not known.
///
/// # Errors
/// [`Refused::Unencodable`].
pub(crate) fn unsupported(call: &Call, keys: Vec<ApiVersion>) -> Result<Responding, Refused> {
    let response = ApiVersionsResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_api_keys(keys);
    call.respond_as(&response, 0).map(|response| Responding::Now(Some(response)))
}

//! Values that a request gives as a number, or as the text that a user would type on the command line.
//!
//! Not here: the parsers, which the commands share (`server/base/src/config/values.rs`).

use std::collections::BTreeMap;

use serde::Deserialize;
use utoipa::ToSchema;

use super::error::ApiError;
use jangbu_base::config::values::{quota_limit, time_at, without_unit};
use jangbu_broker::now_ms;

/// A whole number, or text. For a time: Unix milliseconds, or text such as `1h` (ago), `2026-01-31` or `2026-01-31T12:00:00Z`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(untagged, expecting = "a whole number, or text")]
pub(super) enum IntegerOrText {
    Number(i64),
    Text(String),
}

impl IntegerOrText {
    pub(super) fn time_ms(&self) -> Result<i64, ApiError> {
        match self {
            Self::Number(..0) => Err(ApiError::invalid("a time must not be negative")),
            Self::Number(time_ms) => Ok(*time_ms),
            Self::Text(text) => match time_at(text.trim(), now_ms()) {
                Ok(time) => Ok(time.0),
                Err(reason) => Err(ApiError::invalid(format!("invalid time: {reason}"))),
            },
        }
    }
}

/// A number, text, or null to remove the limit. A byte rate may have a unit, as in `10MB`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(untagged, expecting = "a number, text or null")]
pub(super) enum QuotaLimit {
    Number(f64),
    Text(String),
    Removed,
}

impl QuotaLimit {
    pub(super) fn of(&self, key: &str) -> Result<Option<f64>, ApiError> {
        match self {
            Self::Number(limit) => Ok(Some(*limit)),
            Self::Text(text) => quota_limit(key, text).map(Some).map_err(ApiError::invalid),
            Self::Removed => Ok(None),
        }
    }
}

/// Replaces the durations and sizes that have a unit with milliseconds and bytes.
pub(super) fn remove_units<V>(
    configs: &mut BTreeMap<String, V>,
    text_of: fn(&mut V) -> Option<&mut String>,
) -> Result<(), ApiError> {
    for (name, value) in configs {
        if let Some(text) = text_of(value) {
            *text = without_unit(name, text).map_err(ApiError::invalid)?;
        }
    }
    Ok(())
}

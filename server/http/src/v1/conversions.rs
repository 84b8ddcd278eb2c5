//! The node's memory for encoding and decoding records with schemas, which all routes share.

use std::sync::{Arc, OnceLock};

use jangbu_schemas::memory::Budget;

use super::context::Context;

/// Enough for an array of a million numbers, which fits the default `max.message.bytes`.
const BYTES_MAX: usize = 72 << 20;

/// Created on first use.
pub(super) type Conversions = OnceLock<Arc<Budget>>;

pub(super) fn budget(context: &Context) -> Arc<Budget> {
    Arc::clone(context.services.conversions.get_or_init(|| Arc::new(Budget::new(BYTES_MAX))))
}

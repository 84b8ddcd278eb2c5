//! The node's memory for encoding and decoding records with schemas, which all routes share.

use std::sync::{Arc, OnceLock};

use jangbu_base::config::memory::Sizes;
use jangbu_schemas::memory::Budget;

use super::context::Context;

/// Room for an array of a million numbers, which fits the default `max.message.bytes`.
const BYTES_MIN: usize = 72 << 20;

/// Sized on first use.
pub(super) type Conversions = OnceLock<Arc<Budget>>;

pub(super) fn budget(context: &Context) -> Arc<Budget> {
    Arc::clone(context.services.conversions.get_or_init(|| {
        Arc::new(Budget::new((Sizes::of(&context.broker.config).memory / 4).max(BYTES_MIN)))
    }))
}

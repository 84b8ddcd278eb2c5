//! The macros of `tracing`, with the targets that log filters name: `jangbu_client::producer`, not
//! `jangbu_client_core::producer`.
//!
//! Invariant: no other module calls those macros directly; `scripts/check-wire` checks that.

const PREFIX: &str = "jangbu_client";
pub(crate) const SUFFIX: &str = "_core";

/// The bytes of a module's path without the suffix of the crate's name.
pub(crate) const fn without_suffix<const N: usize>(path: &str) -> [u8; N] {
    let mut bytes = [0; N];
    let (prefix, modules) = bytes.split_at_mut(PREFIX.len());
    prefix.copy_from_slice(PREFIX.as_bytes());
    modules.copy_from_slice(path.as_bytes().split_at(PREFIX.len() + SUFFIX.len()).1);
    bytes
}

/// The log target of the calling module, as a constant.
macro_rules! target {
    () => {
        const {
            const BYTES: &[u8; module_path!().len() - $crate::logging::SUFFIX.len()] =
                &$crate::logging::without_suffix(module_path!());
            match str::from_utf8(BYTES) {
                Ok(target) => target,
                Err(_) => panic!("removing ASCII leaves UTF-8"),
            }
        }
    };
}

macro_rules! debug_span {
    ($($rest:tt)*) => { tracing::debug_span!(target: $crate::logging::target!(), $($rest)*) };
}

#[cfg(feature = "opentelemetry")]
macro_rules! info_span {
    ($($rest:tt)*) => { tracing::info_span!(target: $crate::logging::target!(), $($rest)*) };
}

macro_rules! debug {
    ($($rest:tt)*) => { tracing::debug!(target: $crate::logging::target!(), $($rest)*) };
}

// Importing a macro that is named `warn` would be ambiguous with the attribute.
macro_rules! warning {
    ($($rest:tt)*) => { tracing::warn!(target: $crate::logging::target!(), $($rest)*) };
}

macro_rules! error {
    ($($rest:tt)*) => { tracing::error!(target: $crate::logging::target!(), $($rest)*) };
}

#[cfg(feature = "opentelemetry")]
pub(crate) use info_span;
pub(crate) use {debug, debug_span, error, target, warning as warn};

#[cfg(test)]
mod tests {
    #[test]
    fn a_target_is_the_path_in_the_released_crate() {
        assert_eq!(super::target!(), "jangbu_client::logging::tests");
    }
}

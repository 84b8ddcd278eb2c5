//! The log macros of the server's crates: those of `tracing`, with targets under `jangbu_server`.
//!
//! Operators name targets in `--log-filter` and in their log pipelines, so a target must not depend on which crate holds a
//! module. Targets are computed at compile time.

#[doc(hidden)]
pub use tracing;

/// Prefixes of module paths, and their targets. The first match applies.
const TARGETS: &[(&str, &str)] = &[
    ("jangbu_base", "jangbu_server"),
    ("jangbu_http::status", "jangbu_server::api::status"),
    ("jangbu_http", "jangbu_server::api::http"),
    ("jangbu_kafka", "jangbu_server::api::kafka"),
    ("jangbu_produce", "jangbu_server::api::produce"),
    ("jangbu_server", "jangbu_server"),
    ("jangbu_", "jangbu_server::"),
];

/// The log target of a module. One of over 96 bytes does not compile.
#[derive(Debug)]
pub struct Target {
    bytes: [u8; 96],
    len: usize,
}

impl Target {
    /// The target for a `module_path!()`.
    pub const fn of(module: &str) -> Self {
        let empty = Self { bytes: [0; _], len: 0 };
        let mut targets = TARGETS;
        while let [(prefix, target), others @ ..] = targets {
            // `==` is not available in constants.
            if let Some((start, rest)) = module.split_at_checked(prefix.len())
                && start.eq_ignore_ascii_case(prefix)
            {
                return empty.append(target).append(rest);
            }
            targets = others;
        }
        empty.append(module)
    }

    const fn append(mut self, text: &str) -> Self {
        let (_, free) = self.bytes.split_at_mut(self.len);
        free.split_at_mut(text.len()).0.copy_from_slice(text.as_bytes());
        self.len += text.len();
        self
    }

    /// The target as text.
    pub const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(text) => text,
            Err(_) => panic!("only whole strings are appended"),
        }
    }
}

#[doc(hidden)]
#[macro_export]
macro_rules! event {
    ($level:ident, $($fields:tt)+) => {{
        const LOG_TARGET: &$crate::Target = &$crate::Target::of(module_path!());
        $crate::tracing::event!(
            target: LOG_TARGET.as_str(),
            $crate::tracing::Level::$level,
            { $($fields)+ }
        )
    }};
}

/// Like [`tracing::error!`].
#[macro_export]
macro_rules! error {
    ($($fields:tt)+) => { $crate::event!(ERROR, $($fields)+) };
}

/// Like [`tracing::warn!`].
#[macro_export]
macro_rules! warn {
    ($($fields:tt)+) => { $crate::event!(WARN, $($fields)+) };
}

/// Like [`tracing::info!`].
#[macro_export]
macro_rules! info {
    ($($fields:tt)+) => { $crate::event!(INFO, $($fields)+) };
}

/// Like [`tracing::debug!`].
#[macro_export]
macro_rules! debug {
    ($($fields:tt)+) => { $crate::event!(DEBUG, $($fields)+) };
}

/// Like [`tracing::trace!`].
#[macro_export]
macro_rules! trace {
    ($($fields:tt)+) => { $crate::event!(TRACE, $($fields)+) };
}

#[cfg(test)]
mod tests {
    use super::Target;

    #[test]
    fn targets_are_those_of_released_versions() {
        for (module, target) in [
            ("jangbu_base::resources::disk", "resources::disk"),
            ("jangbu_replication::peer::link", "replication::peer::link"),
            ("jangbu_controller", "controller"),
            ("jangbu_broker::tasks::scrub", "broker::tasks::scrub"),
            ("jangbu_coordinator::groups", "coordinator::groups"),
            ("jangbu_produce::append", "api::produce::append"),
            ("jangbu_kafka::connection", "api::kafka::connection"),
            ("jangbu_http::v1", "api::http::v1"),
            ("jangbu_http::status", "api::status"),
            ("jangbu_server::node", "node"),
        ] {
            assert_eq!(Target::of(module).as_str(), format!("jangbu_server::{target}"));
        }
    }
}

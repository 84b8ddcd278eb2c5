//! The routes of the HTTP port, each with the rule that decides who may use it.
//!
//! Invariant: the router is built only from [`ROUTES`], and every request passes `guard.rs` before its handler.

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{MethodRouter, any, get};

use super::{Shared, guard, keys, readyz, registry, show_metrics};
use crate::security::acl::Operation;

/// What a caller needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// Nothing; credentials are ignored.
    Open,
    /// This operation on the cluster.
    Cluster(Operation),
    /// This operation on the topic in the path.
    Topic(Operation),
    /// Authentication. The registry authorizes each request by its subjects.
    Subjects,
}

/// A path, its rule and its handler.
type Route = (&'static str, Rule, fn() -> MethodRouter<Shared>);

static ROUTES: &[Route] = &[
    ("/healthz", Rule::Open, || get(|| async { "ok\n" })),
    ("/readyz", Rule::Open, || get(readyz)),
    ("/metrics", Rule::Cluster(Operation::Describe), || get(show_metrics)),
    ("/topics/{topic}/keys", Rule::Topic(Operation::Read), || get(keys::list)),
    ("/topics/{topic}/keys/", Rule::Topic(Operation::Read), || get(keys::get)),
    ("/topics/{topic}/keys/{*key}", Rule::Topic(Operation::Read), || get(keys::get)),
    ("/registry", Rule::Subjects, || any(registry::serve)),
    ("/registry/", Rule::Subjects, || any(registry::serve)),
    ("/registry/{*path}", Rule::Subjects, || any(registry::serve)),
];

pub(super) fn router(shared: Shared) -> Router {
    let mut router = Router::new();
    for (path, rule, handler) in ROUTES {
        let guard = from_fn_with_state((shared.clone(), *rule), guard::guard);
        router = router.route(path, handler().layer(guard));
    }
    router.with_state(shared)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_probes_are_open() {
        let open = ROUTES.iter().filter(|route| route.1 == Rule::Open).map(|route| route.0);
        assert_eq!(open.collect::<Vec<_>>(), ["/healthz", "/readyz"]);
    }

    #[test]
    fn every_rule_fits_its_path() {
        for (path, rule, _) in ROUTES {
            assert_eq!(path.contains("{topic}"), matches!(rule, Rule::Topic(_)), "{path}");
            assert_eq!(path.starts_with("/registry"), *rule == Rule::Subjects, "{path}");
        }
    }
}

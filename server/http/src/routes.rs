//! The routes of the HTTP port, each with the rule that decides who may use it.
//!
//! Invariant: the router is built only from [`ROUTES`] and `v1.rs`, and every request passes `guard.rs` before its handler.

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any, get};
use utoipa_axum::router::OpenApiRouter;

use super::v1::error::{ApiError, Kind};
use super::v1::parameters::{self, Declared};
use super::{
    Shared, console, guard, iceberg, keys, origin, prefix, proxy, readyz, readyz_replicas,
    registry, show_metrics, v1,
};
use jangbu_base::config::Config;
use jangbu_base::security::acl::Operation;

/// What a caller needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// Nothing; credentials, Origin and Host are ignored.
    Open,
    /// Nothing: the console's files hold no data.
    Console,
    /// Nothing: the login and the description of the API.
    Public,
    /// This operation on the cluster.
    Cluster(Operation),
    /// This operation on the topic in the path.
    Topic(Operation),
    /// Authentication. The registry authorizes each request by its subjects.
    Subjects,
    /// Authentication. Each handler of `/api/v1` authorizes its request.
    Api,
    /// Authentication. Each handler of the REST Proxy API authorizes its request.
    Proxy,
    /// Authentication. The Iceberg catalog authorizes each request by its topic.
    Catalog,
}

impl Rule {
    /// Whether its routes belong to the HTTP API or the console, which `--no-http-api` turns off.
    pub(super) fn is_api(self) -> bool {
        matches!(self, Self::Console | Self::Public | Self::Api | Self::Proxy | Self::Catalog)
    }

    fn is_enabled(self, settings: &Config) -> bool {
        match self {
            Self::Console => settings.has_console(),
            _ => !(self.is_api() && settings.no_http_api),
        }
    }
}

/// A path, its rule and its handler.
type Route = (&'static str, Rule, fn() -> MethodRouter<Shared>);

static ROUTES: &[Route] = &[
    ("/healthz", Rule::Open, || get(|| async { "ok\n" })),
    ("/readyz", Rule::Open, || get(readyz)),
    ("/readyz/replicas", Rule::Open, || get(readyz_replicas)),
    ("/metrics", Rule::Cluster(Operation::Describe), || get(show_metrics)),
    ("/topics/{topic}/keys", Rule::Topic(Operation::Read), || get(keys::list)),
    ("/topics/{topic}/keys/", Rule::Topic(Operation::Read), || get(keys::get)),
    ("/topics/{topic}/keys/{*key}", Rule::Topic(Operation::Read), || get(keys::get)),
    ("/registry", Rule::Subjects, || any(registry::serve)),
    ("/registry/", Rule::Subjects, || any(registry::serve)),
    ("/registry/{*path}", Rule::Subjects, || any(registry::serve)),
    ("/iceberg/{*path}", Rule::Catalog, || any(iceberg::serve)),
    ("/brokers", Rule::Proxy, || get(proxy::brokers)),
    ("/topics", Rule::Proxy, || get(proxy::topics)),
    ("/topics/{topic}", Rule::Proxy, || get(proxy::topic).post(proxy::to_topic)),
    ("/topics/{topic}/partitions", Rule::Proxy, || get(proxy::partitions)),
    ("/topics/{topic}/partitions/{partition}", Rule::Proxy, || {
        get(proxy::partition).post(proxy::to_partition)
    }),
    ("/topics/{topic}/partitions/{partition}/offsets", Rule::Proxy, || get(proxy::offsets)),
    ("/", Rule::Console, || get(console::page)),
    ("/ui", Rule::Console, || get(console::page)),
    ("/ui/", Rule::Console, || get(console::page)),
    ("/ui/{*path}", Rule::Console, || get(console::page)),
    ("/assets/{name}", Rule::Console, || get(console::asset)),
];

pub(super) fn router(shared: Shared) -> Router {
    let settings = &shared.status.services().settings;
    let guard = |rule: Rule| from_fn_with_state((shared.clone(), rule), guard::guard);
    let mut router = Router::new();
    for (path, rule, handler) in ROUTES.iter().filter(|route| route.1.is_enabled(settings)) {
        router = router.route(path, handler().layer(guard(*rule)));
        // REST Proxy ignores a trailing slash.
        if *rule == Rule::Proxy {
            router = router.route(&format!("{path}/"), handler().layer(guard(*rule)));
        }
    }
    if Rule::Api.is_enabled(settings) {
        let guarded = |routes: OpenApiRouter<Shared>, rule| {
            let (routes, document) = routes.split_for_parts();
            let known = from_fn_with_state(Declared::by(&document), parameters::check);
            routes
                .method_not_allowed_fallback(wrong_method)
                .route_layer(known)
                .route_layer(guard(rule))
        };
        let api = guarded(v1::routes(), Rule::Api);
        router = router.nest(v1::PREFIX, api.merge(guarded(v1::public_routes(), Rule::Public)));
    }
    prefix::mount(router.fallback(unknown_path).with_state(shared.clone()), settings)
}

async fn wrong_method(request: Request) -> ApiError {
    Kind::MethodNotAllowed.error(format!("this path does not support {}", request.method()))
}

async fn unknown_path(request: Request) -> Response {
    let mut response = match request.uri().path().split('/').nth(1) {
        Some("api") => ApiError::not_found("this node serves no such path").into_response(),
        Some("consumers" | "v3") => proxy::unsupported(),
        _ if origin::is_browser(request.headers()) => {
            let text = "not found; a reverse proxy that does not strip its path prefix needs --http-path-prefix\n";
            (StatusCode::NOT_FOUND, text).into_response()
        }
        _ => StatusCode::NOT_FOUND.into_response(),
    };
    guard::protect(response.headers_mut(), Rule::Public);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_probes_are_open() {
        let open = ROUTES.iter().filter(|route| route.1 == Rule::Open).map(|route| route.0);
        assert_eq!(open.collect::<Vec<_>>(), ["/healthz", "/readyz", "/readyz/replicas"]);
    }

    #[test]
    fn only_the_login_and_the_document_are_public() {
        let paths = v1::public_routes().into_openapi().paths.paths.into_keys();
        assert_eq!(paths.collect::<Vec<_>>(), ["/openapi.json", "/session", "/session/oidc"]);
    }

    #[test]
    fn every_rule_fits_its_path() {
        for (path, rule, _) in ROUTES {
            let root = path.split('/').nth(1).unwrap();
            assert!(root.is_empty() || jangbu_base::config::http::ROUTE_ROOTS.contains(&root));
            assert_eq!(path.contains("{topic}/keys"), matches!(rule, Rule::Topic(_)), "{path}");
            assert_eq!(path.starts_with("/registry"), *rule == Rule::Subjects, "{path}");
        }
    }
}

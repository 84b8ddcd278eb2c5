//! Serves the web console's bundle, which `scripts/console build` writes to `server/console/dist`.
//!
//! Every path under `/ui` gets the same page, whose script does the routing. A proxy may have stripped a path prefix, so the
//! page names its files by a query on its own URL, and its script derives the prefix from [`DEPTH_HEADER`].

use std::io::Write;
use std::sync::OnceLock;

use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use percent_encoding::percent_decode_str;

use crate::prefix::decoded_segments;
use jangbu_base::platform::spawn_blocking;

/// How many segments of a page's path follow the prefix.
const DEPTH_HEADER: &str = "x-jangbu-depth";

struct Asset {
    name: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
    /// Made on first use, so a node whose console is never opened does no work for it.
    prepared: OnceLock<Prepared>,
}

struct Prepared {
    /// Weak, because it stands for both encodings.
    etag: String,
    gzip: Option<Vec<u8>>,
}

macro_rules! asset {
    ($name:literal, $content_type:literal) => {
        Asset {
            name: $name,
            content_type: $content_type,
            bytes: include_bytes!(concat!("../../console/dist/", $name)),
            prepared: OnceLock::new(),
        }
    };
}

static PAGE: Asset = asset!("index.html", "text/html; charset=utf-8");
static ASSETS: [Asset; 3] = [
    asset!("console.js", "text/javascript; charset=utf-8"),
    asset!("console.css", "text/css; charset=utf-8"),
    asset!("favicon.svg", "image/svg+xml"),
];

pub(super) async fn page(uri: Uri, headers: HeaderMap) -> Response {
    if let Some(path) = uri.query().and_then(|query| query.strip_prefix("file=")) {
        return file(&percent_decode_str(path).decode_utf8_lossy(), &headers).await;
    }
    let depth = decoded_segments(uri.path()).len();
    ([(DEPTH_HEADER, depth.to_string())], PAGE.respond(&headers).await).into_response()
}

pub(super) async fn asset(uri: Uri, headers: HeaderMap) -> Response {
    file(uri.path(), &headers).await
}

async fn file(path: &str, headers: &HeaderMap) -> Response {
    let name = path.strip_prefix("/assets/");
    match ASSETS.iter().find(|asset| Some(asset.name) == name) {
        Some(asset) => asset.respond(headers).await,
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

impl Asset {
    fn prepare(&self) -> &Prepared {
        self.prepared.get_or_init(|| {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            let gzip = encoder.write_all(self.bytes).and_then(|()| encoder.finish()).ok();
            let etag = format!("W/\"{:x}-{:08x}\"", self.bytes.len(), crc32c::crc32c(self.bytes));
            Prepared { etag, gzip }
        })
    }

    async fn respond(&'static self, request: &HeaderMap) -> Response {
        let prepared = match self.prepared.get() {
            Some(prepared) => prepared,
            None => match spawn_blocking(|| self.prepare()).await {
                Ok(prepared) => prepared,
                Err(_) => return StatusCode::SERVICE_UNAVAILABLE.into_response(),
            },
        };
        // The names carry no version, so a browser has to revalidate to notice an upgrade.
        let caching = [
            (header::ETAG, prepared.etag.as_str()),
            (header::CACHE_CONTROL, "no-cache"),
            (header::VARY, "accept-encoding"),
        ];
        if items(request, header::IF_NONE_MATCH).any(|tag| tag == prepared.etag) {
            return (StatusCode::NOT_MODIFIED, caching).into_response();
        }
        let content_type = [(header::CONTENT_TYPE, self.content_type)];
        match prepared.gzip.as_deref().filter(|_| accepts_gzip(request)) {
            Some(gzip) => {
                (caching, content_type, [(header::CONTENT_ENCODING, "gzip")], gzip).into_response()
            }
            None => (caching, content_type, self.bytes).into_response(),
        }
    }
}

/// The items of a comma-separated header.
fn items(headers: &HeaderMap, name: header::HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    items(headers, header::ACCEPT_ENCODING).any(|item| {
        let (coding, parameter) = item.split_once(';').unwrap_or((item, ""));
        let weight = parameter.trim().strip_prefix("q=").and_then(|it| it.parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_none_or(|weight| weight > 0.0)
    })
}

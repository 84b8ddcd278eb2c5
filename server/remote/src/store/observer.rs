//! Learns from the headers of responses what the library does not pass on: whether the bucket keeps deleted objects.

use std::sync::Arc;

use async_trait::async_trait;
use jangbu_panics::sync::Mutex;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};

const LOCK_HEADERS: [&str; 3] = [
    "x-amz-object-lock-retain-until-date",
    "x-goog-object-lock-retain-until-date",
    "x-ms-immutability-policy-until-date",
];
const VERSION_HEADERS: [&str; 2] = ["x-amz-version-id", "x-ms-version-id"];
/// Azure has it in each part of the response to a batch of deletions.
const DELETE_TYPE_HEADER: &str = "x-ms-delete-type-permanent:";

#[derive(Debug, Default)]
pub(super) struct Seen {
    /// Whether the server has served or throttled a request, so that the settings are right.
    pub(super) is_reachable: bool,
    /// Whether the last object that was written got a version.
    pub(super) is_versioned: bool,
    /// As the server has written it, for the last manifest that was read.
    pub(super) locked_until: Option<String>,
    /// Whether Azure has kept the last object that was deleted; `None` before the first.
    pub(super) deletes_softly: Option<bool>,
}

/// Clones share what was seen.
#[derive(Clone, Debug, Default)]
pub(super) struct Observer(pub(super) Arc<Mutex<Seen>>);

impl HttpConnector for Observer {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Observed { client, observer: self.clone() }))
    }
}

#[derive(Debug)]
struct Observed {
    client: HttpClient,
    observer: Observer,
}

#[async_trait]
impl HttpService for Observed {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_put = request.method() == "PUT";
        let is_manifest = request.uri().path().contains(crate::names::MANIFESTS);
        let is_batch = request.uri().query().is_some_and(|query| query.contains("comp=batch"));
        let mut response = self.client.execute(request).await?;
        if is_batch && response.status().is_success() {
            let (head, body) = response.into_parts();
            let body = body.bytes().await?;
            if let Some(is_soft) = deletes_softly(&String::from_utf8_lossy(&body)) {
                self.observer.0.lock().deletes_softly = Some(is_soft);
            }
            response = HttpResponse::from_parts(head, body.into());
        }
        let header = |name: &&str| response.headers().get(*name)?.to_str().ok();
        let (status, mut seen) = (response.status(), self.observer.0.lock());
        seen.is_reachable |= status.is_success() || matches!(status.as_u16(), 429 | 503);
        if status.is_success() && is_put {
            seen.is_versioned =
                VERSION_HEADERS.iter().find_map(header).is_some_and(|id| id != "null");
        } else if status.is_success() && is_manifest {
            seen.locked_until = LOCK_HEADERS.iter().find_map(header).map(|at| format!("{at:.40}"));
        }
        drop(seen);
        Ok(response)
    }
}

/// `None` if the batch has deleted nothing.
fn deletes_softly(body: &str) -> Option<bool> {
    let body = body.to_ascii_lowercase();
    let values = body.lines().filter_map(|line| line.strip_prefix(DELETE_TYPE_HEADER));
    values.map(|is_permanent| is_permanent.trim() != "true").max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn azures_soft_delete_is_read_from_the_parts_of_a_batch() {
        let part = |is_permanent: bool| {
            format!("--b\r\n\r\nHTTP/1.1 202\r\nx-ms-delete-type-permanent: {is_permanent}\r\n")
        };
        assert_eq!(deletes_softly(&part(true)), Some(false));
        assert_eq!(deletes_softly(&[part(true), part(false)].concat()), Some(true));
        assert_eq!(deletes_softly("--b\r\n\r\nHTTP/1.1 404\r\n"), None);
    }
}

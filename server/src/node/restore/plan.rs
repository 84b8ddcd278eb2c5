//! What the first run of a restore chooses, for the other nodes and for resuming: `MANIFEST[+LATER]….STARTED.SOURCE.CLUSTER`.
//!
//! Invariant: the new cluster id ends with a checksum of everything that shapes the cluster, so nodes that were given
//! different arguments never share one.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

use super::source::Source;
use super::{Error, Request, failed, marker};

const RANDOM_BYTES: usize = 12;

pub(super) struct Plan {
    pub(super) manifest: u64,
    /// The manifests of the later points whose groups get positions.
    pub(super) later: Vec<u64>,
    pub(super) started_ms: i64,
    pub(super) source: String,
    pub(super) cluster_id: String,
}

impl Plan {
    pub(super) fn new(request: &Request, source: &Source, gaps: &[String]) -> Self {
        let plan = Self {
            manifest: source.point.manifest,
            later: source.later_points.iter().map(|point| point.manifest).collect(),
            started_ms: jangbu_broker::now_ms(),
            source: source.metadata.cluster_id.clone(),
            cluster_id: String::new(),
        };
        Self {
            cluster_id: plan.id(&Uuid::new_v4().as_bytes()[..RANDOM_BYTES], request, gaps),
            ..plan
        }
    }

    pub(super) fn fits(&self, request: &Request, gaps: &[String]) -> bool {
        let id = URL_SAFE_NO_PAD.decode(&self.cluster_id).unwrap_or_default();
        id.get(..RANDOM_BYTES)
            .is_some_and(|random| self.id(random, request, gaps) == self.cluster_id)
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(4, '.');
        let mut manifests = parts.next()?.split('+').map(|manifest| manifest.parse().ok());
        Some(Self {
            manifest: manifests.next()??,
            later: manifests.collect::<Option<_>>()?,
            started_ms: parts.next()?.parse().ok()?,
            source: parts.next()?.to_owned(),
            cluster_id: parts.next()?.to_owned(),
        })
    }

    fn id(&self, random: &[u8], request: &Request, gaps: &[String]) -> String {
        let Request { node, to_ms, racks, pause_retention_ms, .. } = request;
        let nodes = node.role().map(|role| role.nodes()).unwrap_or_default();
        let chosen = (env!("CARGO_PKG_VERSION"), self.manifest, self.started_ms, &self.source);
        let given = (nodes, racks, to_ms, pause_retention_ms, &node.object_store);
        let text = format!("{random:?}{chosen:?}{:?}{given:?}{}", self.later, gaps.concat());
        let checksum = crc32c::crc32c(text.as_bytes());
        URL_SAFE_NO_PAD.encode([random, &checksum.to_be_bytes()].concat())
    }
}

pub(super) fn mismatch(request: &Request, resumes: bool) -> Error {
    match resumes {
        true => marker::other_restore(&request.node.data),
        false => failed(
            "--plan does not match the other arguments, the lost objects or this release; use the \
             command that the first node printed",
        ),
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.manifest)?;
        self.later.iter().try_for_each(|manifest| write!(f, "+{manifest}"))?;
        write!(f, ".{}.{}.{}", self.started_ms, self.source, self.cluster_id)
    }
}

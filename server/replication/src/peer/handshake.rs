//! The first two frames of a connection: who calls whom, and whether they may talk.
//!
//! Invariants:
//! - Two nodes use the highest version that both support, and none below the cluster's metadata version.
//! - Another cluster, data directory or node than the one meant is refused, with the reason in words.
//! - Between a node that belongs to a cluster and one that belongs to none, only joining and forming is possible.

use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message;
use tokio::io::AsyncRead;

use super::frame::{self, Reader};
use super::{Identity, NO_NODE, Request, writer};
use jangbu_base::protocol::proto::peer::{Hello, Welcome};
use jangbu_base::protocol::version;
use jangbu_base::security::stream::WriteHalf;

/// Stands for a lane in the hello of a connection for one request.
pub(super) const ONCE: u32 = 3;
/// The number of the relay lane in a hello.
pub(super) const RELAY: u32 = 4;
/// That of the metadata lane.
pub(super) const METADATA: u32 = 5;

/// Why a handshake has no second frame.
pub(super) const CLOSED: &str = "the connection was closed during the handshake";

/// Begins the refusal of a process that has this node's id.
pub const DUPLICATE_ID: &str = "two nodes have the ID";

/// Part of the refusal of an unknown data directory.
pub const OTHER_DIRECTORY: &str = "is registered with a different data directory";

/// The other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Other {
    pub(super) node: i32,
    pub(super) cluster_id: String,
    pub(super) directory: [u8; 16],
    pub(super) incarnation: u64,
    /// The negotiated version.
    pub(super) version: u32,
    /// Only a welcome says so.
    pub(super) holds_version: bool,
    /// Whether it may be sent compressed frames, by its welcome.
    pub(super) accepts_compression: bool,
}

/// What two nodes may say to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Terms {
    /// They are of one cluster.
    Everything,
    /// One of them is of none.
    JoinOrForm,
    /// They are of different clusters.
    Nothing,
}

/// The terms of two cluster ids.
pub(super) fn terms(one: &str, other: &str) -> Terms {
    if one.is_empty() || other.is_empty() {
        Terms::JoinOrForm
    } else if one == other {
        Terms::Everything
    } else {
        Terms::Nothing
    }
}

impl Terms {
    /// Whether a request is one of those that these terms allow; pings always are.
    pub(super) fn allow(self, request: &Request) -> bool {
        match self {
            Self::Everything => true,
            Self::JoinOrForm => {
                matches!(
                    request,
                    Request::Join(_)
                        | Request::Form(_)
                        | Request::Ping(_)
                        | Request::ReadLogEnds(_)
                )
            }
            Self::Nothing => false,
        }
    }
}

/// The first message of a connection to node `to`, or to whoever listens ([`NO_NODE`]).
pub(super) fn hello(identity: &Identity, to: i32, lane: u32) -> Hello {
    Hello {
        version: identity.version_min,
        version_max: version::CURRENT,
        cluster_id: identity.cluster_id.clone(),
        node: encode(identity.node),
        to: encode(to),
        address: String::new(),
        directory: Bytes::copy_from_slice(&identity.directory),
        incarnation: identity.incarnation,
        lane,
        generation: 0,
        history: None,
        // 0.5.0 reports slow transfers only to a node that sets this.
        reports_transfers: true,
    }
}

/// The response to a hello.
pub(super) fn welcome(identity: &Identity, refused: String) -> Welcome {
    Welcome {
        refused,
        version_max: version::CURRENT,
        cluster_id: identity.cluster_id.clone(),
        node: encode(identity.node),
        directory: Bytes::copy_from_slice(&identity.directory),
        incarnation: identity.incarnation,
        holds_version: identity.holds_version,
        // Without this, 0.5.0 would time appends out, and open no metadata lane.
        reports_transfers: true,
        accepts_compression: true,
        ..Welcome::default()
    }
}

fn encode(node: i32) -> Option<i32> {
    (node != NO_NODE).then_some(node)
}

/// Whether this node takes a connection. `known` is the directory that the node is known to have.
///
/// # Errors
/// Why not.
pub(super) fn judge(
    hello: &Hello,
    identity: &Identity,
    known: Option<[u8; 16]>,
) -> Result<Other, String> {
    let node = hello.node.unwrap_or(NO_NODE);
    super::lineage::check(node, &hello.cluster_id, &identity.cluster_id)?;
    let version = negotiate(node, hello.version..=hello.version_max.max(hello.version), identity)?;
    if hello.lane > METADATA {
        return Err(format!("unknown connection lane {}", hello.lane));
    }
    if let Some(to) = hello.to.filter(|to| *to != identity.node) {
        return Err(meant(to, identity.node));
    }
    let is_self =
        hello.directory == identity.directory[..] && hello.incarnation == identity.incarnation;
    if hello.node == Some(identity.node)
        && !is_self
        && terms(&hello.cluster_id, &identity.cluster_id) != Terms::Nothing
    {
        return Err(format!("{DUPLICATE_ID} {node}; assign a different ID to one of them"));
    }
    let other = other(node, &hello.cluster_id, &hello.directory, hello.incarnation, version)?;
    check(&other, identity, known)?;
    Ok(other)
}

/// Whether this node uses a connection that it has opened to node `to`, or to whoever listens ([`NO_NODE`]).
///
/// # Errors
/// Why not.
pub(super) fn judge_welcome(
    welcome: &Welcome,
    identity: &Identity,
    to: i32,
    known: Option<[u8; 16]>,
) -> Result<Other, String> {
    if !welcome.refused.is_empty() {
        // It goes into the log.
        return Err(welcome.refused.replace(char::is_control, " "));
    }
    let node = welcome.node.unwrap_or(NO_NODE);
    if to != NO_NODE && to != node {
        return Err(meant(to, node));
    }
    // It would count as alive, and so keep itself from taking over its id.
    if to != NO_NODE && welcome.cluster_id.is_empty() && !identity.cluster_id.is_empty() {
        return Err(format!("node {node} does not belong to a cluster yet"));
    }
    let version = negotiate(node, version::FIRST..=welcome.version_max, identity)?;
    let other = other(node, &welcome.cluster_id, &welcome.directory, welcome.incarnation, version)?;
    check(&other, identity, known)?;
    let Welcome { holds_version, accepts_compression, .. } = *welcome;
    Ok(Other { holds_version, accepts_compression, ..other })
}

/// The highest version in both the range of `node` and this node's.
fn negotiate(node: i32, other: RangeInclusive<u32>, identity: &Identity) -> Result<u32, String> {
    let ((oldest, newest), own) = (other.into_inner(), identity.node);
    let (own_oldest, own_newest) = (identity.version_min, version::CURRENT);
    let version = newest.min(own_newest);
    if version >= oldest.max(own_oldest) {
        return Ok(version);
    }
    if newest < version::OLDEST {
        return Err(obsolete(node));
    }
    let (node, own) = (describe(node), describe(own));
    let older = if newest < own_oldest { &node } else { &own };
    Err(format!(
        "{node} supports peer protocol versions {oldest} to {newest}, but {own} accepts \
         {own_oldest} to {own_newest}; upgrade {older}"
    ))
}

/// Why a node of a release before the previous one is refused.
pub(super) fn obsolete(node: i32) -> String {
    format!(
        "{} runs a release before {}, which cannot share a cluster with {}; see \"Older clusters\" in \
         the upgrade guide before you upgrade another broker",
        describe(node),
        version::PREVIOUS_RELEASE,
        env!("CARGO_PKG_VERSION")
    )
}

/// A node's name in a message.
fn describe(node: i32) -> String {
    match node {
        NO_NODE => "a node without an ID".to_owned(),
        node => format!("node {node}"),
    }
}

fn meant(to: i32, node: i32) -> String {
    let there = describe(node);
    format!("expected node {to} at this address, but found {there}; check the peer addresses")
}

fn other(
    node: i32,
    cluster_id: &str,
    directory: &[u8],
    incarnation: u64,
    version: u32,
) -> Result<Other, String> {
    let Ok(directory) = directory.try_into() else {
        let bytes = directory.len();
        return Err(format!("the directory ID of node {node} is {bytes} bytes, expected 16"));
    };
    if node < NO_NODE || (node == NO_NODE && !cluster_id.is_empty()) {
        return Err(format!("{node} is not a valid node ID for a cluster member"));
    }
    Ok(Other {
        node,
        cluster_id: cluster_id.to_owned(),
        directory,
        incarnation,
        version,
        holds_version: false,
        accepts_compression: false,
    })
}

fn check(other: &Other, identity: &Identity, known: Option<[u8; 16]>) -> Result<(), String> {
    let node = other.node;
    if terms(&other.cluster_id, &identity.cluster_id) == Terms::Nothing {
        return Err(format!(
            "node {node} belongs to cluster {:?}, but node {} belongs to cluster {:?}; one of \
             them uses an address or data directory of the wrong cluster",
            other.cluster_id, identity.node, identity.cluster_id
        ));
    }
    if known.is_some_and(|known| known != other.directory) {
        return Err(format!("node {node} {OTHER_DIRECTORY}"));
    }
    Ok(())
}

/// Sends a message of the handshake.
///
/// # Errors
/// The socket's.
pub(super) async fn send(output: &mut WriteHalf, message: &impl Message) -> Result<(), String> {
    let frame = frame::encode(message, Vec::new())?;
    writer::write_frame(output, frame).await.map_err(|error| error.to_string())
}

/// Receives a message of the handshake.
///
/// # Errors
/// [`frame::Error`], or that the other end has closed the connection.
pub(super) async fn receive<M: Message + Default>(
    input: &mut Reader<impl AsyncRead + Unpin>,
) -> Result<M, String> {
    match input.message().await {
        Ok(Some(message)) => Ok(message),
        Ok(None) => Err(CLOSED.to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

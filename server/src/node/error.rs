//! Why a node cannot start or go on.

use jangbu_base::config;

/// Why a node could not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A value of the configuration is out of its bounds.
    #[error(transparent)]
    Config(#[from] config::Error),
    /// The data directory cannot be used.
    #[error(transparent)]
    Engine(#[from] jangbu_engine::Error),
    /// An address cannot be listened on.
    #[error(
        "cannot listen on {address} ({flag}): {source}; check whether another node is \
         running, or choose another port with {flag}"
    )]
    Listen {
        /// The address.
        address: String,
        /// The flag that sets it.
        flag: &'static str,
        /// What the system said.
        source: std::io::Error,
    },
    /// The data directory belongs to another node.
    #[error(
        "the data directory belongs to node {stored}, but this node is {given}; start it with \
         --node {stored} or use a different data directory"
    )]
    OtherNode {
        /// The node id in the data directory.
        stored: String,
        /// The node id asked for.
        given: i32,
    },
    /// The data directory is in use by a cluster of one, which does not become part of another cluster.
    #[error(
        "the data directory belongs to a single-node cluster, which cannot become part of \
         another cluster; use a new data directory to form or join a cluster, or expand \
         this one by starting this node with --peer-listen and new nodes with --join"
    )]
    OneNode,
    /// The data directory belongs to a cluster of several nodes, and the node was started as if alone.
    #[error(
        "the data directory belongs to node {node} of a cluster ({nodes}); start it with its \
         original --cluster or --join flag, or with --peer-listen"
    )]
    NotAlone {
        /// The node id in the data directory.
        node: i32,
        /// The nodes of its cluster, and where they are.
        nodes: String,
    },
    /// The data directory says another cluster than the metadata.
    #[error(
        "the data directory belongs to cluster {stored}, but its metadata belongs to cluster \
         {found}; part of it was copied from another node, so restore the whole directory"
    )]
    OtherCluster {
        /// The cluster in the data directory.
        stored: String,
        /// The cluster in the metadata.
        found: String,
    },
    /// The cluster knows this node's id with another data directory.
    #[error(
        "node {node} is registered with a different data directory; this one is stale and was \
         replaced; to rejoin while no other node has this ID, move it aside and start with a new \
         one, and keep it until `jangbu cluster health` passes"
    )]
    OtherDirectory {
        /// The node's id.
        node: i32,
    },
    /// The node was removed from the cluster.
    #[error(
        "node {node} was removed from the cluster; to add it as a new node, start it with a \
         new data directory and --join HOST:PORT, without --node"
    )]
    Removed {
        /// The node's id.
        node: i32,
    },
    /// Stored state does not decode, or the cluster does not form.
    #[error("{0}")]
    Start(String),
}

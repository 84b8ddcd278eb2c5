//! The generated types of `server/base/proto`: what this node persists, and what it says to other nodes
//! and to clients that ask for keys.

#![allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines,
    reason = "generated code"
)]

pub mod consensus {
    include!(concat!(env!("OUT_DIR"), "/jangbu.consensus.rs"));
}

pub mod get {
    include!(concat!(env!("OUT_DIR"), "/jangbu.get.rs"));
}

pub mod health {
    include!(concat!(env!("OUT_DIR"), "/jangbu.health.rs"));
}

pub mod metadata {
    include!(concat!(env!("OUT_DIR"), "/jangbu.metadata.rs"));
}

pub mod partition {
    include!(concat!(env!("OUT_DIR"), "/jangbu.partition.rs"));
}

pub mod peer {
    include!(concat!(env!("OUT_DIR"), "/jangbu.peer.rs"));
}

pub mod recovery {
    include!(concat!(env!("OUT_DIR"), "/jangbu.recovery.rs"));
}

/// Replaces the derived implementation, which would print the keys.
impl std::fmt::Debug for metadata::Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

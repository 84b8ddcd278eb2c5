//! The generated types of `server/base/proto`: what this node persists, and what it says to other nodes
//! and to clients that ask for keys.

#![allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines,
    reason = "generated code"
)]

pub mod backup {
    include!(concat!(env!("OUT_DIR"), "/jangbu.backup.rs"));
}

pub mod consensus {
    include!(concat!(env!("OUT_DIR"), "/jangbu.consensus.rs"));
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

pub mod remote {
    include!(concat!(env!("OUT_DIR"), "/jangbu.remote.rs"));
}

pub mod share {
    include!(concat!(env!("OUT_DIR"), "/jangbu.share.rs"));
}

/// Omits the metadata, which holds credentials.
impl std::fmt::Debug for remote::Point {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Point").field("manifest", &self.manifest).finish_non_exhaustive()
    }
}

/// Replaces the derived implementation, which would print the keys.
impl std::fmt::Debug for metadata::Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

pub use jangbu_wire::protobuf::{admin, get, health, links};

#[cfg(test)]
mod tests {
    use std::fs::read_to_string;

    #[test]
    fn the_messages_of_the_wire_crate_are_up_to_date() {
        for (name, committed) in [
            ("admin", include_str!("../../../../client/wire/src/protobuf/admin.rs")),
            ("get", include_str!("../../../../client/wire/src/protobuf/get.rs")),
            ("health", include_str!("../../../../client/wire/src/protobuf/health.rs")),
            ("links", include_str!("../../../../client/wire/src/protobuf/links.rs")),
        ] {
            let generated = format!("{}/jangbu.{name}.rs", env!("OUT_DIR"));
            let (_header, code) = committed.split_once("\n\n").unwrap();
            assert!(
                code == read_to_string(&generated).unwrap(),
                "replace what follows the header of client/wire/src/protobuf/{name}.rs with {generated}"
            );
        }
    }
}

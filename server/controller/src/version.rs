//! Raises the cluster's metadata version once every broker supports the next one.
//!
//! The controller decides from its live connections, not from the metadata: an older broker drops unknown fields from its
//! snapshots, and a broker may have been rolled back since it registered. So a broker that is down delays the upgrade
//! until it returns or is removed. If any broker holds the version, it rises only on request.

use std::collections::BTreeMap;

use super::{Command, Controller, Data, Error, outcome, proto};
use jangbu_base::protocol::version;
use jangbu_boxed::boxed;
use jangbu_replication::peer::PeerState;

impl Controller {
    /// Raises the metadata version if all brokers allow it. For the leader of the metadata group.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn raise_version(&self) -> Result<(), Error> {
        if self.image().metadata_version >= version::CURRENT
            || self.peers.version_holder().is_some()
        {
            return Ok(());
        }
        let peers = BTreeMap::clone(&self.peers.states().borrow());
        let oldest = oldest(&self.other_members(), &peers);
        self.set_version(oldest.map_or(u32::MAX, |(found, _)| found).min(version::CURRENT)).await
    }

    /// A broker that does not support `version`, or is not connected.
    pub fn version_blocker(&self, version: u32) -> Option<i32> {
        let members = self.other_members();
        let peers = BTreeMap::clone(&self.peers.states().borrow());
        oldest(&members, &peers).filter(|(found, _)| *found < version).map(|(_, id)| id)
    }

    fn other_members(&self) -> Vec<i32> {
        let mut members: Vec<i32> = self.image().brokers.keys().copied().collect();
        members.extend(self.voters());
        members.retain(|member| *member != self.broker);
        members
    }

    /// Raises the metadata version, even if it is held. The caller has checked that every broker supports it.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn set_version(&self, version: u32) -> Result<(), Error> {
        if version <= self.image().metadata_version {
            return Ok(());
        }
        self.submit(Command::SetMetadataVersion(proto::SetMetadataVersion { version })).await?;
        jangbu_log::info!(version, "raised the metadata version; older releases are refused");
        Ok(())
    }
}

/// Refuses a command about users or ACLs below their version, exactly as a replica that does not know the command does.
pub(super) fn require_security(data: &Data) -> Result<(), outcome::Error> {
    if data.metadata_version < version::SECURITY { Err(outcome::Error::Stale) } else { Ok(()) }
}

/// The lowest version among `members` and the connected peers, and who has it. A member that is down has version 0.
fn oldest(members: &[i32], peers: &BTreeMap<i32, PeerState>) -> Option<(u32, i32)> {
    let down = members.iter().filter(|id| !peers.get(*id).is_some_and(|peer| peer.alive));
    let connected = peers.iter().filter(|(_, peer)| peer.alive);
    down.map(|id| (0, *id)).chain(connected.map(|(id, peer)| (peer.version, *id))).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_the_lowest_of_all_brokers_and_unknown_while_one_is_down() {
        let peer = |alive, version| PeerState { alive, version, ..PeerState::default() };
        let peers = [(2, peer(true, 2)), (3, peer(false, 2))].into();
        assert_eq!(oldest(&[2], &peers), Some((2, 2)));
        assert_eq!(oldest(&[2, 3], &peers), Some((0, 3)), "it may come back rolled back");
        assert_eq!(oldest(&[2, 4], &peers), Some((0, 4)));
        let peers = [(2, peer(true, 2)), (3, peer(true, 1))].into();
        assert_eq!(oldest(&[2], &peers), Some((1, 3)), "3 is about to register");
        assert_eq!(oldest(&[], &BTreeMap::new()), None);
    }
}

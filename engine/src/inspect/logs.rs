//! The Raft state and the node values of a stopped store, read without modifying it.

use bytes::Bytes;

use super::Store;
use crate::encoding::entry::LogState;
use crate::encoding::{keys, rows};
use crate::error::Result;
use crate::ids::PartitionId;
use crate::log::recovery;
use crate::state::State;
use crate::store::db::failed;

impl Store {
    /// Every log with the number of its replica, by id.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Corrupt`].
    pub fn replicas(&self) -> Result<Vec<(PartitionId, u32)>> {
        let logs = recovery::partitions(&self.db)?;
        Ok(logs.into_iter().map(|(id, _, replica)| (id, replica)).collect())
    }

    /// Both ends of a log, and its vote.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Corrupt`].
    pub fn log_state(&self, id: PartitionId) -> Result<(LogState, Option<Bytes>)> {
        let state = State::recovered(recovery::find(&self.db, id)?);
        Ok((state.log_state(), state.vote.clone()))
    }

    /// What [`crate::Engine::set_node_value`] stored.
    ///
    /// # Errors
    /// [`crate::Error::Storage`].
    pub fn node_value(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let value = self.db.raw().get_cf(&self.db.node(), keys::node(key));
        let value = value.map_err(failed("reading node metadata"))?;
        Ok(value.as_deref().and_then(rows::decode_opaque).map(<[u8]>::to_vec))
    }
}

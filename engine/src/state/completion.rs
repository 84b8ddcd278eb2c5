//! How a caller learns that its command is durable.

use std::sync::Arc;

use crate::error::Result;
use crate::ids::Index;

/// Called once the command is durable, or with the reason why it never will be.
pub(crate) type Done = Box<dyn FnOnce(Result<()>) + Send>;

/// Receives the results of [`PartitionLog::append_shared`](crate::PartitionLog::append_shared). It must neither append nor block.
pub trait SyncListener: Send + Sync {
    /// Called from an engine thread, in the order of the appends, once the log is durable up to `last` or never will be.
    fn synced(self: Arc<Self>, last: Index, result: Result<()>);
}

/// Who waits for a command.
pub(crate) enum Completion {
    Callback(Done),
    /// With the last index of the append.
    Listener(Arc<dyn SyncListener>, Index),
}

impl Completion {
    pub(crate) fn call(self, result: Result<()>) {
        match self {
            Self::Callback(done) => done(result),
            Self::Listener(listener, last) => listener.synced(last, result),
        }
    }
}

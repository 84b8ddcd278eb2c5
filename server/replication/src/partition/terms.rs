//! Which local replicas have entered a new term, so that tasks which follow leadership need not scan all of them.

use std::collections::BTreeSet;

use jangbu_engine::PartitionId;
use tokio::sync::watch;

use jangbu_base::resources::journal::{Cursor, Journal};

/// The term changes of one node's replicas.
#[derive(Debug, Default)]
pub struct Terms {
    journal: jangbu_panics::sync::Mutex<Journal<PartitionId>>,
    changed: watch::Sender<()>,
}

impl Terms {
    /// Records that a replica has started, or has applied the first entry of a term.
    pub fn note(&self, id: PartitionId) {
        self.journal.lock().push(id);
        self.changed.send_replace(());
    }

    /// Changes with every [`Terms::note`].
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// See [`Journal::since`].
    pub fn since(&self, cursor: &mut Cursor) -> Option<BTreeSet<PartitionId>> {
        self.journal.lock().since(cursor)
    }
}

//! Who waits for a partition's high watermark to move: long polls.
//!
//! One fetch watches up to thousands of partitions with one [`Notify`], so registering is a push
//! under a short lock and costs an append nothing while nobody waits.

use std::sync::Arc;

use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;

use super::machine::Progress;

/// The waiters of one partition.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    list: Mutex<Vec<Arc<Notify>>>,
}

impl Waiters {
    /// Wakes everybody. `notify_one` keeps a permit for a waiter that is about to wait.
    pub(super) fn notify_all(&self) {
        for notify in self.list.lock().iter() {
            notify.notify_one();
        }
    }
}

/// A registration; dropping it ends it.
#[derive(Debug)]
pub struct Waiting {
    progress: Arc<Progress>,
    /// The address of its [`Notify`], which the list keeps alive.
    id: usize,
}

impl Waiting {
    pub(super) fn new(progress: Arc<Progress>, notify: &Arc<Notify>) -> Self {
        let id = Arc::as_ptr(notify).addr();
        progress.waiters.list.lock().push(Arc::clone(notify));
        Self { progress, id }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let mut list = self.progress.waiters.list.lock();
        if let Some(at) = list.iter().position(|notify| Arc::as_ptr(notify).addr() == self.id) {
            list.remove(at);
        }
    }
}

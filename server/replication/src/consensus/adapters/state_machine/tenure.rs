//! Fences the state machine worker of a Raft instance, which openraft leaves running after a shutdown.

use std::sync::Arc;

use tokio::sync::{Mutex, MutexGuard};

/// The time during which one instance may change the state. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tenure {
    has_ended: Arc<Mutex<bool>>,
}

impl Tenure {
    /// To be held during a change; `None` once the tenure has ended.
    pub(super) async fn enter(&self) -> Option<MutexGuard<'_, bool>> {
        Some(self.has_ended.lock().await).filter(|has_ended| !**has_ended)
    }

    /// Waits for the change in progress, and allows no other.
    pub(crate) async fn end(&self) {
        *self.has_ended.lock().await = true;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn the_end_waits_for_a_change_and_allows_no_other() {
        let tenure = Tenure::default();
        let change = tenure.enter().await;
        let mut ending = std::pin::pin!(tenure.end());
        assert!(change.is_some() && ending.as_mut().now_or_never().is_none());
        drop(change);
        ending.await;
        assert!(tenure.enter().await.is_none());
    }
}

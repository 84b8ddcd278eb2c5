//! This node's copy of the backup's status.
//!
//! It is kept in the data directory, so the age is right after a restart during an outage, and a
//! store that has lost manifests is noticed.

use std::sync::atomic::Ordering;

use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Describe, Description, Status};
use jangbu_broker::{Broker, backup, now_ms};
use jangbu_engine::clock::is_future;
use jangbu_remote::names;
use prost::Message;

use crate::Backups;
use crate::policy::Survey;
use crate::rounds::STEP_TIMEOUT;

const KEY: &str = "backup.status";

/// The stored status, which the broker shows from now on.
pub(crate) fn load(broker: &Broker) -> Status {
    let stored = broker.engine.node_value(KEY).ok().flatten();
    let status = stored.and_then(|bytes| Status::decode(&bytes[..]).ok());
    let status = status.unwrap_or_else(|| Status { since_ms: now_ms(), ..Status::default() });
    show(broker, status.clone());
    status
}

fn show(broker: &Broker, status: Status) {
    broker.backup.set(backup::Status {
        newest_point_ms: status.newest_point_ms,
        newest_point_id: status.newest_point_id,
        since_ms: status.since_ms,
        error: status.error,
        error_ms: status.error_ms,
        backlog_records: status.backlog_records,
        collector_error: status.collector_error,
        checks: status.checks,
        is_fenced: status.is_fenced,
        ..backup::Status::default()
    });
}

/// `status`, with the progress that only `other` knows of. Without ids, a point in the future must not hide the later ones.
pub(crate) fn merge(status: Status, other: &Status) -> Status {
    let has_ids = status.newest_point_id > 0 && other.newest_point_id > 0;
    let rank = |of: &Status| {
        let time = of.newest_point_ms.map(|ms| (!is_future(ms, now_ms()), ms));
        (has_ids.then_some(of.newest_point_id), time)
    };
    let newest = if rank(other) > rank(&status) { other } else { &status };
    Status {
        newest_point_ms: newest.newest_point_ms,
        newest_point_id: newest.newest_point_id,
        since_ms: status.since_ms.min(other.since_ms),
        manifest: status.manifest.max(other.manifest),
        ..status
    }
}

impl Backups {
    pub(crate) fn known_status(&self) -> Status {
        self.status.lock().clone()
    }

    pub(crate) async fn update_status(&self, update: impl FnOnce(Status) -> Status) {
        let value = {
            let mut status = self.status.lock();
            let updated = update(status.clone());
            if updated == *status {
                return;
            }
            show(&self.broker, updated.clone());
            *status = updated;
            status.encode_to_vec()
        };
        let engine = self.broker.engine.clone();
        if let Ok(Err(error)) = spawn_blocking(move || engine.set_node_value(KEY, &value)).await {
            jangbu_log::debug!(%error, "failed to save the backup status");
        }
    }

    pub(crate) fn describe(&self) -> Description {
        let replicas = self.broker.replicas.all();
        let tiered = replicas.iter().filter_map(|replica| replica.remote_extents().pop());
        let newest = tiered.max_by_key(|extent| extent.object.map(|id| (id.birth, id.nonce)));
        let seen = self.broker.backup.witnessed.load(Ordering::Relaxed);
        Description {
            status: self.broker.store.is_some().then(|| self.known_status()),
            tiered_object: newest.as_ref().map(names::of),
            flags: backup::policy::flags(&self.broker),
            witnessed: seen.max(self.written.load(Ordering::Relaxed)),
            origin: self.origin().into(),
            verification: self.verifier.last(),
        }
    }

    /// Asks all nodes, and learns the status from them.
    pub(crate) async fn survey(&self) -> Survey {
        let (all, mut nodes) = (self.nodes(), Vec::new());
        for reply in
            self.call_all(0, &all, Kind::Describe(Describe {}), STEP_TIMEOUT).await.into_values()
        {
            let Ok(Reply::Description(node)) = reply else { continue };
            if let Some(other) = &node.status {
                self.update_status(|own| merge(own, other)).await;
            }
            nodes.push(node);
        }
        Survey { is_complete: nodes.len() == all.len(), nodes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_in_the_future_is_the_newest_only_if_there_is_no_other() {
        let status = |newest_point_ms| Status { newest_point_ms, ..Status::default() };
        let newest = |own, other| merge(status(own), &status(other)).newest_point_ms;
        assert_eq!(newest(Some(5), Some(7)), Some(7));
        assert_eq!(newest(Some(i64::MAX), Some(7)), Some(7));
        assert_eq!(newest(None, Some(i64::MAX)), Some(i64::MAX));
        let point = |newest_point_id, ms| Status { newest_point_id, ..status(Some(ms)) };
        assert_eq!(merge(point(1, 7), &point(2, 5)), point(2, 5));
    }
}

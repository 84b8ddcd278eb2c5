//! The backup in the metadata: its policy, and the cluster's history as its writer.
//!
//! Invariant: a manifest is claimed here before it is written. So a manifest that the history does not include was written by a
//! copy of the cluster, or after the snapshot that the cluster now runs from.
//!
//! Not here: deriving the policy from flags, and fencing (`server/backup/src/policy.rs`, `rounds/fence.rs`).

use jangbu_base::history::Run;
use jangbu_base::protocol::proto::remote::Window;
use jangbu_base::protocol::version;
use jangbu_boxed::boxed;

use super::{Command, Controller, Data, Error, outcome, proto};

/// The run id of manifests that name no writer. Their sequence number is their tick.
const UNNAMED: u64 = 0;

impl Data {
    /// Whether this cluster has written the manifest of `writer`, as far as it can tell.
    pub fn has_written(&self, writer: Run) -> bool {
        match &self.backup.writer {
            Some(history) => history.includes(writer),
            None => writer.id == UNNAMED,
        }
    }
}

impl Controller {
    /// Records that the cluster is about to write a manifest.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn claim_manifest(&self, claim: proto::ClaimManifest) -> Result<(), Error> {
        self.submit(Command::ClaimManifest(claim)).await.map(drop)
    }

    /// Replaces the policy if it still is `seen`.
    ///
    /// # Errors
    /// [`Error::Stale`], [`Error::Consensus`].
    #[boxed]
    pub async fn set_backup_policy(
        &self,
        seen: Option<proto::BackupPolicy>,
        policy: Option<proto::BackupPolicy>,
        flags: Option<Window>,
    ) -> Result<(), Error> {
        let command = proto::SetBackupPolicy { seen, policy, flags };
        self.submit(Command::SetBackupPolicy(command)).await.map(drop)
    }
}

pub(super) fn claim(data: &mut Data, command: proto::ClaimManifest) -> Result<(), outcome::Error> {
    let run = command.run.filter(|_| data.metadata_version >= version::BACKUP_POLICY);
    let run = run.ok_or(outcome::Error::Stale)?;
    let history = data.backup.writer.get_or_insert_default();
    if let Some(head) = command.head.filter(|head| head.id == UNNAMED && history.runs.is_empty()) {
        history.record(head, None);
    }
    history.record(run, command.head.map(|head| head.id));
    data.backup.manifest = data.backup.manifest.max(command.manifest);
    Ok(())
}

pub(super) fn set_policy(
    data: &mut Data,
    command: proto::SetBackupPolicy,
) -> Result<(), outcome::Error> {
    if data.metadata_version < version::BACKUP_POLICY || data.backup.policy != command.seen {
        return Err(outcome::Error::Stale);
    }
    (data.backup.policy, data.backup.flags) = (command.policy, command.flags);
    data.backup.inherited = None;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(id: u64, ticks: u64) -> Run {
        Run { number: 0, id, ticks }
    }

    fn claimed(data: &mut Data, run: Run, head: Run) {
        data.metadata_version = version::BACKUP_POLICY;
        let command = proto::ClaimManifest { run: Some(run), head: Some(head), manifest: 1 };
        claim(data, command).unwrap();
    }

    #[test]
    fn a_copy_has_written_only_what_was_claimed_before_it_was_taken() {
        let (mut original, upgraded) = (Data::default(), run(UNNAMED, 40));
        assert!(original.has_written(upgraded) && !original.has_written(run(7, 1)));
        claimed(&mut original, run(7, 1), upgraded);
        let copy = Data::decode(&original.encode()).unwrap();
        claimed(&mut original, run(7, 2), run(7, 1));
        assert!(copy.has_written(run(7, 1)) && !copy.has_written(run(7, 2)));
        assert!(original.has_written(upgraded) && !original.has_written(run(UNNAMED, 41)));
    }

    #[test]
    fn controllers_that_fail_to_write_do_not_evict_the_last_one_that_did() {
        let mut data = Data::default();
        (1..100).for_each(|id| claimed(&mut data, run(id, 1), run(1, 1)));
        assert!(data.has_written(run(1, 1)) && !data.has_written(run(2, 1)));
    }
}

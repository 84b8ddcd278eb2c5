//! What the incidents of a workload do to machines, disks and links.

use super::disk::{self, Damage};
use super::machine::{Exit, Machine};
use super::{Fault, World};
use crate::context::Phase;

/// The host of a clone, or of a node that joins. Random faults spare it.
pub(crate) const EXTRA_HOST: i32 = 9;

/// The host of a staging copy of a node.
pub(crate) fn copy_host(node: i32) -> i32 {
    10 + node
}

#[derive(Clone, Debug)]
pub(crate) enum Operation {
    /// Begins faults. Ignored once the core is chosen.
    Impose(Vec<Fault>),
    Heal(Vec<Fault>),
    /// Copies the disk of a node, as a crash would leave it.
    Snapshot(i32),
    /// The node next starts from its snapshot.
    Restore(i32),
    /// The node next starts with an empty disk.
    Wipe(i32),
    /// Starts a copy of the node's disk on [`EXTRA_HOST`]. Either process may exit.
    Clone(i32),
    /// Removes the clone. If the original has exited, it gets the clone's disk.
    EndClone(i32),
    /// Starts an empty node on [`EXTRA_HOST`].
    Join,
    /// From now on that node may exit.
    Dismiss,
    /// Starts the only node's snapshot on [`EXTRA_HOST`], with the same settings.
    StartCopy,
    EndCopy,
    /// Starts the node's snapshot on its [`copy_host`], after `jangbu cluster recover` if it `is_recovered`. One with the
    /// original's `--cluster` list may exit.
    Stage {
        node: i32,
        is_recovered: bool,
        has_own_list: bool,
    },
    /// The node's running copy is killed, and recovered as the only survivor.
    RecoverCopy(i32),
    /// The node next starts with this backup window, or without an object store.
    SetRetention(i32, Option<u64>),
    /// Removes every machine with its disk.
    Destroy,
}

impl World {
    pub(super) fn operate(&mut self, operation: &Operation) {
        if !matches!(operation, Operation::Impose(_) | Operation::Heal(_)) {
            tracing::info!("operator: {operation:?}");
        }
        let may_harm = matches!(*self.phase.borrow(), Phase::Setup | Phase::Faults);
        match *operation {
            Operation::Impose(_) | Operation::Restore(_) | Operation::Wipe(_) if !may_harm => {}
            Operation::Impose(ref faults) => self.nemesis.impose(&mut self.machines, faults),
            Operation::Heal(ref faults) => {
                self.nemesis.heal(&mut self.machines, |_, fault| faults.contains(fault));
            }
            Operation::Snapshot(node) => {
                self.machine(node).disk.snapshot().expect("the data directory is writable");
            }
            Operation::Restore(node) => self.machine(node).disk.pending.push(Damage::OldCopy),
            Operation::Wipe(node) => self.machine(node).disk.pending.push(Damage::Loss),
            Operation::Clone(node) => {
                copy(node, EXTRA_HOST);
                self.add_machine(node % self.nemesis.plan.nodes + 1);
                for host in [node, EXTRA_HOST] {
                    self.machine(host).exit = Exit::Allowed;
                }
            }
            Operation::EndClone(node) => {
                let mut clone = self.machines.pop().expect("there is a clone");
                clone.kill();
                if std::mem::replace(&mut self.machine(node).exit, Exit::Forbidden) == Exit::Taken {
                    copy(EXTRA_HOST, node);
                }
                clone.destroy();
            }
            Operation::Join => self.add_machine(1),
            Operation::Dismiss => {
                self.machine(EXTRA_HOST).exit = Exit::Taken;
                self.machine(EXTRA_HOST).kill();
            }
            Operation::StartCopy => {
                let snapshot = disk::directory(1).with_extension("snapshot");
                disk::copy(&snapshot, &disk::directory(EXTRA_HOST)).expect("it is writable");
                let url = Some(self.store.url_for(EXTRA_HOST));
                let mut settings = self.nemesis.plan.settings(EXTRA_HOST, url);
                settings.node = Some(1);
                self.machines.push(Machine::new(EXTRA_HOST, settings, None));
            }
            Operation::EndCopy => self.machines.pop().expect("there is a copy").destroy(),
            Operation::Stage { node, is_recovered, has_own_list } => {
                let (snapshot, host) =
                    (disk::directory(node).with_extension("snapshot"), copy_host(node));
                disk::copy(&snapshot, &disk::directory(host)).expect("it is writable");
                let mut copy = Machine::new(
                    host,
                    self.nemesis.plan.copy_settings(node, host, has_own_list),
                    None,
                );
                (copy.recovers, copy.exit) =
                    (is_recovered, if has_own_list { Exit::Forbidden } else { Exit::Allowed });
                self.machines.push(copy);
            }
            Operation::RecoverCopy(node) => {
                self.machine(copy_host(node)).kill();
                self.machine(copy_host(node)).recovers = true;
            }
            Operation::Destroy => self.machines.drain(..).for_each(Machine::destroy),
            Operation::SetRetention(node, retention_ms) => {
                let url = retention_ms.map(|_| self.store.url_for(node));
                let store = &mut self.machine(node).settings;
                store.object_store = url;
                store.backup_retention_ms = retention_ms.unwrap_or(store.backup_retention_ms);
            }
        }
    }

    fn machine(&mut self, host: i32) -> &mut Machine {
        self.machines.iter_mut().find(|machine| machine.id == host).expect("the host exists")
    }

    fn add_machine(&mut self, contact: i32) {
        let settings = self.nemesis.plan.joiner_settings(EXTRA_HOST, contact);
        self.machines.push(Machine::new(EXTRA_HOST, settings, None));
    }
}

fn copy(from: i32, to: i32) {
    disk::copy(&disk::directory(from), &disk::directory(to)).expect("the directory is writable");
}

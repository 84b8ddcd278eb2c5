//! The processes that a command leaves behind. On Linux they become children of this one, which ends them.
//!
//! A daemon, which has a session of its own, is left running: build tools keep one for their next run.
//!
//! Invariant: only children that have not been reaped are signalled, so an id cannot belong to another process.

use std::collections::HashSet;
use std::fs;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

use jangbu_client::testing::TestCluster;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, waitpid};

/// Orphans may finish by themselves for this long, as a `tee` does at the end of its input.
const TERM_AFTER: Duration = Duration::from_millis(500);
const KILL_AFTER: Duration = Duration::from_secs(3);
/// A process of another user cannot be killed.
const GIVE_UP_AFTER: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct Orphans<'a> {
    /// Its brokers are children too, and a restart changes their process ids.
    cluster: &'a TestCluster,
    /// The other children that are no orphans, and that others wait for.
    excluded: Vec<Pid>,
}

impl<'a> Orphans<'a> {
    /// Makes this process the parent of the orphans among its descendants.
    pub(crate) fn adopt(cluster: &'a TestCluster) -> Self {
        // If this fails they go to init, as on other systems.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(getpid()));
        let mut orphans = Self { cluster, excluded: Vec::new() };
        orphans.excluded = orphans.list().map(|child| child.id).collect();
        orphans
    }

    pub(crate) fn exclude(&mut self, children: [&Child; 2]) {
        self.excluded.extend(children.map(Pid::from_child));
    }

    /// Reaps those that have exited.
    pub(crate) fn reap(&self) {
        self.poll();
    }

    /// Ends them and their descendants.
    pub(crate) async fn stop(&self) {
        let (begun, mut terminated) = (Instant::now(), HashSet::new());
        while let Some(running) = self.poll().filter(|_| begun.elapsed() < GIVE_UP_AFTER) {
            for id in running {
                if begun.elapsed() >= KILL_AFTER {
                    let _ = kill_process(id, Signal::KILL);
                } else if begun.elapsed() >= TERM_AFTER && terminated.insert(id) {
                    let _ = kill_process(id, Signal::TERM);
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reaps those that have exited, and lists the others except daemons. `None` if it found neither kind: one that has
    /// just exited may have left children of its own.
    fn poll(&self) -> Option<Vec<Pid>> {
        let session = Process::read(Path::new("/proc/self"))?.session;
        let (mut running, mut has_reaped) = (Vec::new(), false);
        for child in self.list() {
            match waitpid(Some(child.id), WaitOptions::NOHANG) {
                Ok(Some(_)) => has_reaped = true,
                Ok(None) if child.session == session => running.push(child.id),
                Ok(None) | Err(_) => {}
            }
        }
        (has_reaped || !running.is_empty()).then_some(running)
    }

    fn list(&self) -> impl Iterator<Item = Process> {
        let pid = |broker| Pid::from_raw(self.cluster.process_id(broker)?.try_into().ok()?);
        let brokers: Vec<_> = self.cluster.brokers().into_iter().filter_map(pid).collect();
        children().filter(move |it| !self.excluded.contains(&it.id) && !brokers.contains(&it.id))
    }
}

struct Process {
    id: Pid,
    parent: i32,
    session: i32,
}

impl Process {
    /// Reads `stat` in a directory of `/proc`: the id, a name of any bytes in parentheses, the state, the parent, the group
    /// and the session.
    fn read(dir: &Path) -> Option<Self> {
        let stat = fs::read(dir.join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let id = Pid::from_raw(stat.split(' ').next()?.parse().ok()?)?;
        let mut fields = stat.rsplit_once(") ")?.1.split(' ');
        Some(Self {
            id,
            parent: fields.nth(1)?.parse().ok()?,
            session: fields.nth(1)?.parse().ok()?,
        })
    }
}

fn children() -> impl Iterator<Item = Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes =
        entries.filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit));
    let own = getpid().as_raw_nonzero().get();
    processes.filter_map(|entry| Process::read(&entry.path())).filter(move |it| it.parent == own)
}

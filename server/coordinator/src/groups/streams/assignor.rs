//! The sticky assignor: equal shares of active tasks, then standbys, each where its state already is if there is capacity.
//!
//! Invariants:
//! - The active tasks of two members differ in number by one at most.
//! - A process gets one copy of a task at most. Standbys that do not fit are omitted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_wire::messages::{KeyValue, TaskOffset};

use super::derive::Shape;
use super::tasks::Tasks;
use super::{Role, TaskKey};

pub(super) struct Candidate<'a> {
    pub(super) process: &'a str,
    /// Its values of the tags in which copies should differ.
    pub(super) racks: Vec<Option<&'a KeyValue>>,
    /// Its previous target.
    pub(super) before: Option<&'a Tasks>,
    /// The state on its disk.
    pub(super) offsets: &'a [TaskOffset],
}

/// Why a member is a good place for a task; the least is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Affinity {
    Assigned(Role),
    OnDisk(Reverse<i64>),
}

struct Task<'a> {
    subtopology: &'a Arc<str>,
    partition: i32,
    is_stateful: bool,
    affinities: Vec<(Affinity, usize)>,
    /// The active one first.
    members: Vec<usize>,
}

/// The task counts of members, ordered within each process and across processes.
struct Loads {
    /// By member.
    counts: Vec<usize>,
    process_of: Vec<usize>,
    /// By process: its total, and the count and index of each member.
    processes: Vec<(usize, BTreeSet<(usize, usize)>)>,
    /// The least count in each process, its total and its index.
    order: BTreeSet<(usize, usize, usize)>,
}

impl Loads {
    fn new(members: &[Candidate<'_>]) -> Self {
        let (mut indexes, mut processes) = (BTreeMap::new(), Vec::new());
        let mut process_of = Vec::with_capacity(members.len());
        for (index, member) in members.iter().enumerate() {
            let process = *indexes.entry(member.process).or_insert_with(|| {
                processes.push((0, BTreeSet::new()));
                processes.len() - 1
            });
            processes[process].1.insert((0, index));
            process_of.push(process);
        }
        let order = (0..processes.len()).map(|process| (0, 0, process)).collect();
        Self { counts: vec![0; members.len()], process_of, processes, order }
    }

    /// The count and index of the least loaded member of a process.
    fn least(&self, process: usize) -> (usize, usize) {
        self.processes[process].1.first().copied().unwrap_or_default()
    }

    /// The least loaded member of each process, the best first.
    fn ascending(&self) -> impl Iterator<Item = usize> {
        self.order.iter().map(|(.., process)| self.least(*process).1)
    }

    /// The member, or else one of its process, if that has fewer than `limit` tasks.
    fn near(&self, member: usize, limit: usize) -> Option<usize> {
        let choices = [member, self.least(self.process_of[member]).1];
        choices.into_iter().find(|member| self.counts[*member] < limit)
    }

    fn place(&mut self, task: &mut Task<'_>, member: usize) {
        let process = self.process_of[member];
        debug_assert!(
            task.members.iter().all(|other| self.process_of[*other] != process),
            "a process gets one copy of a task at most"
        );
        self.order.remove(&(self.least(process).0, self.processes[process].0, process));
        let (total, members) = &mut self.processes[process];
        members.remove(&(self.counts[member], member));
        (self.counts[member], *total) = (self.counts[member] + 1, *total + 1);
        members.insert((self.counts[member], member));
        self.order.insert((self.least(process).0, self.processes[process].0, process));
        task.members.push(member);
    }
}

/// The target of each member.
pub(super) fn assign(
    shapes: &BTreeMap<Arc<str>, Shape>,
    members: &[Candidate<'_>],
    standby_replicas: usize,
) -> Vec<Tasks> {
    let mut targets = vec![Tasks::new(); members.len()];
    if members.is_empty() {
        return targets;
    }
    let (mut tasks, mut loads) = (tasks(shapes, members), Loads::new(members));
    // A member that must give up tasks then keeps some of each subtopology.
    tasks.sort_by_key(|task| task.partition);
    place_active(&mut tasks, &mut loads);
    debug_assert!(
        loads.counts.iter().max().copied() <= loads.counts.iter().min().map(|least| least + 1),
        "the active tasks of two members differ in number by one at most"
    );
    let standbys = standby_replicas.min(loads.processes.len() - 1);
    place_standbys(&mut tasks, &mut loads, members, standbys);
    for task in tasks {
        for (copy, member) in task.members.into_iter().enumerate() {
            let role = if copy == 0 { Role::Active } else { Role::Standby };
            let key = TaskKey { role, subtopology: Arc::clone(task.subtopology) };
            targets[member].entry(key).or_default().insert(task.partition);
        }
    }
    targets
}

fn tasks<'a>(shapes: &'a BTreeMap<Arc<str>, Shape>, members: &[Candidate<'_>]) -> Vec<Task<'a>> {
    let mut all = BTreeMap::<&str, Vec<Task<'_>>>::new();
    for (subtopology, &Shape { tasks, is_stateful, .. }) in shapes {
        let task = |partition| Task {
            subtopology,
            partition,
            is_stateful,
            affinities: Vec::new(),
            members: Vec::new(),
        };
        all.insert(subtopology, (0..tasks).map(task).collect());
    }
    for (index, member) in members.iter().enumerate() {
        let assigned = member.before.into_iter().flatten().flat_map(|(key, partitions)| {
            partitions.iter().map(|it| (&*key.subtopology, *it, Affinity::Assigned(key.role)))
        });
        let on_disk = member.offsets.iter().map(|it| {
            (it.subtopology_id.as_str(), it.partition, Affinity::OnDisk(Reverse(it.offset)))
        });
        for (subtopology, partition, affinity) in assigned.chain(on_disk) {
            let at = usize::try_from(partition).unwrap_or(usize::MAX);
            if let Some(task) = all.get_mut(subtopology).and_then(|tasks| tasks.get_mut(at)) {
                task.affinities.push((affinity, index));
            }
        }
    }
    let mut tasks: Vec<_> = all.into_values().flatten().collect();
    tasks.iter_mut().for_each(|task| task.affinities.sort_unstable());
    tasks
}

fn place_active(tasks: &mut [Task<'_>], loads: &mut Loads) {
    let members = loads.counts.len();
    let (share, mut extra) = (tasks.len() / members, tasks.len() % members);
    for is_first_pass in [true, false] {
        for task in tasks.iter_mut().filter(|task| task.members.is_empty()) {
            let limit = share + usize::from(extra > 0);
            let chosen = match task.affinities.first() {
                _ if !is_first_pass => {
                    task.affinities.iter().find_map(|it| loads.near(it.1, limit))
                }
                Some(&(Affinity::Assigned(Role::Active), member)) => {
                    Some(member).filter(|member| loads.counts[*member] < limit)
                }
                _ => None,
            };
            if let Some(member) = chosen {
                extra -= usize::from(loads.counts[member] == share);
                loads.place(task, member);
            }
        }
    }
    // By subtopology, so that the tasks of each are spread.
    let mut rest: Vec<_> = tasks.iter_mut().filter(|task| task.members.is_empty()).collect();
    rest.sort_by_key(|task| task.subtopology);
    for task in rest {
        let member = loads.ascending().next().unwrap_or_default();
        loads.place(task, member);
    }
}

fn place_standbys(
    tasks: &mut [Task<'_>],
    loads: &mut Loads,
    members: &[Candidate<'_>],
    standbys: usize,
) {
    let stateful = tasks.iter().filter(|task| task.is_stateful).count();
    let limit = (tasks.len() + stateful * standbys).div_ceil(members.len());
    for is_first_pass in [true, false] {
        for task in tasks.iter_mut().filter(|task| task.is_stateful) {
            while task.members.len() <= standbys
                && let Some(best) = most_distant(task, loads, members)
            {
                let wanted = distance(task, best, loads, members);
                let mut near = task.affinities.iter().filter_map(|it| loads.near(it.1, limit));
                match near.find(|member| distance(task, *member, loads, members) == wanted) {
                    Some(member) => loads.place(task, member),
                    None if is_first_pass => break,
                    None => loads.place(task, best),
                }
            }
        }
    }
}

/// In how many tags a member differs from all that have the task; `None` if its process has the task.
fn distance(task: &Task<'_>, member: usize, loads: &Loads, all: &[Candidate<'_>]) -> Option<usize> {
    let others = || task.members.iter().copied();
    let differs = |(at, rack): &(usize, &Option<&KeyValue>)| {
        others().all(|other| all[other].racks[*at] != **rack)
    };
    let is_free = others().all(|other| loads.process_of[other] != loads.process_of[member]);
    is_free.then(|| all[member].racks.iter().enumerate().filter(differs).count())
}

/// The least loaded of the members with the greatest [`distance`].
fn most_distant(task: &Task<'_>, loads: &Loads, all: &[Candidate<'_>]) -> Option<usize> {
    let mut best = (None, None);
    for member in loads.ascending() {
        let found = distance(task, member, loads, all);
        if found > best.0 {
            best = (found, Some(member));
        }
        if found == Some(all[member].racks.len()) {
            break;
        }
    }
    best.1
}

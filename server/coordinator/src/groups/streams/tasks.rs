//! Sets of tasks, and their form in messages. A task is a subtopology and a partition number.

use std::sync::Arc;

use jangbu_wire::messages::{StreamsGroupHeartbeatRequest, TaskIds};

use crate::groups::consumer::Assignment;
use crate::groups::consumer::kind::Key;

/// What a member does with a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// It processes the input.
    Active,
    /// It keeps a copy of the state.
    Standby,
}

/// The tasks of one subtopology in one role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskKey {
    pub role: Role,
    pub subtopology: Arc<str>,
}

pub(super) type Tasks = Assignment<TaskKey>;

impl TaskKey {
    pub(super) fn with(&self, role: Role) -> Self {
        Self { role, subtopology: Arc::clone(&self.subtopology) }
    }
}

impl Key for TaskKey {
    fn lesser(&self) -> Option<Self> {
        (self.role == Role::Active).then(|| self.with(Role::Standby))
    }

    fn greater(&self) -> Option<Self> {
        (self.role == Role::Standby).then(|| self.with(Role::Active))
    }
}

/// Joins the lists of active, standby and warm-up tasks. A warm-up task counts as a standby.
pub(super) fn join(lists: [&[TaskIds]; 3]) -> Tasks {
    let mut tasks = Tasks::new();
    for (list, role) in lists.into_iter().zip([Role::Active, Role::Standby, Role::Standby]) {
        for ids in list.iter().filter(|ids| !ids.partitions.is_empty()) {
            let key = TaskKey { role, subtopology: ids.subtopology_id.as_str().into() };
            tasks.entry(key).or_default().extend(&ids.partitions);
        }
    }
    tasks
}

/// The tasks that a heartbeat reports, if it reports any list.
pub(super) fn reported(request: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    let [active, standby, warmup] =
        [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks]
            .map(Option::as_deref);
    Some(join([active?, standby?, warmup?]))
}

pub(super) fn list(tasks: &Tasks, role: Role) -> Vec<TaskIds> {
    let ids = tasks.iter().filter(|(key, _)| key.role == role).map(|(key, partitions)| TaskIds {
        subtopology_id: key.subtopology.to_string(),
        partitions: partitions.iter().copied().collect(),
    });
    ids.collect()
}

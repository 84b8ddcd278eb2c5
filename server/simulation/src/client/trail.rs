//! What a client last saw, for failure messages.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::rc::Rc;

use tokio::time::Instant;

/// Entries kept of each kind.
const ENTRIES_MAX: usize = 3;

type Entries = Rc<RefCell<VecDeque<(Instant, String)>>>;

/// Clones share their entries.
#[derive(Clone, Default)]
pub(crate) struct Trail {
    pub name: String,
    errors: Entries,
    routes: Entries,
    state: Rc<RefCell<String>>,
}

impl Trail {
    pub(crate) fn new(name: String) -> Self {
        Self { name, ..Self::default() }
    }

    pub(crate) fn error(&self, entry: String) {
        self.push(&self.errors, entry);
    }

    pub(crate) fn last_error(&self) -> Option<Instant> {
        self.errors.borrow().front().map(|(at, _)| *at)
    }

    pub(crate) fn route(&self, entry: String) {
        self.push(&self.routes, entry);
    }

    /// Describes what the client waits for, which explains a stall without errors.
    pub(crate) fn state(&self, state: String) {
        self.state.replace(state);
    }

    fn push(&self, entries: &Entries, entry: String) {
        tracing::debug!("{}: {entry}", self.name);
        let mut entries = entries.borrow_mut();
        entries.retain(|(_, old)| *old != entry);
        entries.push_front((Instant::now(), entry));
        entries.truncate(ENTRIES_MAX);
    }
}

impl fmt::Display for Trail {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.name, self.state.borrow())?;
        for (at, entry) in self.errors.borrow().iter().chain(self.routes.borrow().iter()) {
            write!(formatter, "\n    {:.1} s ago: {entry}", at.elapsed().as_secs_f64())?;
        }
        Ok(())
    }
}

//! Remembers why connections failed, so that a node that retries twice a second fills no log.

use std::collections::HashSet;

use jangbu_panics::sync::Mutex;

/// Beyond so many, all are forgotten.
const CAUSES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Causes(Mutex<HashSet<String>>);

impl Causes {
    /// Records `cause`, and returns whether it has to be logged.
    pub(super) fn is_new(&self, cause: &str) -> bool {
        let mut causes = self.0.lock();
        if causes.len() >= CAUSES_MAX {
            causes.clear();
        }
        causes.insert(cause.to_owned())
    }
}

//! Threads whose work can wait.

/// Has the system prefer other threads to this one, by `nice` of the 19 that it could be.
pub fn make_way(nice: i32) {
    if let Err(error) = crate::platform::lower_priority(nice) {
        jangbu_log::warn!(%error, "failed to lower the priority of a background thread");
    }
}

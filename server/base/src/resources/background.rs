//! Threads whose work can wait.

/// Has the system prefer other threads to this one, by `nice` of the 19 that it could be.
pub fn make_way(nice: i32) {
    // The system call is of the thread alone, whatever its manual says.
    if let Err(error) = rustix::process::nice(nice) {
        jangbu_log::warn!(%error, "failed to lower the priority of a background thread");
    }
}

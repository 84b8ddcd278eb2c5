//! Threads whose work can wait.

/// Has the system prefer other threads to this one, by `nice` of the 19 that it could be.
pub fn make_way(nice: i32) {
    if let Err(error) = crate::platform::lower_priority(nice) {
        jangbu_log::warn!(%error, "failed to lower the priority of a background thread");
    }
}

/// The lowest priority. Its work needs other threads to fall back on, because a busy machine leaves it almost no time.
pub const SPARE_NICE: i32 = 19;

/// The priority of flushes and reclamation. A lower one could not be raised again, and would starve them beside a busy program.
pub const STORAGE_NICE: i32 = 10;

/// Starts the engine's flush threads at low priority, so that compression takes the time that producers leave. Blocks.
pub fn start_flush_threads() {
    let start = || {
        make_way(STORAGE_NICE);
        jangbu_engine::start_flush_threads();
    };
    // If this fails, the engine starts them at normal priority.
    if !crate::platform::is_simulated()
        && let Ok(starter) = std::thread::Builder::new().spawn(start)
    {
        let _ = starter.join();
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::thread::spawn;

    use rustix::process::{getpid, getpriority_process};

    use super::*;

    #[test]
    fn a_thread_that_a_background_thread_starts_has_the_same_priority() {
        let lowered = || {
            make_way(3);
            getpriority_process(None).unwrap()
        };
        let found = spawn(move || [lowered(), spawn(lowered).join().unwrap()]).join().unwrap();
        assert_eq!(found, [(getpriority_process(Some(getpid())).unwrap() + 3).min(19); 2]);
    }
}

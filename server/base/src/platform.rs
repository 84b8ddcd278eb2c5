//! Layer 0: the sockets, threads and machine properties that a simulation replaces.
//!
//! Without the `simulation` feature these are tokio's and the system's. With it, they still are, except on a thread that has
//! entered a simulated host. `scripts/check-layers` keeps other modules from going around this one.
//!
//! Not here: clocks and randomness, which the simulation binary replaces at the C library.

pub mod doorbell;
pub mod hash;
#[cfg(feature = "simulation")]
pub mod host;
pub mod net;

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use futures_util::future::BoxFuture;
#[cfg(feature = "simulation")]
pub use host::is_simulated;
pub use jangbu_engine::disk::Volume;
use rustix::fs::OFlags;
use rustix::process::{geteuid, getpid, getpriority_process};
use tokio::task::JoinHandle;

/// Boxes a future that is to be spawned, so that tokio's task code is compiled for each result type instead of each future.
pub fn task<T>(future: impl Future<Output = T> + Send + 'static) -> BoxFuture<'static, T> {
    Box::pin(future)
}

/// Spawns a [`task`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task(future))
}

/// As [`tokio::task::spawn_blocking`]. A panic of `work` counts as one of the caller.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    // Boxed, so that tokio's task code is compiled for each result type instead of each closure.
    let work: Work<T> = Box::new(jangbu_panics::inherit(work));
    #[cfg(feature = "simulation")]
    if let Some(host) = host::current() {
        return tokio::spawn(host::run(host, work));
    }
    tokio::task::spawn_blocking(work)
}

pub(crate) type Work<T> = Box<dyn FnOnce() -> T + Send>;

/// Whether this thread runs a simulated node, which must not start threads.
#[cfg(not(feature = "simulation"))]
pub const fn is_simulated() -> bool {
    false
}

/// The account that owns the files which this process creates.
pub fn user_id() -> u32 {
    geteuid().as_raw()
}

/// The number of cores that this process may use.
pub fn cores() -> usize {
    if is_simulated() {
        return 2;
    }
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Lowers the priority of this thread to `nice` below the main thread's. A thread inherits the priority of the one that starts it,
/// so a relative change would add up. Only Linux has a priority for each thread, so elsewhere it does nothing.
pub(crate) fn lower_priority(nice: i32) -> std::io::Result<()> {
    if cfg!(target_os = "linux") {
        let wanted = getpriority_process(Some(getpid()))? + nice;
        rustix::process::nice((wanted - getpriority_process(None)?).max(0))?;
    }
    Ok(())
}

/// The name of this machine.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The descriptors that the parent process has left open, besides the standard streams. Only they lack `O_CLOEXEC`.
pub(crate) fn inherited_descriptors() -> usize {
    static COUNT: LazyLock<usize> = LazyLock::new(|| {
        let flags = |entry: fs::DirEntry| {
            entry.file_name().to_str()?.parse::<u32>().ok().filter(|number| *number > 2)?;
            let info = fs::read_to_string(entry.path()).ok()?;
            let octal = info.lines().find_map(|line| line.strip_prefix("flags:"))?;
            u32::from_str_radix(octal.trim(), 8).ok()
        };
        let open = fs::read_dir("/proc/self/fdinfo").into_iter().flatten().flatten();
        open.filter_map(flags).filter(|flags| flags & OFlags::CLOEXEC.bits() == 0).count()
    });
    if is_simulated() { 0 } else { *COUNT }
}

/// Measures the file system that holds `dir`.
pub fn volume(dir: &Path) -> std::io::Result<Volume> {
    #[cfg(feature = "simulation")]
    if let Some(host) = host::current() {
        let (total, free) = host.volume();
        return Ok(Volume { total, free, inodes: None });
    }
    jangbu_engine::disk::volume(dir)
}

//! A bounded set of threads for one kind of blocking work, apart from tokio's shared blocking pool.

use std::io;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use crate::platform;

/// The threads are started when they are needed.
#[derive(Debug)]
pub struct Pool {
    /// Only its blocking threads are used. `None` once it is dropped.
    runtime: Option<Runtime>,
}

impl Pool {
    /// At most `count` threads, with whatever else `configure` sets.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn new(
        name: &str,
        count: usize,
        configure: impl FnOnce(&mut Builder) -> &mut Builder,
    ) -> io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        let runtime = configure(builder.max_blocking_threads(count).thread_name(name)).build()?;
        Ok(Self { runtime: Some(runtime) })
    }

    /// Queues `work`. Aborting the task cancels it unless it has begun. Its panic counts as one of the caller.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        if platform::is_simulated() {
            return platform::spawn_blocking(work);
        }
        let work: platform::Work<T> = Box::new(jangbu_panics::inherit(work));
        self.runtime.as_ref().expect("it is taken when this is dropped").spawn_blocking(work)
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // Dropping it would wait, which a task must not.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

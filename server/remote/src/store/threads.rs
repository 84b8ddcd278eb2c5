//! The threads of a store's requests. So signing an upload, a slow resolver or a hung mount delays no other work, and shutdown
//! does not wait for them.
//!
//! A thread cannot raise its priority again, so requests that yield the CPU have threads of their own.
//!
//! Invariant: no socket or timer belongs to those, because a consumer's read may reuse the connection of an upload.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use jangbu_base::platform;
use jangbu_base::resources::background::{SPARE_NICE, make_way};
use jangbu_base::resources::descriptors::Descriptors;
use tokio::runtime::{Builder, Handle, Runtime};

/// Requests must not take a core from produce requests.
const NICE: i32 = 10;

/// A runtime that is dropped without waiting for its threads.
struct Detached(Option<Runtime>);

impl Detached {
    fn start(mut builder: Builder, name: &str, nice: i32) -> io::Result<Self> {
        builder
            .worker_threads((platform::cores() / 2).clamp(2, 8))
            .max_blocking_threads(Descriptors::of_process().object_store())
            .thread_name(name)
            .on_thread_start(move || make_way(nice));
        Ok(Self(Some(builder.build()?)))
    }

    fn handle(&self) -> &Handle {
        self.0.as_ref().expect("it is taken when this is dropped").handle()
    }
}

impl Drop for Detached {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

pub(super) struct Threads {
    normal: Arc<Detached>,
    /// Has no drivers, and so no descriptors.
    yielding: Detached,
}

impl Threads {
    pub(super) fn start(is_directory: bool) -> io::Result<Self> {
        let mut with_drivers = Builder::new_multi_thread();
        with_drivers.enable_all();
        if !is_directory {
            // A thread that a yielding request starts for a DNS look-up inherits its priority, so it must not stay for other
            // requests. Those of a directory need no drivers, and block on the threads of their own runtime.
            with_drivers.thread_keep_alive(Duration::ZERO);
        }
        Ok(Self {
            normal: Arc::new(Detached::start(with_drivers, "object-store", NICE)?),
            yielding: Detached::start(Builder::new_multi_thread(), "upload", SPARE_NICE)?,
        })
    }

    pub(super) fn runtime(&self, yields: bool) -> &Handle {
        if yields { self.yielding.handle() } else { self.normal.handle() }
    }

    /// Gives the sockets, timers and tasks that `request` creates to the normal threads, whichever thread polls it.
    pub(super) fn with_drivers<T: 'static>(
        &self,
        mut request: BoxFuture<'static, T>,
    ) -> BoxFuture<'static, T> {
        // Kept alive, because a timer panics once its runtime has shut down.
        let normal = Arc::clone(&self.normal);
        Box::pin(poll_fn(move |context| {
            let _entered = normal.handle().enter();
            request.as_mut().poll(context)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thread_name() -> String {
        std::thread::current().name().unwrap().to_owned()
    }

    #[tokio::test]
    async fn a_yielding_request_leaves_its_timers_and_connections_to_the_normal_threads() {
        let threads = Threads::start(false).unwrap();
        let request = threads.with_drivers(Box::pin(async {
            tokio::time::sleep(Duration::ZERO).await;
            [thread_name(), platform::spawn(async { thread_name() }).await.unwrap()]
        }));
        assert_eq!(threads.runtime(true).spawn(request).await.unwrap(), ["upload", "object-store"]);
    }
}

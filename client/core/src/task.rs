//! Work that continues when the future that started it is cancelled.

use std::collections::HashMap;
use std::hash::Hash;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use futures_util::future::Shared;
use tokio::runtime::{self, Handle, RuntimeFlavor};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};
use tracing::Instrument;

use crate::{Error, Result};

/// A spawned task that ends with its owner. Await it by reference, so that a later call can resume the wait.
#[derive(Debug)]
pub(crate) struct Task<T>(JoinHandle<Result<T>>);

impl<T: Send + 'static> Task<T> {
    pub(crate) fn spawn(work: impl Future<Output = Result<T>> + Send + 'static) -> Self {
        Self(tokio::spawn(work.in_current_span()))
    }

    /// Whether it has ended, also by the shutdown of its runtime.
    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        Poll::Ready(ready!(Pin::new(&mut self.0).poll(context)).map_err(ended)?)
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs `work` to its end, even if the returned future is dropped.
pub(crate) async fn detached<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T> {
    tokio::spawn(work.in_current_span()).await.map_err(ended)
}

/// The error for a task that was cancelled. A panic continues in the caller.
pub(crate) fn ended(error: JoinError) -> Error {
    match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(_) => stopped(),
    }
}

pub(crate) fn stopped() -> Error {
    Error::Invalid("a background task of the client stopped before it finished".into())
}

/// The runtime on which a task runs, as far as that matters. One with a single thread runs its tasks only within `block_on`, so
/// a caller on another runtime cannot rely on them. Worker threads always run, so all such runtimes are alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Home(Option<runtime::Id>);

impl Home {
    pub(crate) fn current() -> Self {
        let runtime = Handle::try_current().ok();
        Self(
            runtime
                .filter(|it| it.runtime_flavor() == RuntimeFlavor::CurrentThread)
                .map(|it| it.id()),
        )
    }

    /// Whether its tasks run while the caller waits.
    pub(crate) fn is_running(self) -> bool {
        self.0.is_none() || self == Self::current()
    }
}

type Running<K, T> = HashMap<(Home, K), Shared<oneshot::Receiver<Result<T>>>>;

/// Runs at most one task for each key and [`Home`]. Concurrent callers share its result.
#[derive(Debug)]
pub(crate) struct SingleFlight<K, T>(Arc<Mutex<Running<K, T>>>);

impl<K, T> Default for SingleFlight<K, T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K, T> SingleFlight<K, T>
where
    K: Clone + Eq + Hash + Send + 'static,
    T: Clone + Send + Sync + 'static,
{
    fn lock(&self) -> MutexGuard<'_, Running<K, T>> {
        self.0.lock().expect("no code panics while it holds this lock")
    }

    /// The result of the task for `key`. `work` is spawned unless one is running, or if that one ends with its runtime.
    pub(crate) fn run<F>(&self, key: K, work: F) -> impl Future<Output = Result<T>> + use<K, T, F>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (flight, mut work) = (Self(Arc::clone(&self.0)), Some(Box::pin(work)));
        let mut result = flight.join(&key, &mut work);
        async move {
            loop {
                match result.await {
                    Ok(result) => return result,
                    Err(_) if work.is_none() => return Err(stopped()),
                    Err(_) => result = flight.join(&key, &mut work),
                }
            }
        }
    }

    /// Where the result of the task for `key` arrives. Takes `work` if it has to start one.
    fn join<F>(&self, key: &K, work: &mut Option<F>) -> Shared<oneshot::Receiver<Result<T>>>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let ((sender, result), key) = (oneshot::channel(), (Home::current(), key.clone()));
        let mut running = self.lock();
        let work = work.take_if(|_| !running.contains_key(&key));
        let result = running.entry(key.clone()).or_insert_with(|| result.shared()).clone();
        drop(running);
        if let Some(work) = work {
            // Fields drop in order, so the key is gone before a waiter learns that the task was dropped.
            let ending = (Entry(Arc::clone(&self.0), key), sender);
            let work = async move {
                let result = work.await;
                let (entry, sender) = { ending };
                drop(entry);
                let _ = sender.send(result);
            };
            tokio::spawn(work.in_current_span());
        }
        result
    }
}

/// Removes a key when its task ends, also if the runtime drops the task.
struct Entry<K: Eq + Hash, T>(Arc<Mutex<Running<K, T>>>, (Home, K));

impl<K: Eq + Hash, T> Drop for Entry<K, T> {
    fn drop(&mut self) {
        if let Ok(mut running) = self.0.lock() {
            running.remove(&self.1);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::runtime::Builder;

    use super::SingleFlight;

    #[test]
    fn a_caller_does_the_work_itself_if_the_shared_task_ends_with_its_runtime() {
        let [first, second] = [(); 2].map(|()| Builder::new_current_thread().build().unwrap());
        let flight = SingleFlight::<(), u8>::default();
        first.block_on(async { drop(flight.run((), pending())) });
        let waiting = {
            let _inside = second.enter();
            flight.run((), ready(Ok(7)))
        };
        drop(first);
        assert_eq!(second.block_on(waiting).unwrap(), 7);
    }
}

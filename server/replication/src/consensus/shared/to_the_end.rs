//! Makes a future cancellation-safe: if it is dropped after its first poll, it continues as a task.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use jangbu_base::platform;
use tokio::runtime::Handle;

/// Something that goes on to its end once it was begun, even when this is dropped.
pub(crate) struct ToTheEnd<T: Send + 'static> {
    rest: Option<BoxFuture<'static, T>>,
    begun: bool,
}

/// See [`ToTheEnd`].
pub(crate) fn to_the_end<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> ToTheEnd<T> {
    ToTheEnd { rest: Some(Box::pin(future)), begun: false }
}

impl<T: Send + 'static> fmt::Debug for ToTheEnd<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ToTheEnd").field("begun", &self.begun).finish_non_exhaustive()
    }
}

impl<T: Send + 'static> Future for ToTheEnd<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.begun = true;
        let Some(rest) = &mut self.rest else { return Poll::Pending };
        let polled = rest.as_mut().poll(cx);
        if polled.is_ready() {
            self.rest = None;
        }
        polled
    }
}

impl<T: Send + 'static> Drop for ToTheEnd<T> {
    fn drop(&mut self) {
        // Without a runtime, nothing is left that could see the work half done.
        if let Some(rest) = self.rest.take().filter(|_| self.begun)
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(platform::task(async move { drop(rest.await) }));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn what_was_begun_ends_though_nobody_waits_for_it() {
        let (go, gone) = oneshot::channel::<()>();
        let (end, ended) = oneshot::channel();
        let mut call = to_the_end(async move {
            gone.await.unwrap();
            end.send(7).unwrap();
        });
        assert!((&mut call).now_or_never().is_none());
        drop(call);
        go.send(()).unwrap();
        assert_eq!(ended.await, Ok(7));
    }

    #[tokio::test]
    async fn what_was_not_begun_never_is() {
        let begun = Arc::new(AtomicBool::new(false));
        let mark = Arc::clone(&begun);
        drop(to_the_end(async move { mark.store(true, Ordering::Release) }));
        tokio::task::yield_now().await;
        assert!(!begun.load(Ordering::Acquire));
    }
}

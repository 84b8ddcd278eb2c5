//! Wakes a task from a thread outside the runtime as a socket would: through the runtime's I/O driver.
//!
//! Tokio wakes a parked worker for such a task, and that worker wakes the one in the driver, which then watches the sockets that the
//! first is reading. With the doorbell, the worker in the driver runs the task, and no other wakes.
//!
//! Invariant: every queued waker is woken, also when the doorbell's task ends. A task is queued at most once.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use tokio::net::unix::pipe::Receiver;
use tokio::runtime::Handle;

/// Until [`Doorbell::run`] listens, tasks are woken directly. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Doorbell(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    bell: Option<Arc<Receiver>>,
    queued: Vec<Arc<Caller>>,
}

#[derive(Debug)]
struct Caller {
    doorbell: Doorbell,
    task: Waker,
    is_queued: AtomicBool,
}

impl Wake for Caller {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if Handle::try_current().is_ok() || !self.queue() {
            self.task.wake_by_ref();
        }
    }
}

impl Caller {
    /// Whether the doorbell will wake the task.
    fn queue(self: &Arc<Self>) -> bool {
        let mut state = self.doorbell.0.lock();
        let Some(bell) = state.bell.clone() else { return false };
        if !self.is_queued.swap(true, Ordering::Relaxed) {
            state.queued.push(Arc::clone(self));
        }
        let is_first = state.queued.len() == 1;
        drop(state);
        // The counter is never read: each write is an edge, and it takes 2^64 of them to fill it.
        !is_first || rustix::io::write(bell, &1_u64.to_ne_bytes()).is_ok()
    }
}

/// Closes the doorbell.
struct Listening<'a>(&'a Doorbell);

impl Drop for Listening<'_> {
    fn drop(&mut self) {
        self.0.0.lock().bell = None;
        self.0.wake_queued(&mut Vec::new());
    }
}

impl Doorbell {
    /// Runs `task` with a waker that uses the doorbell.
    pub fn around<F: Future>(&self, mut task: Pin<&mut F>) -> impl Future<Output = F::Output> {
        let mut wakers: Option<(Waker, Waker)> = None;
        poll_fn(move |context| {
            let current = context.waker();
            wakers.take_if(|(outer, _)| !outer.will_wake(current));
            let (_, ringing) = wakers.get_or_insert_with(|| {
                let (doorbell, is_queued) = (self.clone(), AtomicBool::new(false));
                let caller = Caller { doorbell, task: current.clone(), is_queued };
                (current.clone(), Arc::new(caller).into())
            });
            task.as_mut().poll(&mut Context::from_waker(ringing))
        })
    }

    /// Wakes the queued tasks until it is dropped. Returns at once where there is no doorbell.
    #[boxed]
    pub async fn run(&self) {
        let Ok(bell) = event().map(Arc::new) else { return };
        self.0.lock().bell = Some(Arc::clone(&bell));
        let (_listening, mut woken) = (Listening(self), Vec::new());
        while bell.readable().await.is_ok() {
            // Clears the readiness.
            let _ = bell.try_io(|| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
            self.wake_queued(&mut woken);
        }
    }

    /// `woken` is an empty list, which is reused.
    fn wake_queued(&self, woken: &mut Vec<Arc<Caller>>) {
        let mut state = self.0.lock();
        std::mem::swap(woken, &mut state.queued);
        woken.iter().for_each(|caller| caller.is_queued.store(false, Ordering::Relaxed));
        drop(state);
        woken.drain(..).for_each(|caller| caller.task.wake_by_ref());
    }
}

/// An eventfd, which tokio watches as it would a pipe.
fn event() -> io::Result<Receiver> {
    #[cfg(target_os = "linux")]
    if !super::is_simulated() {
        use rustix::event::{EventfdFlags, eventfd};
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        return Receiver::from_owned_fd_unchecked(event);
    }
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    #[tokio::test]
    async fn no_wake_up_from_another_thread_is_lost() {
        let (doorbell, (sender, mut numbers)) = (Doorbell::default(), mpsc::channel(1));
        let listening = doorbell.clone();
        tokio::spawn(async move { listening.run().await });
        std::thread::spawn(move || (0..10_000).try_for_each(|it| sender.blocking_send(it)));
        let receiving = async {
            for number in 0..10_000 {
                assert_eq!(numbers.recv().await, Some(number));
            }
        };
        doorbell.around(pin!(receiving)).await;
    }

    #[tokio::test]
    async fn a_task_that_is_queued_when_the_doorbell_closes_is_woken() {
        let (doorbell, (sender, result)) = (Doorbell::default(), oneshot::channel());
        let (mut listening, ringing) = (Box::pin(doorbell.run()), doorbell.clone());
        assert_eq!((&mut listening).now_or_never().is_none(), cfg!(target_os = "linux"));
        let task = tokio::spawn(async move { ringing.around(pin!(result)).await });
        tokio::task::yield_now().await;
        std::thread::spawn(move || sender.send(7)).join().unwrap().unwrap();
        assert_eq!(doorbell.0.lock().queued.len(), usize::from(cfg!(target_os = "linux")));
        drop(listening);
        assert_eq!(task.await.unwrap(), Ok(7));
    }
}

//! The results of several proposals in one allocation, so that a batch needs no channel of its own.
//!
//! Invariant: each slot ends once, with a result or because its [`Sender`] was dropped.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use jangbu_panics::sync::Mutex;

use super::api::{Applied, Error};

/// One slot for each proposal of a request. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Completion(Arc<Mutex<Vec<Slot>>>);

#[derive(Debug)]
enum Slot {
    Waiting(Option<Waker>),
    /// `None` if the replica has stopped.
    Ended(Option<Applied>),
}

impl Completion {
    /// With space for `proposals`.
    pub fn with_capacity(proposals: usize) -> Self {
        Self(Arc::new(Mutex::new(Vec::with_capacity(proposals))))
    }

    pub(crate) fn add(&self) -> (Sender, Receiver) {
        let mut slots = self.0.lock();
        let slot = slots.len();
        slots.push(Slot::Waiting(None));
        let sender = Sender { completion: self.clone(), slot, applied: None };
        (sender, Receiver { completion: self.clone(), slot })
    }
}

/// Ends its slot when it is dropped.
#[derive(Debug)]
pub(crate) struct Sender {
    completion: Completion,
    slot: usize,
    applied: Option<Applied>,
}

impl Sender {
    pub(crate) fn send(mut self, applied: Applied) {
        self.applied = Some(applied);
    }

    /// Whether nobody can receive the result any more.
    pub(crate) fn is_closed(&self) -> bool {
        Arc::strong_count(&self.completion.0) == 1
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        let ended = Slot::Ended(self.applied.take());
        let before = std::mem::replace(&mut self.completion.0.lock()[self.slot], ended);
        if let Slot::Waiting(Some(waker)) = before {
            waker.wake();
        }
    }
}

/// Resolves when its slot ends.
#[derive(Debug)]
pub(crate) struct Receiver {
    completion: Completion,
    slot: usize,
}

impl Receiver {
    /// The result, if it is there.
    pub(crate) fn peek(&self) -> Option<Applied> {
        match &self.completion.0.lock()[self.slot] {
            Slot::Ended(applied) => applied.clone(),
            Slot::Waiting(_) => None,
        }
    }
}

impl Future for Receiver {
    type Output = Result<Applied, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.completion.0.lock()[self.slot] {
            Slot::Ended(applied) => Poll::Ready(applied.clone().ok_or(Error::Stopped)),
            Slot::Waiting(waker) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use jangbu_engine::Offset;

    use super::*;

    #[test]
    fn slots_end_independently_and_a_dropped_sender_means_stopped() {
        let completion = Completion::default();
        let ((first, mut dropped), (second, sent)) = (completion.add(), completion.add());
        second.send(Applied { base_offset: Offset(7), ..Applied::nothing() });
        assert_eq!(sent.peek().unwrap().base_offset, Offset(7));
        assert!((&mut dropped).now_or_never().is_none());
        drop(first);
        assert_eq!(dropped.now_or_never().unwrap().unwrap_err(), Error::Stopped);
    }
}

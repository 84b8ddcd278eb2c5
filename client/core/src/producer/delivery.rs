//! The result of records: one completion for all records of a batch, shared by those who wait for any of them.
//!
//! Invariant: a completion gets its result once. When its batch is dropped without a result, that is [`Error::Closed`].

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker, ready};

use crate::{Error, Result};

/// Where a record was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivered {
    /// The partition.
    pub partition: i32,
    /// The offset; `None` if the broker recognised a repeat so old that it no longer knows where it is.
    pub offset: Option<i64>,
}

/// Where records that were sent together were written: `count` of them, one behind the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliveredRange {
    /// The partition.
    pub partition: i32,
    /// The offset of the first; `None` as for [`Delivered::offset`].
    pub first_offset: Option<i64>,
    /// How many.
    pub count: usize,
}

/// What became of some records of a batch that was sent in parts.
#[derive(Debug, Clone)]
pub(super) struct Part {
    /// The place of the first in the batch.
    pub(super) first: i32,
    /// Its offset, or why the broker refuses them.
    pub(super) base: std::result::Result<Option<i64>, Arc<Error>>,
}

/// Where a batch is.
#[derive(Debug, Clone)]
struct Placed {
    partition: i32,
    base: Option<i64>,
    /// Instead of `base`, of a batch that was sent in parts: all of them, in order.
    parts: Option<Arc<[Part]>>,
}

impl Placed {
    /// The offset of the record at `index`, and the place of the first behind it that does not follow it.
    fn place(&self, index: i32) -> Result<(Option<i64>, i32)> {
        let Some(parts) = &self.parts else {
            return Ok((self.base.map(|base| base.saturating_add(index.into())), i32::MAX));
        };
        let behind = parts.partition_point(|part| part.first <= index);
        let Part { first, base } = &parts[behind.saturating_sub(1)];
        let base = base.as_ref().map_err(|error| Error::clone(error))?;
        let offset = base.map(|base| base.saturating_add((index - first).into()));
        Ok((offset, parts.get(behind).map_or(i32::MAX, |next| next.first)))
    }

    /// Tells of the `count` records from `index` on, together as far as they follow each other.
    fn tell(
        &self,
        mut index: i32,
        mut count: usize,
        written: &mut Vec<DeliveredRange>,
    ) -> Result<()> {
        while count > 0 {
            let (first_offset, end) = self.place(index)?;
            let together = usize::try_from(end - index).map_or(count, |until| until.min(count));
            written.push(DeliveredRange {
                partition: self.partition,
                first_offset,
                count: together,
            });
            count -= together;
            index = end;
        }
        Ok(())
    }
}

/// What a batch and its waiters share.
#[derive(Debug, Default)]
struct Completion {
    result: OnceLock<Result<Placed>>,
    wakers: Mutex<Vec<Option<Waker>>>,
}

impl Completion {
    fn wakers(&self) -> std::sync::MutexGuard<'_, Vec<Option<Waker>>> {
        self.wakers.lock().expect("no code panics while it holds this lock")
    }

    fn complete(&self, result: Result<Placed>) {
        if self.result.set(result).is_ok() {
            let wakers = std::mem::take(&mut *self.wakers());
            wakers.into_iter().flatten().for_each(Waker::wake);
        }
    }

    /// The result, or `context` is woken when it is there. `slot` is this waiter's place.
    fn poll(&self, slot: &mut Option<usize>, context: &Context<'_>) -> Poll<Result<Placed>> {
        if let Some(result) = self.result.get() {
            return Poll::Ready(result.clone());
        }
        let mut wakers = self.wakers();
        // The result is set before the wakers are taken, so it is seen here or the waker is woken.
        if let Some(result) = self.result.get() {
            return Poll::Ready(result.clone());
        }
        let waker = Some(context.waker().clone());
        match *slot {
            Some(at) => wakers[at] = waker,
            None => {
                *slot = Some(wakers.len());
                wakers.push(waker);
            }
        }
        Poll::Pending
    }
}

/// The batch's side of its completion.
#[derive(Debug, Default)]
pub(super) struct Promise(Arc<Completion>);

impl Promise {
    /// The result of the record at `index`.
    pub(super) fn delivery(&self, index: i32) -> Delivery {
        Delivery { completion: Arc::clone(&self.0), index, slot: None }
    }

    /// Tells where the batch begins.
    pub(super) fn deliver(self, partition: i32, base: Option<i64>) {
        self.0.complete(Ok(Placed { partition, base, parts: None }));
    }

    /// Tells what became of each part of it: there is one at least.
    pub(super) fn deliver_parts(&self, partition: i32, parts: Vec<Part>) {
        self.0.complete(Ok(Placed { partition, base: None, parts: Some(parts.into()) }));
    }

    /// Tells why it was given up.
    pub(super) fn fail(&self, error: &Error) {
        self.0.complete(Err(error.clone()));
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        self.0.complete(Err(Error::Closed));
    }
}

/// The result of one record, to be awaited.
#[derive(Debug)]
pub struct Delivery {
    completion: Arc<Completion>,
    index: i32,
    slot: Option<usize>,
}

impl Future for Delivery {
    type Output = Result<Delivered>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let placed = ready!(this.completion.poll(&mut this.slot, context))?;
        let (offset, _) = placed.place(this.index)?;
        Poll::Ready(Ok(Delivered { partition: placed.partition, offset }))
    }
}

/// The result of records that were sent together, to be awaited: where they are, part by part in the order in
/// which they were given. An error is the first that a part met with; other parts may have been written.
#[derive(Debug, Default)]
pub struct BatchDelivery {
    parts: Vec<(Delivery, usize)>,
    /// How many of them are completed.
    completed: usize,
    written: Vec<DeliveredRange>,
}

impl BatchDelivery {
    /// Adds a record; one that follows another in its batch costs nothing.
    pub(super) fn add(&mut self, promise: &Promise, index: i32) {
        if let Some((last, count)) = self.parts.last_mut() {
            let follows = usize::try_from(index - last.index).is_ok_and(|after| after == *count);
            if follows && Arc::ptr_eq(&last.completion, &promise.0) {
                *count += 1;
                return;
            }
        }
        self.parts.push((promise.delivery(index), 1));
    }
}

impl Future for BatchDelivery {
    type Output = Result<Vec<DeliveredRange>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { parts, completed, written } = &mut *self;
        while let Some((delivery, count)) = parts.get_mut(*completed) {
            let placed = ready!(delivery.completion.poll(&mut delivery.slot, context))?;
            placed.tell(delivery.index, *count, written)?;
            *completed += 1;
        }
        Poll::Ready(Ok(std::mem::take(written)))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Poll, Waker};

    use super::{BatchDelivery, Delivered, DeliveredRange, Part, Promise};
    use crate::Error;

    #[test]
    fn one_result_reaches_every_record_with_its_own_offset() {
        let promise = Promise::default();
        let (mut first, mut third) = (pin!(promise.delivery(0)), pin!(promise.delivery(2)));
        let mut context = Context::from_waker(Waker::noop());
        assert!(first.as_mut().poll(&mut context).is_pending());
        promise.deliver(4, Some(10));
        let at = |offset| Delivered { partition: 4, offset: Some(offset) };
        assert!(matches!(first.poll(&mut context), Poll::Ready(Ok(got)) if got == at(10)));
        assert!(matches!(third.as_mut().poll(&mut context), Poll::Ready(Ok(got)) if got == at(12)));
    }

    #[test]
    fn records_of_a_batch_that_was_written_in_parts_are_where_their_part_is() {
        let promise = Promise::default();
        let (mut some, mut all) = (BatchDelivery::default(), BatchDelivery::default());
        (1..5).for_each(|index| some.add(&promise, index));
        (0..6).for_each(|index| all.add(&promise, index));
        let deliveries = (0..6).map(|index| promise.delivery(index)).collect::<Vec<_>>();
        let part = |first, base| Part { first, base };
        let refused = Err(Arc::new(Error::Closed));
        let parts =
            [part(0, Ok(Some(10))), part(2, Ok(Some(50))), part(3, Ok(None)), part(5, refused)];
        promise.deliver_parts(0, parts.to_vec());
        let mut context = Context::from_waker(Waker::noop());
        let offsets =
            deliveries.into_iter().map(|delivery| match pin!(delivery).poll(&mut context) {
                Poll::Ready(result) => result.map_or(Some(-1), |delivered| delivered.offset),
                Poll::Pending => panic!("it is completed"),
            });
        let expected = [Some(10), Some(11), Some(50), None, None, Some(-1)];
        assert_eq!(offsets.collect::<Vec<_>>(), expected);
        let run = |first_offset, count| DeliveredRange { partition: 0, first_offset, count };
        let expected = [run(Some(11), 1), run(Some(50), 1), run(None, 2)];
        let result = pin!(some).poll(&mut context);
        assert!(matches!(result, Poll::Ready(Ok(written)) if written == expected));
        let result = pin!(all).poll(&mut context);
        assert!(matches!(result, Poll::Ready(Err(Error::Closed))), "one of them is refused");
    }

    #[test]
    fn records_of_a_batch_that_is_dropped_are_told_so() {
        let promise = Promise::default();
        let delivery = pin!(promise.delivery(0));
        drop(promise);
        let result = delivery.poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(result, Poll::Ready(Err(Error::Closed))));
    }

    #[test]
    fn records_sent_together_are_told_of_in_runs() {
        let (one, two) = (Promise::default(), Promise::default());
        let mut all = BatchDelivery::default();
        for (promise, index) in [(&one, 0), (&one, 1), (&two, 0), (&one, 2)] {
            all.add(promise, index);
        }
        one.deliver(0, Some(100));
        two.deliver(1, None);
        let run =
            |partition, first_offset, count| DeliveredRange { partition, first_offset, count };
        let expected = [run(0, Some(100), 2), run(1, None, 1), run(0, Some(102), 1)];
        let result = pin!(all).poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(result, Poll::Ready(Ok(written)) if written == expected));
    }
}

//! Reads the batches of several logs from a payload file in the order of their positions, so that neighbors share a request.
//!
//! A buffer that is mostly full of wanted batches is *lent* to them, so they are not copied. It returns with the last of them.
//!
//! Invariant: the lent buffers stay within the caller's limit. Beyond it, batches are copied.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_panics::sync::Mutex;

use super::buffer::{BLOCK_BYTES, Buffer, HUGE_PAGE_BYTES};
use super::{REQUEST_BYTES_MAX, Reader, adjacent, read_at_least, suits_page_cache, verified};
use crate::encoding::record::Pointer;

/// Buffers that are kept for the next read.
const IDLE_MAX: usize = 8;

#[derive(Debug, Default)]
struct Pool {
    idle: Vec<Buffer>,
    lent: usize,
}

/// The buffers of joint reads.
#[derive(Debug, Default, Clone)]
pub(super) struct Lender(Arc<Mutex<Pool>>);

struct Loan {
    lender: Lender,
    buffer: Option<Buffer>,
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_ref().map_or(&[], Buffer::as_ref)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.lender.0.lock().lent -= 1;
        self.buffer.take().into_iter().for_each(|buffer| self.lender.put_back(buffer));
    }
}

impl Lender {
    fn take(&self) -> io::Result<Buffer> {
        let idle = self.0.lock().idle.pop();
        idle.map_or_else(Buffer::new, Ok)
    }

    fn put_back(&self, buffer: Buffer) {
        let mut pool = self.0.lock();
        if pool.idle.len() < IDLE_MAX {
            pool.idle.push(buffer);
        }
    }

    /// Returns the buffer if it would exceed the limit.
    fn lend(&self, buffer: Buffer, bytes_max: usize) -> Result<Bytes, Buffer> {
        let mut pool = self.0.lock();
        if pool.lent >= bytes_max / HUGE_PAGE_BYTES {
            return Err(buffer);
        }
        pool.lent += 1;
        Ok(Bytes::from_owner(Loan { lender: self.clone(), buffer: Some(buffer) }))
    }

    pub(super) fn release(&self) {
        self.0.lock().idle.clear();
    }
}

/// A buffer that is being filled.
struct Filling {
    buffer: Buffer,
    used: usize,
    /// The numbers of its batches among the pointers, and their places.
    batches: Vec<(usize, Range<usize>)>,
}

impl Filling {
    /// Hands out its batches, unverified.
    fn finish(self, lender: &Lender, lent_bytes_max: usize, found: &mut [Option<Bytes>]) {
        let wanted: usize = self.batches.iter().map(|(_, place)| place.len()).sum();
        let bytes_max = if 2 * wanted >= HUGE_PAGE_BYTES { lent_bytes_max } else { 0 };
        let lent = lender.lend(self.buffer, bytes_max);
        for (number, place) in self.batches {
            found[number] = Some(match &lent {
                Ok(all) => all.slice(place),
                Err(buffer) => Bytes::copy_from_slice(&buffer.as_ref()[place]),
            });
        }
        lent.err().into_iter().for_each(|buffer| lender.put_back(buffer));
    }
}

/// The first block of a run, and the bytes from there to its end.
fn extent(run: &[Pointer]) -> (u64, usize) {
    let start = run[0].position - run[0].position % BLOCK_BYTES as u64;
    (start, usize::try_from(run[run.len() - 1].end() - start).unwrap_or(usize::MAX))
}

impl Reader<'_> {
    /// Reads and verifies the batches of `pointers`, which are sorted by position. `None` stands for one that could not be read.
    /// `progress` gets the bytes of each request.
    pub(crate) fn joint(
        self,
        pointers: &[Pointer],
        lent_bytes_max: usize,
        mut progress: impl FnMut(usize),
    ) -> Vec<Option<Bytes>> {
        let (lender, mut found) = (&self.payloads.lender, vec![None; pointers.len()]);
        let (mut filling, mut is_buffered, mut first) = (None::<Filling>, false, 0);
        while first < pointers.len() {
            let run = &pointers[first..first + adjacent(&pointers[first..])];
            let (bytes, to_buffered) = (extent(run).1, suits_page_cache(run));
            if self.switch(&mut is_buffered, to_buffered).is_err() {
                break;
            }
            if bytes > HUGE_PAGE_BYTES {
                let batches = self.read_run(run, is_buffered).unwrap_or_default();
                found[first..].iter_mut().zip(batches).for_each(|(to, batch)| *to = Some(batch));
            } else {
                if let Some(full) = filling.take_if(|it| it.used + bytes > HUGE_PAGE_BYTES) {
                    full.finish(lender, lent_bytes_max, &mut found);
                }
                // A normal read of these batches reports the error.
                let _ = self.fill(&mut filling, first, run);
            }
            progress(bytes);
            first += run.len();
        }
        filling.into_iter().for_each(|last| last.finish(lender, lent_bytes_max, &mut found));
        for (batch, pointer) in found.iter_mut().zip(pointers) {
            *batch = batch.take().and_then(|batch| verified(pointer, batch).ok());
        }
        found
    }

    /// Reads a run that begins with the pointer number `first` into a buffer that has room for it, or into a new one.
    fn fill(&self, filling: &mut Option<Filling>, first: usize, run: &[Pointer]) -> io::Result<()> {
        let Filling { buffer, used, batches } = match filling {
            Some(filling) => filling,
            None => {
                let buffer = self.payloads.lender.take()?;
                filling.insert(Filling { buffer, used: 0, batches: Vec::new() })
            }
        };
        let (start, bytes) = extent(run);
        let blocks = &mut buffer.bytes()[*used..][..bytes.next_multiple_of(BLOCK_BYTES)];
        let request_bytes = REQUEST_BYTES_MAX + BLOCK_BYTES;
        for (at, request) in (0..).step_by(request_bytes).zip(blocks.chunks_mut(request_bytes)) {
            let needed = request.len().min(bytes - at);
            read_at_least(&self.file, request, start + at as u64, needed)?;
        }
        batches.extend((first..).zip(run).map(|(number, pointer)| {
            let at = *used + usize::try_from(pointer.position - start).unwrap_or(0);
            (number, at..at + pointer.bytes)
        }));
        *used += blocks.len();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_counts_against_the_limit_until_its_last_batch_is_dropped() {
        let lender = Lender::default();
        let lend = || lender.lend(lender.take().unwrap(), HUGE_PAGE_BYTES).ok();
        let batch = lend().unwrap().slice(..1);
        assert!(lend().is_none());
        drop(batch);
        assert_eq!(lender.0.lock().idle.len(), 1);
        assert!(lend().is_some());
    }
}

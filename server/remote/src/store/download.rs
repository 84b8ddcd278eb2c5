//! Reads an object or a range of it. An attempt continues after the last byte that an earlier one has received.
//!
//! Adjacent ranges share a request, but each gets a buffer of its own. A cache can free such buffers one by one, and the allocator
//! reuses them. It returns very large ones to the kernel at once.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use object_store::{GetOptions, GetResultPayload};

use super::client::{Call, TRUNCATED, failure};
use super::{Op, Store};
use crate::Result;

/// No request reads more.
const READ_BYTES_MAX: u64 = 2 << 30;
const TOO_LARGE: &str = "it is too large";

/// What the attempts of one read share.
#[derive(Default)]
struct Received {
    /// Empty until the size of a whole object is known.
    ranges: Vec<Range<u64>>,
    pieces: Vec<Bytes>,
    partial: Vec<u8>,
}

impl Received {
    /// The bytes that are still wanted; `None` for all of an object of unknown size.
    fn rest(&self) -> Option<Range<u64>> {
        let end = self.ranges.last()?.end;
        let start = self.ranges.get(self.pieces.len()).map_or(end, |range| range.start);
        Some(start + self.partial.len() as u64..end)
    }

    /// Takes the bytes that begin at `position`. A cancelled attempt may have delivered some of them.
    fn add(&mut self, position: u64, mut bytes: Bytes) {
        let known = self.rest().map_or(0, |rest| rest.start.saturating_sub(position));
        drop(bytes.split_to(size(known).min(bytes.len())));
        while let Some(range) = self.ranges.get(self.pieces.len()) {
            let length = size(range.end - range.start);
            let wanted = length - self.partial.len();
            if bytes.len() == length && wanted == length {
                self.pieces.push(std::mem::take(&mut bytes));
                continue;
            }
            self.partial.reserve_exact(wanted);
            self.partial.extend_from_slice(&bytes.split_to(wanted.min(bytes.len())));
            if self.partial.len() < length {
                return;
            }
            self.pieces.push(std::mem::take(&mut self.partial).into());
        }
    }
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// Returns why the object cannot have the wanted bytes, if so.
async fn attempt(
    call: Call,
    received: Arc<Mutex<Received>>,
) -> object_store::Result<Option<&'static str>> {
    let rest = received.lock().rest();
    if rest.as_ref().is_some_and(Range::is_empty) {
        return Ok(None);
    }
    let found =
        call.objects.get_opts(&call.path, GetOptions::new().with_range(rest.clone())).await?;
    let Range { start: mut position, end } = found.range;
    if end.saturating_sub(position) > READ_BYTES_MAX {
        return Ok(Some(TOO_LARGE));
    }
    match rest {
        Some(rest) if rest != found.range => return Ok(Some(TRUNCATED)),
        Some(_) => {}
        None => received.lock().ranges = Vec::from([found.range.clone()]),
    }
    if let GetResultPayload::Stream(mut body) = found.payload {
        // The connection is reused only if the body is read to its end.
        while let Some(bytes) = body.try_next().await? {
            let count = bytes.len() as u64;
            received.lock().add(position, bytes);
            position += count;
            call.advance();
        }
    } else {
        call.allow_for(end - position);
        let bytes = found.bytes().await?;
        received.lock().add(position, bytes);
    }
    let mut received = received.lock();
    // An empty object has no body.
    received.add(end, Bytes::new());
    match received.rest().is_some_and(|rest| rest.is_empty()) {
        true => Ok(None),
        false => Err(failure("the response has ended early")),
    }
}

impl Store {
    #[boxed]
    pub async fn get(&self, name: &str) -> Result<Bytes> {
        Ok(self.read(name, Vec::new()).await?.pop().unwrap_or_default())
    }

    /// Exactly these bytes. An object that ends before them is damaged.
    #[boxed]
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        Ok(self.read(name, Vec::from([range])).await?.pop().unwrap_or_default())
    }

    /// As [`Store::get_range`] for each of `ranges`, which are adjacent and in order.
    pub(crate) async fn get_pieces(
        &self,
        name: &str,
        ranges: Vec<Range<u64>>,
    ) -> Result<Vec<Bytes>> {
        // Files are read straight into the buffers.
        if !self.is_directory() && (1..=READ_BYTES_MAX).contains(&total(&ranges)) {
            return self.read(name, ranges).await;
        }
        let mut pieces = Vec::with_capacity(ranges.len());
        for range in ranges {
            pieces.push(self.get_range(name, range).await?);
        }
        Ok(pieces)
    }

    /// Without `ranges`, the whole object.
    async fn read(&self, name: &str, ranges: Vec<Range<u64>>) -> Result<Vec<Bytes>> {
        let bytes = total(&ranges).min(READ_BYTES_MAX);
        let received = Arc::new(Mutex::new(Received { ranges, ..Received::default() }));
        let read = self.request(Op::Get, name, bytes, |call| attempt(call, Arc::clone(&received)));
        if let Some(reason) = read.await? {
            return Err(self.damaged(name, reason));
        }
        let mut received = received.lock();
        self.client.state.lock().stats.get_bytes += total(&received.ranges);
        // A cancelled attempt that still runs finds nothing to fill.
        received.ranges.clear();
        Ok(std::mem::take(&mut received.pieces))
    }
}

fn total(ranges: &[Range<u64>]) -> u64 {
    ranges
        .first()
        .zip(ranges.last())
        .map_or(0, |(first, last)| last.end.saturating_sub(first.start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_attempts_fill_each_piece_once() {
        let object = Bytes::from_static(b"0123456789");
        let mut received = Received { ranges: vec![1..4, 4..4, 4..9], ..Received::default() };
        for (start, end, next) in [(1, 3, 3), (1, 2, 3), (2, 6, 6), (3, 7, 7), (7, 9, 9), (8, 9, 9)]
        {
            received.add(start as u64, object.slice(start..end));
            assert_eq!(received.rest(), Some(next..9));
        }
        assert_eq!(received.pieces, ["123", "", "45678"]);
    }
}

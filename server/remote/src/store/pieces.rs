//! Reads adjacent ranges of an object with one request, each into a buffer of its own.
//!
//! A cache can free such buffers one by one, and the allocator reuses them. It returns very large ones to the kernel at once.

use std::ops::Range;

use bytes::{Buf, Bytes};
use futures_util::TryStreamExt;
use object_store::GetOptions;

use super::client::{Call, TRUNCATED};
use super::{Op, READ_BYTES_MAX, Store};
use crate::Result;

impl Store {
    /// As [`Store::get_range`] for each of `ranges`, which are adjacent and in order.
    pub(crate) async fn get_pieces(
        &self,
        name: &str,
        ranges: Vec<Range<u64>>,
    ) -> Result<Vec<Bytes>> {
        let whole = ranges.first().zip(ranges.last()).map_or(0..0, |(a, b)| a.start..b.end);
        let bytes = whole.end - whole.start;
        // Files are read straight into the buffers.
        if self.is_directory() || !(1..=READ_BYTES_MAX).contains(&bytes) {
            let mut pieces = Vec::with_capacity(ranges.len());
            for range in ranges {
                pieces.push(self.get_range(name, range).await?);
            }
            return Ok(pieces);
        }
        let read = |call: Call, whole: Range<u64>, ranges: Vec<Range<u64>>| async move {
            let mut pieces = Vec::with_capacity(ranges.len());
            let options = GetOptions::new().with_range(Some(whole.clone()));
            let found = call.objects.get_opts(&call.path, options).await?;
            if found.range != whole {
                return Ok(None);
            }
            call.extend_deadline(bytes);
            let (mut body, mut received) = (found.into_stream(), Bytes::new());
            for range in ranges {
                let length = usize::try_from(range.end - range.start).unwrap_or(0);
                let mut piece = Vec::with_capacity(length);
                while piece.len() < length {
                    if received.is_empty() {
                        let Some(next) = body.try_next().await? else { return Ok(None) };
                        received = next;
                    }
                    let count = received.len().min(length - piece.len());
                    piece.extend_from_slice(&received[..count]);
                    received.advance(count);
                }
                pieces.push(Bytes::from(piece));
            }
            // The connection is reused only if the body is read to its end.
            body.try_next().await?;
            Ok(Some(pieces))
        };
        let read = self.request(Op::Get, name, 0, |call| read(call, whole.clone(), ranges.clone()));
        let pieces = read.await?.ok_or_else(|| self.damaged(name, TRUNCATED))?;
        self.client.state.lock().stats.get_bytes += bytes;
        Ok(pieces)
    }
}

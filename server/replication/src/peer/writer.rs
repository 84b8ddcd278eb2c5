//! Writes frames to a connection: everything that has queued up, with as few system calls as it can.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;

use super::compression::Compressor;
use super::frame::Frame;
use jangbu_base::protocol::frame::advance;
use jangbu_base::security::stream::WriteHalf;

/// Pieces of one system call.
const SLICES_MAX: usize = 256;
const FEW_SLICES: usize = 8;
/// Other tasks get a turn after this much was compressed, which takes about a millisecond.
const BURST_BYTES: usize = 256 << 10;

/// Where frames to be written come from.
pub(super) trait Source {
    /// Moves what may be written now to the end of `chunks`.
    fn take(&self, chunks: &mut VecDeque<Bytes>);
    /// All that was taken has been written.
    fn written(&self);
    /// Told when [`Source::take`] may give more.
    fn changed(&self) -> &Notify;
}

/// Writes until the connection fails; why it did. Frames are compressed while `compresses` says so.
pub(super) async fn run(
    output: &mut WriteHalf,
    source: &impl Source,
    compresses: impl Fn() -> bool,
) -> io::Error {
    let (mut chunks, mut compressor) = (VecDeque::new(), Compressor::default());
    loop {
        source.take(&mut chunks);
        if chunks.is_empty() {
            source.changed().notified().await;
            continue;
        }
        let written = match compresses() {
            true => write_compressed(output, &mut chunks, &mut compressor).await,
            false => write(output, &mut chunks).await,
        };
        if let Err(error) = written {
            return error;
        }
        source.written();
    }
}

/// Writes one frame.
///
/// # Errors
/// The socket's.
pub(super) async fn write_frame(output: &mut WriteHalf, frame: Frame) -> io::Result<()> {
    write(output, &mut frame.into_chunks().collect()).await
}

async fn write_compressed(
    output: &mut WriteHalf,
    chunks: &mut VecDeque<Bytes>,
    compressor: &mut Compressor,
) -> io::Result<()> {
    let (mut passed, mut bytes) = (VecDeque::new(), 0);
    while !chunks.is_empty() {
        bytes += compressor.pass(chunks, &mut passed)?;
        if bytes >= BURST_BYTES && !chunks.is_empty() {
            write(output, &mut passed).await?;
            tokio::task::yield_now().await;
            bytes = 0;
        }
    }
    write(output, &mut passed).await
}

async fn write(output: &mut WriteHalf, chunks: &mut VecDeque<Bytes>) -> io::Result<()> {
    while !chunks.is_empty() {
        let step = if chunks.len() <= FEW_SLICES { step::<FEW_SLICES> } else { step::<SLICES_MAX> };
        poll_fn(|context| step(output, context, chunks)).await?;
    }
    output.flush().await
}

/// One system call.
fn step<const SLICES: usize>(
    output: &mut WriteHalf,
    context: &mut Context<'_>,
    chunks: &mut VecDeque<Bytes>,
) -> Poll<io::Result<()>> {
    let mut slices = [IoSlice::new(&[]); SLICES];
    let mut count = 0;
    for (slice, chunk) in slices.iter_mut().zip(chunks.iter()) {
        *slice = IoSlice::new(chunk);
        count += 1;
    }
    let written = ready!(Pin::new(output).poll_write_vectored(context, &slices[..count]))?;
    if written == 0 {
        return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
    }
    advance(chunks, written);
    Poll::Ready(Ok(()))
}

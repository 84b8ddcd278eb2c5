//! Sends a large response body without letting a slow reader hold memory that other clients wait for.
//!
//! The rules are those of the Kafka port (`connection/output.rs`): the unsent part moves to the spill file when others wait,
//! and only if that fails does a reader that hardly makes progress lose its response.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::sleep_until;

use jangbu_base::resources::responses::Reserved;
use jangbu_base::resources::spill::Extent;
use jangbu_broker::Broker;
use jangbu_broker::slow_clients::{holds_up, progress_time};
use jangbu_panics::contained;

/// hyper buffers at most 16 chunks for a connection, outside the response memory.
const CHUNK_BYTES: usize = 16 << 10;

type Chunks = Sender<io::Result<Bytes>>;

/// A body of `bytes`, for which `reserved` is held while they are in memory.
pub(super) fn spilling(broker: Arc<Broker>, bytes: Bytes, reserved: Reserved) -> Body {
    let (chunks, mut received) = mpsc::channel(1);
    tokio::spawn(contained(async move {
        let spilled = send_from_memory(&broker, bytes, &chunks).await;
        drop((reserved, broker));
        let sent = match spilled {
            Ok(Some((extent, bytes))) => send_spilled(&extent, bytes, &chunks).await,
            other => other.map(drop),
        };
        if let Err(error) = sent {
            // This fails if the client has gone.
            let _ = chunks.send(Err(error)).await;
        }
    }));
    Body::from_stream(stream::poll_fn(move |context| received.poll_recv(context)))
}

/// Sends `rest`, or its beginning: then the result is the spilled remainder and its length.
async fn send_from_memory(
    broker: &Broker,
    mut rest: Bytes,
    chunks: &Chunks,
) -> io::Result<Option<(Arc<Extent>, usize)>> {
    let begun = Instant::now();
    // Once spilling has failed: when progress is checked next, and what was unsent at the last check.
    let mut watched: Option<(Instant, usize)> = None;
    while !rest.is_empty() {
        let pressure = async move {
            match watched {
                None => broker.response_memory.demand().overdue(begun).await,
                Some((due, _)) => sleep_until(due.into()).await,
            }
        };
        tokio::select! {
            biased;
            slot = chunks.reserve() => {
                // A slice would keep the whole body in memory.
                let chunk = Bytes::copy_from_slice(&rest.split_to(rest.len().min(CHUNK_BYTES)));
                slot.map_err(|_| io::ErrorKind::BrokenPipe)?.send(Ok(chunk));
                continue;
            }
            () = pressure => {}
        }
        if broker.response_memory.is_wanted() {
            match spill(broker, &rest).await {
                Ok(extent) => return Ok(Some((extent, rest.len()))),
                Err(error) => {
                    jangbu_log::debug!(%error, "failed to spill an HTTP response to disk")
                }
            }
        }
        if watched.is_some_and(|(_, unsent)| holds_up(broker, unsent - rest.len())) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        watched = Some((Instant::now() + progress_time(broker), rest.len()));
    }
    Ok(None)
}

async fn spill(broker: &Broker, bytes: &Bytes) -> io::Result<Arc<Extent>> {
    let extent =
        broker.spill.allocate(broker.engine.directory(), &broker.disk, bytes.len()).await?;
    extent.write(0, vec![bytes.clone()]).await?;
    Ok(extent)
}

async fn send_spilled(extent: &Arc<Extent>, bytes: usize, chunks: &Chunks) -> io::Result<()> {
    for at in (0..bytes).step_by(CHUNK_BYTES) {
        let slot = chunks.reserve().await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        slot.send(Ok(extent.read(at, CHUNK_BYTES.min(bytes - at), Bytes::from).await?));
    }
    Ok(())
}

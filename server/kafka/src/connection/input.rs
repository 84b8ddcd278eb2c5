//! Receives the body of one request, within the bound on request memory.
//!
//! A large request gets its memory once its beginning has arrived. If the rest comes slowly and others wait for that
//! memory, the request is received into the spill file instead, and gets memory again when it is complete.
//!
//! Invariant: a client that sends its request within the arrival time is disconnected only if it cannot be spilled.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout_at;

use super::{Error, idle_max};
use jangbu_base::protocol::frame::{self, FrameReader};
use jangbu_base::resources::admission::SMALL_FRAME_BYTES;
use jangbu_base::resources::spill::{Extent, MAPPED_BYTES_MIN};
use jangbu_base::security::stream::ReadHalf;
use jangbu_broker::Broker;

/// A large request is given memory once so much of it is here.
const BEGUN_BYTES: usize = 8 << 10;
/// A request is spilled in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;
/// The interval at which the pace of a request is checked that could not be spilled.
const PACE_TIME: Duration = Duration::from_secs(2);

type Frames = FrameReader<ReadHalf>;

/// As [`receive`], if that would not wait.
pub(super) fn receive_now(
    broker: &Broker,
    frames: &mut Frames,
    bytes: usize,
) -> Option<(Bytes, Option<OwnedSemaphorePermit>)> {
    let permit = frames.is_here(bytes).then(|| broker.admission.admit_now(bytes))?.ok()?;
    Some((frames.body()?, permit))
}

/// The body of the frame of `bytes` whose length was just read, and its memory.
pub(super) async fn receive(
    broker: &Broker,
    frames: &mut Frames,
    bytes: usize,
) -> Result<(Bytes, Option<OwnedSemaphorePermit>), Error> {
    let is_small = bytes <= SMALL_FRAME_BYTES;
    let first = if is_small { bytes } else { BEGUN_BYTES };
    if !frames.is_here(first) {
        Arrival::begin(broker, bytes).fill(frames, first).await?;
    }
    if is_oversized(broker, bytes)
        && let Ok(extent) =
            broker.spill.allocate(broker.engine.directory(), &broker.disk, bytes).await
    {
        return Arrival::begin(broker, bytes).receive_spilled(broker, frames, &extent, None).await;
    }
    let permit = admit(broker, bytes).await;
    if !frames.is_here(bytes) {
        let arrival = Arrival::begin(broker, bytes);
        if let Some(extent) = arrival.fill_or_yield(broker, frames).await? {
            return arrival.receive_spilled(broker, frames, &extent, permit).await;
        }
    }
    Ok((frames.body().ok_or(frame::Error::Truncated)?, permit))
}

/// Whether a request is kept in the spill file while it is handled.
fn is_oversized(broker: &Broker, bytes: usize) -> bool {
    bytes > MAPPED_BYTES_MIN.max(broker.admission.bytes_max())
}

async fn admit(broker: &Broker, bytes: usize) -> Option<OwnedSemaphorePermit> {
    if let Ok(permit) = broker.admission.admit_now(bytes) {
        return permit;
    }
    let begun = Instant::now();
    let permit = broker.admission.admit(bytes).await;
    broker.metrics.throttled(begun.elapsed());
    permit
}

/// The time that a request of `bytes` has to arrive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    bytes: usize,
    begun: Instant,
    allowed: Duration,
}

impl Arrival {
    pub(super) fn begin(broker: &Broker, bytes: usize) -> Self {
        let base = match bytes <= SMALL_FRAME_BYTES {
            true => idle_max(broker),
            false => Duration::from_millis(broker.config.request_arrival_ms),
        };
        let allowed = base + Duration::from_secs(u64::try_from(bytes >> 20).unwrap_or(u64::MAX));
        Self { bytes, begun: Instant::now(), allowed }
    }

    /// Reads until `upto` bytes are buffered.
    pub(super) async fn fill(self, frames: &mut Frames, upto: usize) -> Result<(), Error> {
        frames.expect_more();
        let filled = timeout_at((self.begun + self.allowed).into(), frames.fill(upto)).await;
        Ok(filled.map_err(|_| Error::Slow { bytes: self.bytes })??)
    }

    /// Reads the whole body, unless others need its memory first: then the result is space for it in the spill file.
    async fn fill_or_yield(
        self,
        broker: &Broker,
        frames: &mut Frames,
    ) -> Result<Option<Arc<Extent>>, Error> {
        loop {
            tokio::select! {
                biased;
                filled = self.fill(frames, self.bytes) => return filled.map(|()| None),
                () = broker.admission.demand().overdue(self.begun) => {}
            }
            match broker.spill.allocate(broker.engine.directory(), &broker.disk, self.bytes).await {
                Ok(extent) => return Ok(Some(extent)),
                Err(error) => jangbu_log::debug!(%error, "failed to spill a request to disk"),
            }
            let filling = tokio::time::timeout(PACE_TIME, self.fill(frames, self.bytes));
            if let Ok(filled) = filling.await {
                return filled.map(|()| None);
            }
            if broker.admission.demand().is_waiting() && self.is_behind(frames.here()) {
                return Err(Error::Slow { bytes: self.bytes });
            }
        }
    }

    /// Whether a request of which `here` bytes have arrived would be late at that pace.
    fn is_behind(self, here: usize) -> bool {
        let (bytes, here) = (self.bytes as u128, here as u128);
        here * self.allowed.as_millis() < bytes * self.begun.elapsed().as_millis()
    }

    async fn receive_spilled(
        mut self,
        broker: &Broker,
        frames: &mut Frames,
        extent: &Arc<Extent>,
        mut permit: Option<OwnedSemaphorePermit>,
    ) -> Result<(Bytes, Option<OwnedSemaphorePermit>), Error> {
        let mut stored = 0;
        while stored < self.bytes {
            let (part, writing) = (frames.part(), Instant::now());
            let length = part.len();
            extent.write(stored, vec![part]).await.map_err(Error::Spill)?;
            drop(permit.take());
            // Waiting for the disk is not the client's delay.
            self.allowed += writing.elapsed();
            stored += length;
            self.fill(frames, (self.bytes - stored).min(PIECE_BYTES)).await?;
        }
        let permit = admit(broker, self.bytes).await;
        if is_oversized(broker, self.bytes)
            && let Ok(mapped) = extent.map(self.bytes)
        {
            return Ok((mapped, permit));
        }
        Ok((extent.read(0, self.bytes, Bytes::from).await.map_err(Error::Spill)?, permit))
    }
}

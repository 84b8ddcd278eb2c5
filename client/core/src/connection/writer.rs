//! The writing side of a connection: the opening exchanges, then the queued requests.
//!
//! Invariant: no queued request is written between the first and the last request of a SASL exchange.

use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;

use super::stream::WriteHalf;
use super::{Outgoing, Pending, Shared, encode};
use crate::Result;

/// Bytes of waiting requests that are written with one call.
const WRITE_BYTES: usize = 256 << 10;

pub(super) struct Writer {
    pub(super) stream: WriteHalf,
    pub(super) requests: mpsc::UnboundedReceiver<Outgoing>,
    pub(super) shared: Arc<Shared>,
    /// For the response to [`Writer::send`].
    pub(super) timeout: Duration,
    /// The login, which [`Writer::run`] renews.
    #[cfg(feature = "sasl")]
    pub(super) session: Option<super::login::Session>,
}

impl Writer {
    /// Writes a request ahead of the queued ones.
    pub(super) async fn send<R: Request>(
        &mut self,
        request: R,
        version: i16,
    ) -> Result<Pending<R>> {
        let (id, response) = self.shared.expect_response()?;
        let frame = encode(&request, version, id, &self.shared.client_id)?;
        // The reader notices a failure too, and may find its cause in a TLS alert.
        let _ = write_all(&mut self.stream, &[frame]).await;
        Ok(Pending::new(&self.shared, response, version, self.timeout))
    }

    /// Writes the queued requests until the connection ends. An idle connection re-authenticates before its next request.
    pub(super) async fn run(mut self) {
        #[cfg(feature = "sasl")]
        let mut session = self.session.take();
        // A re-authentication may wait behind a long poll. The requests behind it have timeouts.
        self.timeout = Duration::MAX;
        let (mut together, mut told) = (Vec::new(), Vec::new());
        while let Some(first) = self.requests.recv().await {
            self.shared.wait_out_throttle().await;
            #[cfg(feature = "sasl")]
            if let Some(session) = session.as_mut().filter(|session| session.is_due())
                && let Err(error) = session.renew(&mut self).await
            {
                self.shared.lose(&format!("re-authentication failed: {error}"));
                return;
            }
            together.extend(first.frame);
            told.extend(first.written);
            let mut bytes: usize = together.iter().map(Bytes::len).sum();
            while bytes < WRITE_BYTES {
                let Ok(next) = self.requests.try_recv() else { break };
                bytes += next.frame.iter().map(Bytes::len).sum::<usize>();
                together.extend(next.frame);
                told.extend(next.written);
            }
            if let Err(error) = write_all(&mut self.stream, &together).await {
                self.shared.lose(&error.to_string());
                return;
            }
            together.clear();
            for waiter in told.drain(..) {
                let _ = waiter.send(Ok(Bytes::new()));
            }
        }
    }
}

/// Writes pieces one behind the other without copying them together.
async fn write_all(stream: &mut WriteHalf, pieces: &[Bytes]) -> std::io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
    let mut rest = &mut slices[..];
    // Empty pieces at the end would look like a connection that takes no more.
    IoSlice::advance_slices(&mut rest, 0);
    while !rest.is_empty() {
        match stream.write_vectored(rest).await? {
            0 => return Err(std::io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    stream.flush().await
}

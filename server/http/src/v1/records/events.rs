//! The body of a server-sent event stream, and the task that writes it.
//!
//! Invariants:
//! - At most one piece waits for the client, so a slow reader slows its own stream and takes no more memory.
//! - The task ends when the client disconnects or the node drains.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use jangbu_panics::contained;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::v1::context::{Context, StreamPermit};
use crate::v1::error::ApiError;

/// Well within the idle timeouts of the HTTP port and of proxies.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
const PIECE_BYTES: usize = 32 << 10;

/// The data of a `warning` event. The stream continues.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct StreamWarning {
    message: String,
}

/// One server-sent event. This type only describes the stream in the OpenAPI document.
#[derive(ToSchema)]
#[expect(dead_code, reason = "events are written field by field")]
pub(super) struct StreamEvent {
    /// The name of the event. A frame that only moves the id has none.
    #[schema(nullable = false)]
    event: Option<String>,
    /// A cursor, which resumes after this event.
    #[schema(nullable = false)]
    id: Option<String>,
    /// One line of JSON, whose type depends on `event`.
    #[schema(nullable = false)]
    data: Option<String>,
}

/// Buffers events until they are flushed.
pub(super) struct Events {
    sender: mpsc::Sender<Bytes>,
    buffer: Vec<u8>,
}

impl Events {
    /// Adds an event whose `data` is one line, and flushes a full buffer.
    pub(super) async fn send(&mut self, name: &str, id: Option<&str>, data: &[u8]) {
        self.field("event", name.as_bytes());
        if let Some(id) = id {
            self.field("id", id.as_bytes());
        }
        self.field("data", data);
        self.buffer.push(b'\n');
        if self.buffer.len() >= PIECE_BYTES {
            self.flush().await;
        }
    }

    pub(super) async fn send_json(&mut self, name: &str, id: Option<&str>, data: impl Serialize) {
        let json = serde_json::to_vec(&data).expect("events are plain data");
        self.send(name, id, &json).await;
    }

    pub(super) async fn warn(&mut self, message: String) {
        self.send_json("warning", None, StreamWarning { message }).await;
    }

    /// Sets the client's last event id without an event.
    pub(super) fn set_id(&mut self, id: &str) {
        self.field("id", id.as_bytes());
        self.buffer.push(b'\n');
    }

    pub(super) async fn flush(&mut self) {
        // Pieces are copied, because the connection queues several and a slice would keep the whole buffer.
        for piece in std::mem::take(&mut self.buffer).chunks(PIECE_BYTES) {
            // If the client has gone, the task is about to be cancelled.
            let _ = self.sender.send(Bytes::copy_from_slice(piece)).await;
        }
    }

    fn field(&mut self, name: &str, value: &[u8]) {
        for part in [name.as_bytes(), b": ", value, b"\n"] {
            self.buffer.extend_from_slice(part);
        }
    }
}

/// Responds with the events that `run` sends, followed by a `failure` event if it fails. It must flush before it returns.
pub(super) fn respond<F>(
    context: &Context,
    permit: StreamPermit,
    run: impl FnOnce(Events) -> F,
) -> Response
where
    F: Future<Output = Result<(), ApiError>> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(1);
    let running = run(Events { sender: sender.clone(), buffer: Vec::new() });
    let draining = context.broker.draining.clone();
    tokio::spawn(contained(async move {
        let outcome = tokio::select! {
            biased;
            () = draining.cancelled() => return,
            () = sender.closed() => return,
            outcome = running => outcome,
        };
        if let Err(error) = outcome {
            let mut events = Events { sender, buffer: Vec::new() };
            events.send_json("failure", None, error.body()).await;
            events.flush().await;
        }
    }));
    let pieces =
        stream::unfold((receiver, permit, true), |(mut receiver, permit, is_between)| async move {
            let piece = match timeout(KEEP_ALIVE, receiver.recv()).await {
                Ok(piece) => piece?,
                Err(_) if is_between => Bytes::from_static(b": keep-alive\n\n"),
                Err(_) => receiver.recv().await?,
            };
            // A piece may end within an event, where a comment must not go.
            let is_between = piece.ends_with(b"\n\n");
            Some((Ok::<_, Infallible>(piece), (receiver, permit, is_between)))
        });
    let no_proxy_buffering = header::HeaderName::from_static("x-accel-buffering");
    let headers = [(header::CONTENT_TYPE, "text/event-stream"), (no_proxy_buffering, "no")];
    (headers, Body::from_stream(pieces)).into_response()
}

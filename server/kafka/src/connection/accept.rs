//! The life of a connection: its TLS handshake, its SASL login, its requests, and the log of why it ended.
//!
//! Invariants:
//! - No request but ApiVersions is dispatched before both handshakes are complete. They share one deadline.
//! - Failures before that point go to the audit log, which is rate-limited.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::plug;
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::authenticate::NO_MECHANISM;
use super::output::Output;
use super::pending::Pending;
use super::quick_ack::QuickAck;
use super::{Connection, Error, Responses, idle_max};
use crate::Services;
use crate::origin::Origin;
use jangbu_base::platform::net::TcpStream;
use jangbu_base::protocol::frame::{self, FrameReader};
use jangbu_base::resources::metrics::Failure;
use jangbu_base::security::logins::Ending;
use jangbu_base::security::principal::Principal;
use jangbu_base::security::stream::Stream;
use jangbu_base::security::{Listener, tls};
use jangbu_broker::Broker;

/// Generous, because some clients advance a handshake only when the application polls them.
const HANDSHAKE_TIME: Duration = Duration::from_secs(30);

/// Serves one connection until its client closes it or sends something that is no request, or `close` is cancelled.
/// `authenticated` is called when the listener's handshakes are complete.
pub(crate) async fn serve(
    broker: Arc<Broker>,
    services: Arc<Services>,
    stream: TcpStream,
    peer: SocketAddr,
    listener: Arc<Listener>,
    authenticated: impl FnOnce() + Send,
    close: CancellationToken,
) {
    // Responses are written whole; waiting to fill a segment would only delay them.
    if let Err(error) = stream.set_nodelay(true) {
        jangbu_log::debug!(%peer, %error, "failed to set TCP_NODELAY");
    }
    let deadline = Instant::now() + handshake_time(&broker);
    let (stream, certified) = if listener.protocol.is_tls() {
        let accepting = Box::pin(accept_tls(&broker, stream, peer, &listener, deadline));
        let Some(Some(accepted)) = close.run_until_cancelled(accepting).await else { return };
        accepted
    } else {
        (Stream::Plain(stream), None)
    };
    let is_sasl = listener.protocol.is_sasl();
    let principal = certified.unwrap_or_else(Principal::anonymous);
    let origin = Origin::new(peer, listener, principal);
    let mut connection = Connection::new(Arc::clone(&broker), services, stream, origin, &close);
    if is_sasl {
        let logging_in = Box::pin(connection.login_until(deadline));
        if close.run_until_cancelled(logging_in).await != Some(true) {
            return;
        }
    }
    authenticated();
    let (identity, stats) = (connection.origin.identity(), Arc::clone(&connection.origin.stats));
    let _listed = broker.load.connections.register(identity, stats);
    let close = connection.ending.close.clone();
    let doorbell = connection.broker.peers.doorbell().clone();
    let ended = doorbell.around(pin!(plug::around(pin!(connection.run(&close))))).await;
    if let Err(error) = ended {
        connection.report(&error);
    }
}

/// The stream and, without SASL, the principal of its client certificate; `None` after a failure, which is logged.
async fn accept_tls(
    broker: &Broker,
    stream: TcpStream,
    peer: SocketAddr,
    listener: &Listener,
    deadline: Instant,
) -> Option<(Stream, Option<Principal>)> {
    let (tls, client_auth) = (broker.security.tls.as_ref()?, listener.client_auth);
    let accepting = async {
        if listener.protocol.is_sasl() {
            return Ok((tls.accept_unmapped(stream, client_auth).await?, None));
        }
        tls.accept(stream, client_auth).await
    };
    let (failure, reason) = match timeout_at(deadline, accepting).await {
        Ok(Ok(accepted)) => return Some(accepted),
        Ok(Err(error)) if error.is_lost() => {
            jangbu_log::debug!(%peer, %error, "connection lost during the TLS handshake");
            return None;
        }
        Ok(Err(error)) => (Failure::Refused, error.to_string()),
        Err(_) => (Failure::Slow, timed_out(handshake_time(broker))),
    };
    broker.metrics.failed(failure);
    broker.security.audit.login_failed(peer.ip(), &listener.name, "SSL", None, &reason);
    None
}

/// The time for a connection's handshakes, or for one re-authentication.
pub(super) fn handshake_time(broker: &Broker) -> Duration {
    HANDSHAKE_TIME.min(idle_max(broker))
}

/// The audit reason for a handshake that took longer than `allowed`.
pub(super) fn timed_out(allowed: Duration) -> String {
    format!("the client did not complete the handshake within {allowed:?}")
}

impl Connection {
    pub(super) fn new(
        broker: Arc<Broker>,
        services: Arc<Services>,
        stream: Stream,
        origin: Origin,
        close: &CancellationToken,
    ) -> Self {
        let (input, output) = stream.with_budget(&broker.security.tls_buffers).into_split();
        let responses = Responses {
            pending: Pending::default(),
            output: Output::new(output),
            rests_until: None,
            has_errors: false,
            quick_ack: QuickAck::default(),
            stats: Arc::clone(&origin.stats),
        };
        Self {
            frames: FrameReader::new(input, broker.config.request_bytes_max),
            broker,
            services,
            host: StrBytes::from_string(format!("/{}", origin.address.ip())),
            origin: Arc::new(origin),
            responses,
            order: Arc::default(),
            last: None,
            fenced_until: None,
            stale_metadata: 0,
            session: None,
            ending: Ending::new(close),
            _registration: None,
        }
    }

    /// Whether the client logs in before `deadline`. A failure is logged.
    async fn login_until(&mut self, deadline: Instant) -> bool {
        let (failure, reason) = match timeout_at(deadline, self.login()).await {
            Ok(Ok(())) => return true,
            Ok(Err(Error::Login)) => (Failure::Refused, None),
            Ok(Err(error)) if error.failure() == Failure::Lost => {
                jangbu_log::debug!(peer = %self.origin.address, %error, "connection lost before login");
                return false;
            }
            Ok(Err(error)) => (error.failure(), Some(self.explain(&error))),
            Err(_) => (Failure::Slow, Some(timed_out(handshake_time(&self.broker)))),
        };
        self.broker.metrics.failed(failure);
        if let Some(reason) = reason {
            self.audit(NO_MECHANISM, None, &reason);
        }
        false
    }

    /// Logs and counts the error that ended an authenticated connection.
    fn report(&self, error: &Error) {
        self.broker.metrics.failed(error.failure());
        let peer = self.origin.address;
        match error {
            Error::Write(error) | Error::Frame(frame::Error::Io(error)) => {
                jangbu_log::debug!(%peer, %error, "connection lost");
            }
            Error::Login => {}
            // The failure itself is the client's to deal with.
            Error::Untold | Error::Expired => jangbu_log::info!(%peer, %error, "connection closed"),
            error => jangbu_log::warn!(%peer, error = %self.explain(error), "connection closed"),
        }
    }

    /// The error's message, unless its invalid frame length is the start of a TLS handshake.
    fn explain(&self, error: &Error) -> String {
        let Listener { name, protocol, .. } = &*self.origin.listener;
        match error {
            Error::Frame(frame::Error::Length { length, .. })
                if !protocol.is_tls() && tls::is_handshake(&length.to_be_bytes()[4..]) =>
            {
                format!(
                    "TLS handshake on listener {name}, which does not use TLS; set the client's \
                     security.protocol to {protocol}"
                )
            }
            error => error.to_string(),
        }
    }
}

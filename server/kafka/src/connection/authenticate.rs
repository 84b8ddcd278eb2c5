//! SASL on a Kafka connection: the login before any other request, and re-authentication (KIP-43, KIP-152, KIP-368).
//!
//! ```text
//! [ApiVersions] → SaslHandshake v1 → SaslAuthenticate ... → requests → SaslHandshake v1 → ...
//!                 SaslHandshake v0 → bare tokens ...
//! ```
//!
//! Invariants: a login reads only small frames and dispatches only ApiVersions; any failure closes the connection;
//! re-authentication keeps the principal and the mechanism, and replaces the groups.

mod session;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use tokio::time::sleep;

use super::{Connection, Error};
use crate::call::{Call, Responding, Response};
use crate::dispatch;
use jangbu_base::protocol::Key;
use jangbu_base::protocol::frame::{self, FRAME_BYTES_MIN};
use jangbu_base::security::logins::PasswordLogin;
use jangbu_base::security::sasl::{self, Exchange, Login, Mechanism, Step};
use jangbu_base::security::scram::Users;
pub(super) use session::Session;

/// These frames are outside the budget for request memory. Kafka allows 512 KiB, for Kerberos tickets.
const FRAME_BYTES_MAX: usize = jangbu_base::config::security::SASL_FRAME_BYTES_MAX;
/// A client repeats ApiVersions only to find a supported version.
const API_VERSIONS_MAX: usize = 5;
/// Kafka's default for `connection.failed.authentication.delay.ms`.
const FAILURE_DELAY: Duration = Duration::from_millis(100);
/// The challenge that rejects a bearer token (RFC 7628, section 3.2.2).
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
/// The mechanism in an audit event before the client has chosen one.
pub(super) const NO_MECHANISM: &str = "none";

const API_VERSIONS: Key = Key::Kafka(ApiKey::ApiVersions);
const HANDSHAKE: Key = Key::Kafka(ApiKey::SaslHandshake);
const AUTHENTICATE: Key = Key::Kafka(ApiKey::SaslAuthenticate);

/// A client's SASL message.
struct Token {
    bytes: Bytes,
    /// The SaslAuthenticate request; `None` for a bare token.
    call: Option<Call>,
    received: Instant,
}

impl Connection {
    /// Serves the first login of a connection to a SASL listener.
    pub(super) async fn login(&mut self) -> Result<(), Error> {
        self.frames.set_bytes_max(FRAME_BYTES_MAX);
        for _ in 0..=API_VERSIONS_MAX {
            let frame = self.next_frame().await?;
            let call = self.parse(frame)?;
            match call.key {
                API_VERSIONS => self.respond_as_usual(call).await?,
                HANDSHAKE => return self.handshake(call).await,
                key => {
                    let reason = format!(
                        "{key:?} request before SASL authentication; set the client's \
                         security.protocol to {}",
                        self.origin.listener.protocol
                    );
                    self.audit(NO_MECHANISM, None, &reason);
                    return Err(Error::Login);
                }
            }
        }
        self.audit(NO_MECHANISM, None, "too many ApiVersions requests before SaslHandshake");
        Err(Error::Login)
    }

    /// Serves a login from its SaslHandshake request on.
    async fn handshake(&mut self, call: Call) -> Result<(), Error> {
        let received = Instant::now();
        let request: SaslHandshakeRequest = call.decode()?;
        let enabled = self.broker.security.sasl.mechanisms();
        let names: Vec<&'static str> = enabled.iter().map(|mechanism| mechanism.name()).collect();
        let chosen = enabled.iter().copied().find(|it| it.name() == &*request.mechanism);
        let response = SaslHandshakeResponse::default()
            .with_mechanisms(names.iter().copied().map(StrBytes::from_static_str).collect());
        let Some(mechanism) = chosen else {
            let reason = format!("unsupported SASL mechanism; enabled: {}", names.join(", "));
            self.audit(&request.mechanism, None, &reason);
            let response = response.with_error_code(ResponseError::UnsupportedSaslMechanism.code());
            return Err(self.fail_with(HANDSHAKE, Some(call.respond(&response)?)).await);
        };
        self.send(HANDSHAKE, received, call.respond(&response)?).await?;
        let is_bare = call.version == 0;
        drop(call);
        self.frames.set_bytes_max(FRAME_BYTES_MAX);
        self.frames.set_bytes_min(if is_bare { 0 } else { FRAME_BYTES_MIN });
        self.exchange(mechanism, is_bare).await?;
        self.frames.set_bytes_min(FRAME_BYTES_MIN);
        self.frames.set_bytes_max(self.broker.config.request_bytes_max);
        Ok(())
    }

    /// Exchanges SASL messages until the client is authenticated. No mechanism takes more than two.
    async fn exchange(&mut self, mechanism: Mechanism, is_bare: bool) -> Result<(), Error> {
        let (mut exchange, mut checked) = (Exchange::new(mechanism), None::<Arc<Users>>);
        loop {
            let token = self.next_token(mechanism, is_bare).await?;
            // SCRAM takes its credential at the first message.
            let current = || Arc::clone(&self.broker.controller.image().users);
            let users = Arc::clone(checked.get_or_insert_with(current));
            let step = exchange.step(&self.broker.security.sasl, &users, &token.bytes).await;
            let step = step.and_then(|step| self.check_continuity(mechanism, step));
            match step.and_then(|step| self.register(mechanism, &users, step)) {
                Ok(Step { reply, login: None }) => self.reply(&token, reply, 0).await?,
                Ok(Step { reply, login: Some(login) }) => {
                    let lifetime_ms = self.begin_session(mechanism, login);
                    return self.reply(&token, reply, lifetime_ms).await;
                }
                Err(error) => {
                    self.audit(mechanism.name(), exchange.user(), &error.to_string());
                    return Err(self.refuse(token, mechanism, error).await);
                }
            }
        }
    }

    /// Refuses a re-authentication as another principal or by another mechanism.
    fn check_continuity(&self, mechanism: Mechanism, step: Step) -> Result<Step, sasl::Error> {
        let Some(session) = &self.session else { return Ok(step) };
        if session.mechanism != mechanism {
            return Err(sasl::Error::Malformed("re-authentication cannot change the mechanism"));
        }
        if step.login.as_ref().is_some_and(|login| login.principal != self.origin.principal) {
            return Err(sasl::Error::Malformed("re-authentication cannot change the principal"));
        }
        Ok(step)
    }

    /// Registers a completed password login. Refuses it if the credentials have changed since they were `checked`.
    fn register(
        &mut self,
        mechanism: Mechanism,
        checked: &Users,
        step: Step,
    ) -> Result<Step, sasl::Error> {
        let mechanism = match mechanism {
            Mechanism::Plain => None,
            Mechanism::Scram(mechanism) => Some(mechanism),
            Mechanism::OAuthBearer => return Ok(step),
        };
        if let Some(Login { principal, .. }) = &step.login {
            let (user, ending) = (principal.name().to_owned(), self.ending.clone());
            let login = PasswordLogin { user, mechanism, ending };
            let image = self.broker.controller.image();
            let registration = image.logins.register(login, checked, &image.users);
            self._registration = Some(registration.ok_or(sasl::Error::Credentials)?);
        }
        Ok(step)
    }

    /// Adopts the principal, and returns the session's lifetime in ms: 0 if it has no limit.
    fn begin_session(&mut self, mechanism: Mechanism, login: Login) -> i64 {
        let lifetime = session::lifetime(self.broker.security.config.sasl_reauth_ms, login.expires);
        self.session = lifetime.map(|lifetime| Session::begin(mechanism, lifetime));
        self.origin = Arc::new(self.origin.authenticated(login.principal));
        lifetime.map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX))
    }

    /// Tells the client that its login failed, as far as it still listens.
    async fn refuse(
        &mut self,
        mut token: Token,
        mechanism: Mechanism,
        error: sasl::Error,
    ) -> Error {
        let message = match error {
            // Clients give up on error 58, but reconnect after a closed connection.
            sasl::Error::Busy => return self.fail_with(AUTHENTICATE, None).await,
            sasl::Error::Token(_) => {
                let acknowledged = async {
                    self.reply(&token, INVALID_TOKEN.into(), 0).await?;
                    let frame = self.next_frame().await?;
                    self.token_of(frame, token.call.is_none())
                };
                match acknowledged.await {
                    Ok(Ok(next)) => token = next,
                    _ => return Error::Login,
                }
                INVALID_TOKEN.to_owned()
            }
            // Kafka's wording, which applications and people search for.
            sasl::Error::Credentials if mechanism == Mechanism::Plain => {
                "Authentication failed: Invalid username or password".to_owned()
            }
            sasl::Error::Credentials => format!(
                "Authentication failed during {}authentication due to invalid credentials with \
                 SASL mechanism {}",
                if self.session.is_some() { "re-" } else { "" },
                mechanism.name()
            ),
            sasl::Error::Malformed(reason) | sasl::Error::Identity(reason) => {
                format!("Authentication failed: {reason}")
            }
        };
        let response = SaslAuthenticateResponse::default()
            .with_error_code(ResponseError::SaslAuthenticationFailed.code())
            .with_error_message(Some(StrBytes::from_string(message)));
        let response = token.call.and_then(|call| call.respond(&response).ok());
        self.fail_with(AUTHENTICATE, response).await
    }

    /// Ends a login whose failure has been audited, with a last response.
    async fn fail_with(&mut self, key: Key, response: Option<Response>) -> Error {
        let received = Instant::now();
        sleep(FAILURE_DELAY).await;
        if let Some(response) = response {
            let _ = self.send(key, received, response).await;
        }
        let _ = self.finish().await;
        Error::Login
    }

    async fn next_token(&mut self, mechanism: Mechanism, is_bare: bool) -> Result<Token, Error> {
        let frame = self.next_frame().await?;
        let call = match self.token_of(frame, is_bare)? {
            Ok(token) => return Ok(token),
            Err(call) => call,
        };
        let reason = format!("unexpected {:?} request during SASL authentication", call.key);
        self.audit(mechanism.name(), None, &reason);
        let code = ResponseError::IllegalSaslState.code();
        let response = SaslHandshakeResponse::default().with_error_code(code);
        let response = (call.key == HANDSHAKE).then(|| call.respond(&response)).transpose()?;
        Err(self.fail_with(HANDSHAKE, response).await)
    }

    /// The SASL message in a frame, or the other request that came instead.
    fn token_of(&self, frame: Bytes, is_bare: bool) -> Result<Result<Token, Box<Call>>, Error> {
        let received = Instant::now();
        if is_bare {
            return Ok(Ok(Token { bytes: frame, call: None, received }));
        }
        let call = self.parse(frame)?;
        if call.key != AUTHENTICATE {
            return Ok(Err(Box::new(call)));
        }
        let request: SaslAuthenticateRequest = call.decode()?;
        Ok(Ok(Token { bytes: request.auth_bytes, call: Some(call), received }))
    }

    async fn next_frame(&mut self) -> Result<Bytes, Error> {
        let bytes = self.frames.next_length().await?.ok_or(frame::Error::Truncated)?;
        self.frames.fill(bytes).await?;
        Ok(self.frames.body().ok_or(frame::Error::Truncated)?)
    }

    async fn reply(&mut self, to: &Token, reply: Vec<u8>, lifetime_ms: i64) -> Result<(), Error> {
        let Some(call) = &to.call else {
            return self.send(AUTHENTICATE, to.received, Response::bare(reply.into())).await;
        };
        let response = SaslAuthenticateResponse::default()
            .with_error_message(None)
            .with_auth_bytes(reply.into())
            .with_session_lifetime_ms(if call.version >= 1 { lifetime_ms } else { 0 });
        self.send(AUTHENTICATE, to.received, call.respond(&response)?).await
    }

    async fn respond_as_usual(&mut self, call: Call) -> Result<(), Error> {
        let (key, received) = (call.key, Instant::now());
        let response = match dispatch::begin(&self.broker, call).await? {
            Responding::Now(response) => response,
            Responding::Later(response) => response.await,
        };
        let Some(response) = response else { return Ok(()) };
        self.send(key, received, response).await
    }

    async fn send(&mut self, key: Key, received: Instant, response: Response) -> Result<(), Error> {
        self.broker.metrics.count_response(key, received, response.error_codes());
        self.responses.output.push(response, None);
        self.responses.drain(&self.broker).await
    }

    /// Records a failed login.
    pub(super) fn audit(&self, mechanism: &str, user: Option<&str>, reason: &str) {
        let (host, listener) = (self.origin.address.ip(), &self.origin.listener.name);
        self.broker.security.audit.login_failed(host, listener, mechanism, user, reason);
    }
}

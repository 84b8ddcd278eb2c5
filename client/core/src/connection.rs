//! One connection to one broker: pipelined requests, whose responses come in order and are matched by correlation id.
//!
//! Invariants:
//! - Requests go out in the order of [`Connection::submit`], which never waits.
//! - Nothing is set aside on the word of a response: its claims are checked before it is decoded.
//! - Once anything went wrong the connection is dead for good: every waiter and every later caller is
//!   told the same reason. A request that timed out kills it too, since responses behind it are stuck.
//!
//! Not here: which broker to ask and when to try again (`cluster.rs`); TLS (`tls.rs`), SASL (`login.rs`) and quotas (`throttle.rs`).

pub(crate) mod address;
mod dial;
#[cfg(feature = "sasl")]
mod login;
mod refusal;
mod stream;
mod throttle;
#[cfg(feature = "tls")]
mod tls;
mod writer;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout_at;
use tracing::Instrument;

use self::stream::{ReadHalf, WriteHalf};
use self::writer::Writer;
use crate::claims::{self, layouts};
use crate::config::Config;
use crate::deadline::after;
use crate::frame::Frames;
use crate::in_process::InProcess;
use crate::metrics::{Count, Event, Metrics, Subject};
use crate::task::Home;
use crate::{Error, Result, Security, logging};

/// A request this client sends, with the versions it was written for.
///
/// A broker may know newer ones, in which fields mean something else.
pub(crate) trait Api: Request {
    /// For error messages.
    const NAME: &'static str;
    /// The newest version used.
    const MAX: i16;
    /// What its response looks like.
    const RESPONSE: &'static claims::Response;
}

/// A request for [`Connection::call`].
///
/// The body of an `async fn`, and all that it instantiates, is compiled again in each crate that awaits it. A non-generic
/// function that returns a boxed future is compiled once, here. This trait and the other boxed futures off the hot path
/// keep the codecs, TLS and the group protocol out of the application's build.
pub(crate) trait Call: Api {
    fn call<'a>(&'a self, connection: &'a Connection) -> BoxFuture<'a, Result<Self::Response>>;
}

/// A connection after version negotiation and login.
#[derive(Debug)]
pub(crate) struct Connection {
    shared: Arc<Shared>,
    versions: HashMap<i16, (i16, i16)>,
    transaction_version: i16,
    request_timeout: Duration,
    tasks: Vec<tokio::task::AbortHandle>,
    /// Where those tasks run.
    home: Home,
}

#[derive(Debug)]
struct Shared {
    broker: String,
    client_id: StrBytes,
    metrics: Arc<dyn Metrics>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    next_id: i32,
    waiting: HashMap<i32, oneshot::Sender<Result<Bytes>>>,
    /// `None` once the connection is dead.
    outgoing: Option<mpsc::UnboundedSender<Outgoing>>,
    death: Option<Arc<str>>,
    /// Whether TLS caused the death. With TLS 1.3, a rejected client certificate fails only the first read.
    is_tls_failure: bool,
    /// When the last throttle ends or has ended.
    throttle_end: Option<tokio::time::Instant>,
    /// Since when requests have waited without any response.
    silent_since: Option<tokio::time::Instant>,
}

/// A request as it is written, in pieces, so that large ones are not copied together.
type Frame = Vec<Bytes>;

/// What the writing task takes.
#[derive(Debug)]
struct Outgoing {
    frame: Frame,
    /// Told when it is written, if it gets no response.
    written: Option<oneshot::Sender<Result<Bytes>>>,
}

/// A response that is on its way.
#[derive(Debug)]
pub(crate) struct Pending<R> {
    response: oneshot::Receiver<Result<Bytes>>,
    shared: Arc<Shared>,
    version: i16,
    what: &'static str,
    sent: Instant,
    timeout: Duration,
    request: std::marker::PhantomData<fn() -> R>,
}

pub(crate) fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("jangbu"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
}

/// The level at which the cluster has finalized `feature` (KIP-584).
pub(crate) fn finalized_level(response: &ApiVersionsResponse, feature: &str) -> Option<i16> {
    let found = response.finalized_features.iter().find(|it| it.name.as_str() == feature);
    found.map(|it| it.max_version_level)
}

impl Connection {
    /// Connects to `address`, asks which versions the broker supports, and logs in.
    ///
    /// # Errors
    /// [`Error::Unreachable`], [`Error::Timeout`], or the error in the broker's response.
    pub(crate) fn open<'a>(
        address: &'a str,
        config: &'a Config,
        security: &'a Security,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let mut opened = Self::connect(address, config, security).await;
            if opened.as_ref().is_err_and(|error| security.should_log_in_again(error)) {
                opened = Self::connect(address, config, security).await;
            }
            let what = if opened.is_ok() { Count::Connections } else { Count::ConnectionsFailed };
            config.metrics.add(Subject::Broker(address), what, 1);
            opened
        })
    }

    async fn connect(address: &str, config: &Config, security: &Security) -> Result<Self> {
        let address = address::without_listener(address, security)?;
        if let Some(node) = &security.in_process {
            return Self::connect_in_process(&**node, address, config).await;
        }
        // Not within the connect timeout: glibc takes 5 s to pass over a name server that is down.
        let limit = config.request_timeout.max(config.connect_timeout);
        let resolved = dial::resolve(address, limit).await;
        let resolved = resolved.map_err(|error| Error::unreachable(address, error))?;
        Self::connect_to(address, resolved, config, security).await
    }

    async fn connect_in_process(
        node: &dyn InProcess,
        address: &str,
        config: &Config,
    ) -> Result<Self> {
        let halves = node.connect_to(address).await;
        let halves = halves.map_err(|error| Error::unreachable(address, error))?;
        let (mut connection, mut writer) = Self::start(halves, address, config);
        connection.negotiate(&mut writer).await?;
        connection.tasks.push(tokio::spawn(writer.run()).abort_handle());
        Ok(connection)
    }

    /// Logs in at the first of the `resolved` addresses that responds to ApiVersions. Each has the whole connect timeout.
    async fn connect_to(
        address: &str,
        resolved: Vec<SocketAddr>,
        config: &Config,
        security: &Security,
    ) -> Result<Self> {
        let attempts: Vec<_> =
            resolved.into_iter().map(|at| Self::greet(address, at, config, security)).collect();
        #[cfg_attr(not(feature = "sasl"), expect(unused, reason = "there is no login"))]
        let (mut connection, mut writer, deadline) = dial::first(address, attempts).await?;
        #[cfg(feature = "sasl")]
        if let Some(sasl) = &security.sasl {
            let login = login::Session::open(&connection, &mut writer, sasl);
            let login = timeout_at(deadline, login).await;
            writer.session = Some(login.map_err(|_| no_response(address, config))??);
        }
        connection.tasks.push(tokio::spawn(writer.run()).abort_handle());
        Ok(connection)
    }

    /// Connects to one address and negotiates versions. Also returns when its connect timeout ends.
    async fn greet(
        address: &str,
        at: SocketAddr,
        config: &Config,
        security: &Security,
    ) -> Result<(Self, Writer, tokio::time::Instant)> {
        let deadline = after(tokio::time::Instant::now(), config.connect_timeout);
        let greeting = async {
            let halves = stream::open(address, vec![at], security).await?;
            let (mut connection, mut writer) = Self::start(halves, address, config);
            let negotiated = connection.negotiate(&mut writer).await;
            negotiated.map_err(|error| connection.shared.tls_failure().unwrap_or(error))?;
            Ok((connection, writer, deadline))
        };
        timeout_at(deadline, greeting).await.unwrap_or_else(|_| Err(no_response(address, config)))
    }

    /// Connects without version negotiation and login, for the one request of jangbu's own that a starting broker serves.
    ///
    /// # Errors
    /// [`Error::Unreachable`]. The caller bounds the time.
    pub(crate) async fn open_for(
        key: i16,
        address: &str,
        config: &Config,
        security: &Security,
    ) -> Result<Self> {
        let address = address::without_listener(address, security)?;
        let resolved = dial::resolve(address, config.request_timeout).await;
        let resolved = resolved.map_err(|error| Error::unreachable(address, error))?;
        let halves = stream::open(address, resolved, security).await?;
        let (mut connection, writer) = Self::start(halves, address, config);
        connection.tasks.push(tokio::spawn(writer.run()).abort_handle());
        connection.versions.insert(key, (0, 0));
        Ok(connection)
    }

    /// Starts reading. Submitted requests wait until the writer runs.
    fn start(
        (reader, stream): (ReadHalf, WriteHalf),
        address: &str,
        config: &Config,
    ) -> (Self, Writer) {
        let (outgoing, requests) = mpsc::unbounded_channel();
        let state = State {
            next_id: 0,
            waiting: HashMap::new(),
            outgoing: Some(outgoing),
            death: None,
            is_tls_failure: false,
            throttle_end: None,
            silent_since: None,
        };
        let shared = Arc::new(Shared {
            broker: address.to_owned(),
            client_id: StrBytes::from_string(config.client_id.clone()),
            metrics: Arc::clone(&config.metrics),
            state: Mutex::new(state),
        });
        let reading = read_responses(reader, Reading(Arc::clone(&shared)), config.frame_bytes_max);
        let timeout = config.request_timeout;
        let writer = Writer {
            stream,
            requests,
            shared: Arc::clone(&shared),
            timeout,
            #[cfg(feature = "sasl")]
            session: None,
        };
        let connection = Self {
            shared,
            versions: HashMap::new(),
            transaction_version: 0,
            request_timeout: timeout,
            home: Home::current(),
            tasks: vec![tokio::spawn(reading).abort_handle()],
        };
        (connection, writer)
    }

    /// Asks with the newest version; a broker that does not know it responds in version 0 (KIP-511).
    async fn negotiate(&mut self, writer: &mut Writer) -> Result<()> {
        let request = versions_request();
        let response = writer.send(request.clone(), 3).await?.bytes().await?;
        let mut response = decode_api_versions(response, 3)?;
        if response.error_code == UNSUPPORTED_VERSION {
            let bytes = writer.send(request, 0).await?.bytes().await?;
            response = decode_api_versions(bytes, 0)?;
        }
        Error::check(response.error_code, None, || {
            format!("API versions of {}", self.shared.broker)
        })?;
        let ranges =
            response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version)));
        self.versions = ranges.collect();
        self.transaction_version = finalized_level(&response, "transaction.version").unwrap_or(0);
        Ok(())
    }

    /// The cluster's finalized `transaction.version` when the connection was opened (KIP-890).
    pub(crate) fn transaction_version(&self) -> i16 {
        self.transaction_version
    }

    /// The newest version of a request that both sides know.
    pub(crate) fn version<R: Api>(&self) -> Result<i16> {
        let (low, high) = self.versions.get(&R::KEY).copied().unwrap_or((0, -1));
        let best = high.min(R::MAX).min(R::VERSIONS.max);
        if best < low.max(R::VERSIONS.min) {
            return Err(self.unsupported(R::NAME));
        }
        Ok(best)
    }

    /// Whether the broker knows this version of a request.
    pub(crate) fn supports<R: Api>(&self, version: i16) -> bool {
        self.versions.get(&R::KEY).is_some_and(|(low, high)| (*low..=*high).contains(&version))
    }

    /// Whether the broker's leader epochs may be sent back. Before Metadata 9 (Kafka 2.4), they can be stale during a
    /// reassignment, and the Java client ignores them too.
    pub(crate) fn has_reliable_epochs(&self) -> bool {
        self.version::<MetadataRequest>().is_ok_and(|version| version >= 9)
    }

    /// Whether the broker knows a request's version 0, the only one of jangbu's own.
    pub(crate) fn lists(&self, key: i16) -> bool {
        self.versions.get(&key).is_some_and(|(low, _)| *low == 0)
    }

    /// What to say when the broker does not know something.
    pub(crate) fn unsupported(&self, api: &'static str) -> Error {
        Error::Unsupported { about: None, broker: self.shared.broker.clone(), api }
    }

    /// Queues a request and returns at once. `extra` is added to the time allowed for the response, for
    /// requests in which the broker is asked to wait.
    pub(crate) fn submit<R: Api>(&self, request: &R, extra: Duration) -> Result<Pending<R>> {
        self.submit_version(
            request,
            self.version::<R>()?,
            self.request_timeout.saturating_add(extra),
        )
    }

    /// The same for a request whose body is already encoded in `version`.
    pub(crate) fn submit_pieces<R: Api>(
        &self,
        body: Vec<Bytes>,
        version: i16,
        extra: Duration,
    ) -> Result<Pending<R>> {
        let client_id = &self.shared.client_id;
        let response = self.enqueue(|id| encode_pieces::<R>(version, id, client_id, body))?;
        Ok(Pending::new(
            &self.shared,
            response,
            version,
            self.request_timeout.saturating_add(extra),
        ))
    }

    /// The same for a request that gets no response: [`Pending::written`].
    pub(crate) fn submit_without_response<R: Api>(&self, body: Vec<Bytes>) -> Result<Pending<R>> {
        let version = self.version::<R>()?;
        let client_id = &self.shared.client_id;
        let (sender, written) = oneshot::channel();
        drop(self.put(|id| encode_pieces::<R>(version, id, client_id, body), Some(sender))?);
        Ok(Pending::new(&self.shared, written, version, self.request_timeout))
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn call<R: Call>(&self, request: &R) -> Result<R::Response> {
        request.call(self).await
    }

    /// The `host:port` that it was opened for.
    pub(crate) fn address(&self) -> &str {
        &self.shared.broker
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.request_timeout
    }

    /// Whether requests can still be sent from the caller's runtime.
    pub(crate) fn is_alive(&self) -> bool {
        self.home.is_running() && self.shared.lock().death.is_none()
    }

    /// Whether it is alive, and has neither a pending request nor a throttle.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_alive() && self.silent_since().is_none() && self.throttled_until().is_none()
    }

    /// Since when requests have waited without any response. A throttle does not count, so this may be in the future.
    pub(crate) fn silent_since(&self) -> Option<tokio::time::Instant> {
        let state = self.shared.lock();
        state.silent_since.and(state.silent_since.max(state.throttle_end))
    }

    /// Closes the connection, and fails its pending requests with `reason`.
    pub(crate) fn abandon(&self, reason: &str) {
        self.shared.lose(reason);
        self.tasks.iter().for_each(tokio::task::AbortHandle::abort);
    }

    /// Sends a request that kafka-protocol lacks, in version 0 with flexible headers, and waits for the body of its response.
    ///
    /// # Errors
    /// [`Error::Unsupported`] when the broker does not know it, and as [`Connection::call`].
    pub(crate) fn call_own<'a>(
        &'a self,
        key: i16,
        name: &'static str,
        body: &'a [u8],
    ) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            if !self.lists(key) {
                return Err(self.unsupported(name));
            }
            let client_id = &self.shared.client_id;
            let response =
                self.enqueue(|id| encode_own(key, id, client_id, body).map(|all| vec![all]))?;
            let shared = Arc::clone(&self.shared);
            let mut pending: Pending<()> = Pending {
                response,
                shared,
                version: 0,
                what: name,
                sent: Instant::now(),
                timeout: self.request_timeout,
                request: std::marker::PhantomData,
            };
            let bytes = pending.bytes().await?;
            // Behind the correlation id stand the tagged fields, of which there are none.
            match bytes.get(4) {
                Some(0) => Ok(bytes.slice(5..)),
                _ => Err(Error::malformed("a response header", "unexpected tagged fields")),
            }
        })
    }

    pub(crate) fn submit_version<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<Pending<R>> {
        let client_id = &self.shared.client_id;
        let response =
            self.enqueue(|id| encode(request, version, id, client_id).map(|all| vec![all]))?;
        Ok(Pending::new(&self.shared, response, version, timeout))
    }

    /// Queues the frame that is made for a correlation id, and returns where its response comes.
    fn enqueue(
        &self,
        encode: impl FnOnce(i32) -> Result<Frame>,
    ) -> Result<oneshot::Receiver<Result<Bytes>>> {
        let (sender, response) = oneshot::channel();
        let (mut state, id) = self.put(encode, None)?;
        state.waiting.insert(id, sender);
        state.silent_since.get_or_insert_with(tokio::time::Instant::now);
        Ok(response)
    }

    /// Queues a frame. Whoever waits for its response is to be noted before the lock is given back.
    fn put(
        &self,
        encode: impl FnOnce(i32) -> Result<Frame>,
        written: Option<oneshot::Sender<Result<Bytes>>>,
    ) -> Result<(MutexGuard<'_, State>, i32)> {
        let mut state = self.shared.lock();
        let id = state.next_id;
        let outgoing = Outgoing { frame: encode(id)?, written };
        let sent = state.outgoing.as_ref().is_some_and(|queue| queue.send(outgoing).is_ok());
        if !sent {
            return Err(self.shared.disconnected(&state));
        }
        state.next_id = id.wrapping_add(1);
        self.shared.count(Count::Requests);
        Ok((state, id))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.die("closed by the client");
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while it holds this lock")
    }

    fn count(&self, what: Count) {
        self.metrics.add(Subject::Broker(&self.broker), what, 1);
    }

    /// Ends the connection for something that went wrong.
    fn lose(&self, reason: &str) {
        if self.die(reason) {
            self.count(Count::ConnectionsFailed);
        }
    }

    /// Ends the connection: everyone who waits, and everyone who comes later, is told `reason`. False if it has ended
    /// before.
    fn die(&self, reason: &str) -> bool {
        let mut state = self.lock();
        if state.death.is_some() {
            return false;
        }
        state.death = Some(Arc::from(reason));
        state.outgoing = None;
        let waiting = std::mem::take(&mut state.waiting);
        let error = self.disconnected(&state);
        drop(state);
        for (_, waiter) in waiting {
            let _ = waiter.send(Err(error.clone()));
        }
        true
    }

    fn disconnected(&self, state: &State) -> Error {
        let reason = state.death.clone().unwrap_or_else(|| Arc::from("the connection is closing"));
        Error::Disconnected { about: None, broker: self.broker.clone(), reason }
    }

    fn malformed(&self, api: &str, reason: String) -> Error {
        Error::malformed("a response", format!("{api}: {reason}")).at(&self.broker)
    }

    fn tls_failure(&self) -> Option<Error> {
        let state = self.lock();
        let reason = state.death.as_ref().filter(|_| state.is_tls_failure)?;
        Some(Error::tls(&self.broker, reason))
    }

    /// A correlation id for a request that bypasses the queue, and where its response comes.
    fn expect_response(&self) -> Result<(i32, oneshot::Receiver<Result<Bytes>>)> {
        let mut state = self.lock();
        if state.death.is_some() {
            return Err(self.disconnected(&state));
        }
        let (id, (sender, response)) = (state.next_id, oneshot::channel());
        state.next_id = id.wrapping_add(1);
        state.waiting.insert(id, sender);
        self.count(Count::Requests);
        Ok((id, response))
    }

    /// Hands a response to the request it belongs to.
    fn complete(&self, body: Bytes) -> std::result::Result<(), &'static str> {
        let mut id = &body[..4];
        let mut state = self.lock();
        let waiter = state.waiting.remove(&id.get_i32());
        state.silent_since = (!state.waiting.is_empty()).then(tokio::time::Instant::now);
        drop(state);
        let waiter = waiter.ok_or("response has an unknown correlation id")?;
        let _ = waiter.send(Ok(body));
        Ok(())
    }
}

impl<R: Request> Pending<R> {
    fn new(
        shared: &Arc<Shared>,
        response: oneshot::Receiver<Result<Bytes>>,
        version: i16,
        timeout: Duration,
    ) -> Self {
        let shared = Arc::clone(shared);
        let what = std::any::type_name::<R>().rsplit("::").next().unwrap_or("a request");
        let what = what.trim_end_matches("Request");
        let sent = Instant::now();
        Self { response, shared, version, what, sent, timeout, request: std::marker::PhantomData }
    }
}

impl<R: Api> Pending<R> {
    /// Waits for the response and decodes it.
    ///
    /// # Errors
    /// [`Error::Disconnected`], [`Error::Timeout`] (and the connection is given up), [`Error::Malformed`].
    pub(crate) async fn response(self) -> Result<R::Response> {
        let (version, what, shared) = (self.version, self.what, Arc::clone(&self.shared));
        let response = R::Response::decode(&mut self.body().await?, version);
        response.map_err(|error| shared.malformed(what, format!("{error:#}")))
    }

    /// The same without decoding: the bytes after the header, checked against the layout.
    pub(crate) async fn body(mut self) -> Result<Bytes> {
        let (version, what) = (self.version, self.what);
        let span =
            logging::debug_span!("request", api = what, version, broker = %self.shared.broker);
        let mut bytes = self.bytes().instrument(span).await?;
        let throttle_time_ms = claims::check(R::RESPONSE, version, &bytes)
            .map_err(|error| self.shared.malformed(what, error.to_string()))?;
        self.shared.throttle(throttle_time_ms);
        decode_header(&mut bytes, R::Response::header_version(version))?;
        Ok(bytes)
    }
}

impl<R> Pending<R> {
    /// Waits until the request is with the operating system.
    ///
    /// # Errors
    /// [`Error::Disconnected`], [`Error::Timeout`] (and the connection is given up).
    pub(crate) async fn written(mut self) -> Result<()> {
        self.bytes().await.map(|_| ())
    }

    async fn bytes(&mut self) -> Result<Bytes> {
        let received = self.shared.within(self.timeout, &mut self.response).await;
        let event = match &received {
            Some(Ok(Ok(_))) => Event::Response { api: self.what, took: self.sent.elapsed() },
            _ => Event::Count(Count::RequestsFailed, 1),
        };
        self.shared.metrics.observe(Subject::Broker(&self.shared.broker), event);
        match received {
            Some(Ok(response)) => response,
            Some(Err(_)) => Err(self.shared.disconnected(&self.shared.lock())),
            None => {
                let after = self.timeout;
                self.shared.lose(&format!("no response within {} ms", after.as_millis()));
                Err(Error::Timeout { about: None, what: self.what, after }.at(&self.shared.broker))
            }
        }
    }
}

fn no_response(address: &str, config: &Config) -> Error {
    let ms = config.connect_timeout.as_millis();
    Error::unreachable(address, format!("no response within {ms} ms"))
}

/// Ends the connection when its reading task is dropped, so that no handle reuses it after its runtime has shut down.
struct Reading(Arc<Shared>);

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.die("the Tokio runtime of the connection has shut down");
    }
}

async fn read_responses(reader: ReadHalf, reading: Reading, frame_bytes_max: usize) {
    let shared = &reading.0;
    let mut frames = Frames::new(reader, frame_bytes_max);
    let reason = loop {
        match frames.next().await {
            Ok(Some(body)) => {
                if let Err(reason) = shared.complete(body) {
                    break reason.to_owned();
                }
            }
            Ok(None) => break "closed by the broker".to_owned(),
            Err(Error::Unreachable { reason, .. }) => {
                shared.lock().is_tls_failure = true;
                break reason;
            }
            Err(Error::Disconnected { reason, .. }) => break reason.to_string(),
            Err(error) => break error.to_string(),
        }
    };
    logging::debug!(broker = shared.broker, reason, "connection lost");
    shared.lose(&reason);
}

/// The version of request headers with tagged fields.
const FLEXIBLE_HEADER: i16 = 2;
/// Kafka's code for a version the broker does not know.
const UNSUPPORTED_VERSION: i16 = 35;

/// Encodes a request with its frame length and header.
fn encode<R: Request>(request: &R, version: i16, id: i32, client_id: &StrBytes) -> Result<Bytes> {
    let header = header(R::KEY, version, id, client_id);
    let mut bytes = BytesMut::with_capacity(256);
    bytes.put_i32(0);
    header
        .encode(&mut bytes, R::header_version(version))
        .and_then(|()| request.encode(&mut bytes, version))
        .map_err(|error| Error::Invalid(format!("cannot encode request: {error:#}")))?;
    with_length(bytes)
}

/// The same for a body that is encoded already.
fn encode_pieces<R: Request>(
    version: i16,
    id: i32,
    client_id: &StrBytes,
    body: Vec<Bytes>,
) -> Result<Frame> {
    let mut bytes = BytesMut::with_capacity(64);
    bytes.put_i32(0);
    header(R::KEY, version, id, client_id)
        .encode(&mut bytes, R::header_version(version))
        .map_err(|error| Error::Invalid(format!("cannot encode request: {error:#}")))?;
    let length = bytes.len() - 4 + body.iter().map(Bytes::len).sum::<usize>();
    put_length(&mut bytes, length)?;
    Ok(std::iter::once(bytes.freeze()).chain(body).collect())
}

/// The same for a request of jangbu's own.
fn encode_own(key: i16, id: i32, client_id: &StrBytes, body: &[u8]) -> Result<Bytes> {
    let mut bytes = BytesMut::with_capacity(64 + body.len());
    bytes.put_i32(0);
    header(key, 0, id, client_id)
        .encode(&mut bytes, FLEXIBLE_HEADER)
        .map_err(|error| Error::Invalid(format!("cannot encode request: {error:#}")))?;
    bytes.put_slice(body);
    with_length(bytes)
}

fn header(key: i16, version: i16, id: i32, client_id: &StrBytes) -> RequestHeader {
    RequestHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(id)
        .with_client_id(Some(client_id.clone()))
}

/// Fills in the length of the frame in its first four bytes.
fn with_length(mut bytes: BytesMut) -> Result<Bytes> {
    let length = bytes.len() - 4;
    put_length(&mut bytes, length)?;
    Ok(bytes.freeze())
}

fn put_length(bytes: &mut BytesMut, length: usize) -> Result<()> {
    let length = i32::try_from(length)
        .map_err(|_| Error::Invalid(format!("request of {length} bytes is too large")))?;
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

fn decode_header(bytes: &mut Bytes, header_version: i16) -> Result<()> {
    ResponseHeader::decode(bytes, header_version)
        .map(|_| ())
        .map_err(|error| Error::malformed("a response header", format!("{error:#}")))
}

/// Reads the response to a version request of `asked`; behind error 35 it is in version 0.
fn decode_api_versions(mut bytes: Bytes, asked: i16) -> Result<ApiVersionsResponse> {
    let refused = bytes.get(4..6) == Some(&UNSUPPORTED_VERSION.to_be_bytes());
    let version = if refused { 0 } else { asked };
    let malformed = |reason: String| Error::malformed("the ApiVersions response", reason);
    claims::check(&layouts::API_VERSIONS, version, &bytes).map_err(|e| malformed(e.to_string()))?;
    decode_header(&mut bytes, 0)?;
    ApiVersionsResponse::decode(&mut bytes, version).map_err(|e| malformed(format!("{e:#}")))
}

#[cfg(test)]
mod security_tests;
#[cfg(test)]
mod tests;

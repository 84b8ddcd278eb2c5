//! One request and its response, as a handler sees them.
//!
//! Not here: which APIs and versions are served (`dispatch.rs`).

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use super::origin::Origin;
use super::share_sessions::ShareSessions;
use super::topic_status::LinkedHosts;
use jangbu_backup::Backups;
use jangbu_base::protocol::codes::ErrorCodes;
use jangbu_base::protocol::{Key, layouts};
use jangbu_base::resources::quotas;
use jangbu_base::resources::responses::Reserved;
use jangbu_base::security::principal::Caller;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_coordinator::{Coordinators, groups, schemas, share, transactions};
use jangbu_links::Links;
use jangbu_produce::order::ProduceOrder;
use jangbu_wire::messages::Field;

/// What most responses fit into.
const SMALL_BODY_BYTES: usize = 128;

/// Why a request ends its connection: it cannot get a response, not even with an error.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    #[error("cannot decode the request header: {0}")]
    Header(String),
    #[error("API key {key} version {version} is not supported")]
    Unsupported { key: i16, version: i16 },
    #[error("cannot decode {key:?} request version {version}: {reason}")]
    Body { key: Key, version: i16, reason: String },
    #[error("cannot encode {key:?} response version {version}: {reason}")]
    Unencodable { key: Key, version: i16, reason: String },
}

/// How a request frame is encoded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Format {
    pub(super) key: Key,
    pub(super) version: i16,
    pub(super) header_version: i16,
}

/// What handlers use besides the broker.
pub struct Services {
    pub coordinators: Arc<Coordinators>,
    pub backups: Arc<Backups>,
    pub links: Arc<Links>,
    share_sessions: ShareSessions,
    linked_hosts: LinkedHosts,
}

impl Services {
    pub fn new(coordinators: Arc<Coordinators>, backups: Arc<Backups>, links: Arc<Links>) -> Self {
        Self {
            coordinators,
            backups,
            links,
            share_sessions: ShareSessions::default(),
            linked_hosts: LinkedHosts::default(),
        }
    }
}

/// One request, its header decoded.
pub struct Call {
    pub key: Key,
    pub version: i16,
    correlation_id: i32,
    /// The name that the client gives itself.
    pub(crate) client_id: Option<StrBytes>,
    /// Where the client is, as Kafka writes it: `/` and its address.
    pub(crate) client_host: StrBytes,
    /// The address and software of the client.
    pub(super) origin: Arc<Origin>,
    /// Of the request.
    pub bytes: usize,
    pub body: Bytes,
    /// Of a Produce request: the state of its connection.
    pub(crate) order: Option<Arc<ProduceOrder>>,
    services: Arc<Services>,
    access: Access,
}

/// Leaves out the body, which may hold a password.
impl fmt::Debug for Call {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut call = formatter.debug_struct("Call");
        call.field("key", &self.key).field("version", &self.version).finish_non_exhaustive()
    }
}

/// A response as the chunks to write: its frame is not copied together.
#[derive(Debug)]
pub struct Response {
    /// The length with the header, then the body.
    chunks: VecDeque<Bytes>,
    /// The API and version in which the body is written, if there is one.
    format: Option<(Key, i16)>,
    /// The error codes in it, to be counted.
    errors: Vec<i16>,
    /// The memory that its records take until they are written.
    reserved: Reserved,
    /// For how long the connection is not read once this is written.
    pause: Duration,
    /// Instead of being written it ends the connection.
    hangs_up: bool,
}

/// When a handler responds.
pub enum Responding {
    /// The response, or none where the client expects none (acks=0).
    Now(Option<Response>),
    /// The request is taken in; the response comes when this resolves. The next one of the same API does not wait for that.
    /// It is first polled when the earlier requests are complete, so its timeouts must count from its creation.
    Later(BoxFuture<'static, Option<Response>>),
}

impl Response {
    /// What is to be written, and the memory that it takes until then.
    pub(crate) fn into_parts(self) -> (VecDeque<Bytes>, Reserved) {
        (self.chunks, self.reserved)
    }

    /// The size of its frame.
    pub(crate) fn bytes(&self) -> usize {
        self.chunks.iter().map(Bytes::len).sum()
    }

    /// The same, holding `reserved` until it is written.
    #[must_use]
    pub(crate) fn holding(self, reserved: Reserved) -> Self {
        Self { reserved, ..self }
    }

    /// No response, where the client expects none, after which its connection rests.
    pub(crate) fn silent(pause: Duration) -> Self {
        let (chunks, errors, reserved) = (VecDeque::new(), Vec::new(), Reserved::default());
        Self { chunks, format: None, errors, reserved, pause, hangs_up: false }
    }

    /// A SASL token after SaslHandshake version 0: a frame without a response header.
    pub(crate) fn bare(token: Bytes) -> Self {
        let length = u32::try_from(token.len()).unwrap_or(u32::MAX).to_be_bytes();
        let chunks = [Bytes::copy_from_slice(&length), token].into_iter();
        let chunks = chunks.filter(|chunk| !chunk.is_empty()).collect();
        Self { chunks, ..Self::silent(Duration::ZERO) }
    }

    /// No response, where the client expects none although something went wrong: the end of its connection tells it.
    pub(crate) fn hang_up() -> Self {
        Self { hangs_up: true, ..Self::silent(Duration::ZERO) }
    }

    /// Whether it ends the connection.
    pub(crate) fn hangs_up(&self) -> bool {
        self.hangs_up
    }

    /// The same, after which the connection rests for so long at least. It tells the client (KIP-219).
    #[must_use]
    pub(crate) fn resting(mut self, pause: Duration) -> Self {
        if pause > self.pause {
            self.pause = pause;
            self.tell_pause();
        }
        self
    }

    /// Sets `throttle_time_ms`, where the response has it.
    fn tell_pause(&mut self) {
        let (Some((key, version)), Some(body)) = (self.format, self.chunks.get_mut(1)) else {
            return;
        };
        let Some(at) = layouts::throttle_time_at(key, version, body) else { return };
        let ms = quotas::throttle_ms(self.pause).to_be_bytes();
        let mut told = BytesMut::from(std::mem::take(body));
        told[at..at + ms.len()].copy_from_slice(&ms);
        *body = told.freeze();
    }

    /// For how long the connection is not read once this is written.
    pub(crate) fn pause(&self) -> Duration {
        self.pause
    }

    /// The error codes in it, without those that say that all is well.
    pub(crate) fn error_codes(&self) -> &[i16] {
        &self.errors
    }

    /// The same, with the error codes of the body that it was made of.
    #[must_use]
    pub(crate) fn with_errors_of(mut self, body: &impl ErrorCodes) -> Self {
        body.codes(&mut |code| {
            if code != 0 {
                self.errors.push(code);
            }
        });
        self
    }
}

/// Decodes the request header and leaves the body in `frame`.
///
/// # Errors
/// [`Refused::Header`].
pub(super) fn take_header(frame: &mut Bytes, version: i16) -> Result<RequestHeader, Refused> {
    layouts::check_header(version, frame).map_err(|e| Refused::Header(e.to_string()))?;
    RequestHeader::decode(frame, version).map_err(|e| Refused::Header(e.to_string()))
}

impl Call {
    pub(crate) fn linked_hosts(&self) -> &LinkedHosts {
        &self.services.linked_hosts
    }

    /// Decodes the header of a request frame.
    ///
    /// # Errors
    /// [`Refused::Header`].
    pub(super) fn parse(
        broker: &Broker,
        mut frame: Bytes,
        Format { key, version, header_version }: Format,
        client_host: StrBytes,
        origin: Arc<Origin>,
        services: Arc<Services>,
    ) -> Result<Self, Refused> {
        let bytes = frame.len();
        let RequestHeader { correlation_id, client_id, .. } =
            take_header(&mut frame, header_version)?;
        let (body, order) = (frame, None);
        let caller = Caller { principal: origin.principal.clone(), host: origin.address.ip() };
        Ok(Self {
            key,
            version,
            correlation_id,
            client_id,
            client_host,
            origin,
            bytes,
            body,
            order,
            services,
            access: broker.access(&caller),
        })
    }

    /// What the caller was allowed to do when the request arrived.
    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    /// Who sent the request.
    pub(crate) fn caller(&self) -> &Caller {
        self.access.caller()
    }

    /// The user and client id whose quotas the request counts against.
    pub(crate) fn quota_client(&self) -> quotas::Client<'_> {
        quotas::Client { user: self.caller().principal.name(), id: self.client() }
    }

    /// The backup service of this node.
    pub fn backups(&self) -> &Arc<Backups> {
        &self.services.backups
    }

    /// The cluster links of this node.
    pub fn links(&self) -> &Arc<Links> {
        &self.services.links
    }

    pub(crate) fn coordinators(&self) -> &Coordinators {
        &self.services.coordinators
    }

    /// The group coordinator of this node.
    pub fn groups(&self) -> &groups::Coordinator {
        &self.services.coordinators.groups
    }

    /// The share partitions that this node leads.
    pub(crate) fn shares(&self) -> &Arc<share::Deliveries> {
        &self.services.coordinators.shares
    }

    /// The share sessions of this node.
    pub(crate) fn share_sessions(&self) -> &ShareSessions {
        &self.services.share_sessions
    }

    /// The schema registry of this node.
    pub fn schemas(&self) -> &Arc<schemas::Registry> {
        &self.services.coordinators.schemas
    }

    /// The transaction coordinator of this node.
    pub fn transactions(&self) -> &Arc<transactions::Coordinator> {
        &self.services.coordinators.transactions
    }

    /// Whether its response waits for other members of a group, who may need the memory of this request for theirs. What of it is kept then has
    /// memory of its own ([`jangbu_coordinator::groups::Kept`]).
    pub(crate) fn waits_for_members(&self) -> bool {
        matches!(self.key, Key::Kafka(ApiKey::JoinGroup | ApiKey::SyncGroup))
    }

    /// Whether it may take long to get a response although nothing is wrong.
    pub(crate) fn may_wait(&self) -> bool {
        matches!(self.key, Key::Kafka(ApiKey::Fetch | ApiKey::ShareFetch) | Key::Diagnose)
            || self.waits_for_members()
    }

    /// Decodes the body with kafka-protocol's types, after a look at its counts and lengths.
    ///
    /// # Errors
    /// [`Refused::Body`].
    pub fn decode<T: Decodable>(&self) -> Result<T, Refused> {
        self.decode_by(|body| T::decode(body, self.version))
    }

    /// Decodes the body by a decoder of ours, after the same look.
    ///
    /// # Errors
    /// [`Refused::Body`].
    pub(crate) fn decode_by<T, E: ToString>(
        &self,
        decode: impl FnOnce(&mut Bytes) -> Result<T, E>,
    ) -> Result<T, Refused> {
        layouts::check(self.key, self.version, &self.body).map_err(|e| self.malformed(e))?;
        decode(&mut self.body.clone()).map_err(|e| self.malformed(e))
    }

    /// Decodes a message of `jangbu_wire::messages`, after the same look.
    ///
    /// # Errors
    /// [`Refused::Body`].
    pub(crate) fn decode_message<T: Field>(&self) -> Result<T, Refused> {
        self.decode_by(|body| T::take(&mut &body[..], self.version).ok_or("malformed message"))
    }

    /// Responds with a message of `jangbu_wire::messages`.
    ///
    /// # Errors
    /// [`Refused::Unencodable`].
    pub(crate) fn respond_message(
        &self,
        body: &(impl Field + ErrorCodes),
    ) -> Result<Responding, Refused> {
        let response = self.respond_raw([body.encode(self.version).into()], self.version)?;
        Ok(Responding::Now(Some(response.with_errors_of(body))))
    }

    /// The error for a body that does not decode.
    pub(crate) fn malformed(&self, reason: impl ToString) -> Refused {
        Refused::Body { key: self.key, version: self.version, reason: reason.to_string() }
    }

    /// The name that the client gives itself; empty for none.
    pub fn client(&self) -> &str {
        self.client_id.as_deref().unwrap_or_default()
    }

    /// A response in this request's version.
    ///
    /// # Errors
    /// [`Refused::Unencodable`].
    pub(crate) fn respond(
        &self,
        body: &(impl Encodable + ErrorCodes),
    ) -> Result<Response, Refused> {
        self.respond_as(body, self.version)
    }

    /// A response in another version than the request's: that of ApiVersions to a version it does
    /// not know (KIP-511).
    ///
    /// # Errors
    /// [`Refused::Unencodable`].
    pub(crate) fn respond_as(
        &self,
        body: &(impl Encodable + ErrorCodes),
        version: i16,
    ) -> Result<Response, Refused> {
        let mut bytes = BytesMut::with_capacity(SMALL_BODY_BYTES);
        let encoded = body.encode(&mut bytes, version);
        encoded.map_err(|e| self.unencodable(e))?;
        // The header goes into the spare capacity.
        let encoded = bytes.split().freeze();
        Ok(self.frame(bytes, [encoded], version)?.with_errors_of(body))
    }

    /// A response whose body is already encoded in this version, in pieces, of which the first has everything before the
    /// records; [`Response::with_errors_of`] adds what of it is counted.
    ///
    /// # Errors
    /// [`Refused::Unencodable`].
    pub(crate) fn respond_raw(
        &self,
        body: impl IntoIterator<Item = Bytes>,
        version: i16,
    ) -> Result<Response, Refused> {
        self.frame(BytesMut::new(), body, version)
    }

    fn frame(
        &self,
        mut head: BytesMut,
        body: impl IntoIterator<Item = Bytes>,
        version: i16,
    ) -> Result<Response, Refused> {
        head.reserve(16);
        head.put_i32(0);
        ResponseHeader::default()
            .with_correlation_id(self.correlation_id)
            .encode(&mut head, self.key.response_header_version(version))
            .map_err(|e| self.unencodable(e))?;
        let mut chunks: VecDeque<Bytes> =
            body.into_iter().filter(|chunk| !chunk.is_empty()).collect();
        let length = head.len() - 4 + chunks.iter().map(Bytes::len).sum::<usize>();
        let length = i32::try_from(length).map_err(|e| self.unencodable(e))?;
        head[..4].copy_from_slice(&length.to_be_bytes());
        chunks.push_front(head.freeze());
        let (errors, reserved) = (Vec::new(), Reserved::default());
        let format = Some((self.key, version));
        Ok(Response { chunks, format, errors, reserved, pause: Duration::ZERO, hangs_up: false })
    }

    pub(crate) fn unencodable(&self, reason: impl ToString) -> Refused {
        Refused::Unencodable { key: self.key, version: self.version, reason: reason.to_string() }
    }

    pub(super) fn respond_now(
        &self,
        body: &(impl Encodable + ErrorCodes),
    ) -> Result<Responding, Refused> {
        self.respond(body).map(|response| Responding::Now(Some(response)))
    }
}

//! The share requests whose newest version kafka-protocol lacks.
//!
//! Each only adds fixed-size fields. They are inserted into the previous version's request, and cut out of the response.

use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use jangbu_wire::varint::unsigned_varint;
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::connection::{Api, Connection};
use crate::{Error, Result};

/// The version of ShareFetch and ShareAcknowledge with lock renewal (KIP-1222) and a strict record limit (KIP-1206).
const VERSION_RENEW: i16 = 2;
/// The version of DescribeShareGroupOffsets with the lag (KIP-1226).
const VERSION_LAG: i16 = 1;
/// The `ShareAcquireMode` in which `MaxRecords` is never exceeded.
const RECORD_LIMIT: u8 = 1;

/// Sends a ShareFetch that the broker may hold for `wait`.
pub(super) async fn fetch(
    connection: &Connection,
    request: &ShareFetchRequest,
    wait: Duration,
) -> Result<ShareFetchResponse> {
    let version = connection.extended_version::<ShareFetchRequest>()?;
    let mut body = encode(request)?;
    if version >= VERSION_RENEW {
        // After the epoch and five limits: ShareAcquireMode and IsRenewAck.
        body = insert(&body, 6 * 4, &[RECORD_LIMIT, 0])?;
    }
    let pending = connection.submit_pieces::<ShareFetchRequest>(vec![body], version, wait)?;
    decode::<ShareFetchRequest>(pending.body().await?)
}

/// Fails if the broker cannot renew locks.
pub(super) fn check_renewal(connection: &Connection) -> Result<()> {
    if connection.extended_version::<ShareAcknowledgeRequest>()? < VERSION_RENEW {
        return Err(connection.unsupported("lock renewal"));
    }
    Ok(())
}

/// Sends a ShareAcknowledge. Also returns the lock duration in milliseconds, or 0 if the version lacks it.
pub(super) async fn acknowledge(
    connection: &Connection,
    request: &ShareAcknowledgeRequest,
    renews: bool,
) -> Result<(ShareAcknowledgeResponse, i32)> {
    type Request = ShareAcknowledgeRequest;
    let version = connection.extended_version::<Request>()?;
    if version < VERSION_RENEW {
        return Ok((connection.call(request).await?, 0));
    }
    // After the epoch: IsRenewAck.
    let body = vec![insert(&encode(request)?, 4, &[u8::from(renews)])?];
    let body = connection.submit_pieces::<Request>(body, version, Duration::ZERO)?.body().await?;
    let mut editor = Editor::new(&body);
    let lock_ms = editor.keep(4 + 2)?.text()?.cut(4)?.get_i32();
    Ok((decode::<Request>(editor.finish())?, lock_ms))
}

/// Sends a DescribeShareGroupOffsets. Also returns the lag of each partition in order, if the version has it.
pub(crate) fn describe_offsets<'a>(
    connection: &'a Connection,
    request: &'a DescribeShareGroupOffsetsRequest,
) -> BoxFuture<'a, Result<(DescribeShareGroupOffsetsResponse, Vec<i64>)>> {
    Box::pin(async move {
        type Request = DescribeShareGroupOffsetsRequest;
        let version = connection.extended_version::<Request>()?;
        if version < VERSION_LAG {
            return Ok((connection.call(request).await?, Vec::new()));
        }
        let body = vec![encode(request)?];
        let body =
            connection.submit_pieces::<Request>(body, version, Duration::ZERO)?.body().await?;
        let (mut editor, mut lags) = (Editor::new(&body), Vec::new());
        // The fields are those of `layouts::DESCRIBE_SHARE_GROUP_OFFSETS`.
        for _group in 0..editor.keep(4)?.length()? {
            for _topic in 0..editor.text()?.length()? {
                for _partition in 0..editor.text()?.keep(16)?.length()? {
                    lags.push(editor.keep(4 + 8 + 4)?.cut(8)?.get_i64());
                    editor.keep(2)?.text()?.tags()?;
                }
                editor.tags()?;
            }
            editor.keep(2)?.text()?.tags()?;
        }
        Ok((decode::<Request>(editor.finish())?, lags))
    })
}

fn encode<R: Api>(request: &R) -> Result<Bytes> {
    let mut body = Vec::new();
    Encodable::encode(request, &mut body, R::MAX - 1)
        .map_err(|error| Error::Invalid(format!("cannot encode request: {error:#}")))?;
    Ok(body.into())
}

fn decode<R: Api>(mut body: Bytes) -> Result<R::Response> {
    R::Response::decode(&mut body, R::MAX - 1)
        .map_err(|error| Error::malformed("a response", format!("{}: {error:#}", R::NAME)))
}

/// Inserts `fields` after a request's group id, its member id and `bytes` more.
fn insert(body: &[u8], bytes: usize, fields: &[u8]) -> Result<Bytes> {
    let mut editor = Editor::new(body);
    editor.text()?.text()?.keep(bytes)?.kept.extend_from_slice(fields);
    Ok(editor.finish())
}

/// Copies a flexible message field by field.
struct Editor<'a> {
    rest: &'a [u8],
    kept: Vec<u8>,
}

impl<'a> Editor<'a> {
    fn new(rest: &'a [u8]) -> Self {
        Self { rest, kept: Vec::with_capacity(rest.len()) }
    }

    fn cut(&mut self, bytes: usize) -> Result<&'a [u8]> {
        self.rest.split_off(..bytes).ok_or_else(truncated)
    }

    fn keep(&mut self, bytes: usize) -> Result<&mut Self> {
        let field = self.cut(bytes)?;
        self.kept.extend_from_slice(field);
        Ok(self)
    }

    fn varint(&mut self) -> Result<usize> {
        let (value, rest) = unsigned_varint(self.rest, 5).ok_or_else(truncated)?;
        self.keep(self.rest.len() - rest.len())?;
        usize::try_from(value).map_err(|_| truncated())
    }

    /// The length of a string or an array; 0 for null.
    fn length(&mut self) -> Result<usize> {
        Ok(self.varint()?.saturating_sub(1))
    }

    fn text(&mut self) -> Result<&mut Self> {
        let bytes = self.length()?;
        self.keep(bytes)
    }

    fn tags(&mut self) -> Result<()> {
        for _ in 0..self.varint()? {
            let (_tag, bytes) = (self.varint()?, self.varint()?);
            self.keep(bytes)?;
        }
        Ok(())
    }

    fn finish(mut self) -> Bytes {
        self.kept.extend_from_slice(self.rest);
        self.kept.into()
    }
}

fn truncated() -> Error {
    Error::malformed("a response", "it is truncated")
}

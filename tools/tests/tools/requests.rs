//! Single Kafka requests, for what a client would retry or hide.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

/// A default request, but for `field = value;` and `list { .. }`, which adds one item to a list.
macro_rules! request {
    ($request:ident { $($fields:tt)+ }) => {{
        let mut request = kafka_protocol::messages::$request::default();
        request!(@fill request, $($fields)+);
        request
    }};
    (@fill $part:expr,) => {};
    (@fill $part:expr, $field:ident = $value:expr; $($rest:tt)*) => {
        $part.$field = $value;
        request!(@fill $part, $($rest)*);
    };
    (@fill $part:expr, $list:ident { $($fields:tt)* } $($rest:tt)*) => {
        $part.$list.push(Default::default());
        request!(@fill $part.$list[0], $($fields)*);
        request!(@fill $part, $($rest)*);
    };
}
pub(crate) use request;

pub(crate) fn text<Name: From<StrBytes>>(text: &'static str) -> Name {
    StrBytes::from_static_str(text).into()
}

pub(crate) fn exchange(
    broker: &str,
    (key, version, header_version): (i16, i16, i16),
    body: &[u8],
) -> Bytes {
    let mut frame = BytesMut::new();
    let header =
        RequestHeader::default().with_request_api_key(key).with_request_api_version(version);
    header.encode(&mut frame, header_version).unwrap();
    let mut stream = TcpStream::connect(broker).unwrap();
    let mut size = u32::try_from(frame.len() + body.len()).unwrap().to_be_bytes();
    stream.write_all(&[&size, &frame[..], body].concat()).unwrap();
    stream.read_exact(&mut size).unwrap();
    let mut response = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut response).unwrap();
    response.into()
}

pub(crate) fn ask<R: Request>(broker: &str, request: &R, version: i16) -> R::Response {
    let mut body = BytesMut::new();
    request.encode(&mut body, version).unwrap();
    let mut response = exchange(broker, (R::KEY, version, R::header_version(version)), &body);
    ResponseHeader::decode(&mut response, R::Response::header_version(version)).unwrap();
    R::Response::decode(&mut response, version).unwrap()
}

//! Requests to a node's HTTP port. HTTP/1.0 ends each response by closing the connection, so there is no chunking.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value as Json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{BACKOFF_MIN, Client, within};
use crate::network;

const TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) struct Response {
    pub status: u16,
    head: String,
    pub body: String,
}

impl Response {
    /// `None` if the response is truncated.
    fn parse(text: &str) -> Option<Self> {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let status = head.split(' ').nth(1)?.parse().ok()?;
        let response = Self { status, head: head.to_owned(), body: body.to_owned() };
        let length = response.header("content-length");
        length.is_none_or(|length| length.parse() == Ok(body.len())).then_some(response)
    }

    /// The value of a header, by its name in lower case.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub(crate) fn json(&self) -> Json {
        serde_json::from_str(&self.body).unwrap_or_default()
    }
}

impl Client {
    /// Sends a POST if there is a body, and otherwise a GET. `None` if no response arrives.
    pub(crate) async fn http(
        &mut self,
        address: SocketAddr,
        path: &str,
        body: Option<&Json>,
    ) -> Option<Response> {
        self.http_as(address, if body.is_some() { "POST" } else { "GET" }, path, "", body).await
    }

    /// The same with any method, and with `cookie` unless that is empty.
    pub(crate) async fn http_as(
        &mut self,
        address: SocketAddr,
        method: &str,
        path: &str,
        cookie: &str,
        body: Option<&Json>,
    ) -> Option<Response> {
        let body = body.map(Json::to_string).unwrap_or_default();
        let cookie =
            if cookie.is_empty() { String::new() } else { format!("Cookie: {cookie}\r\n") };
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\n\
             {cookie}Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let exchange = async {
            let (mut stream, mut text) = (network::connect(address).await?, String::new());
            stream.write_all(request.as_bytes()).await?;
            stream.read_to_string(&mut text).await?;
            Response::parse(&text).ok_or(std::io::ErrorKind::UnexpectedEof.into())
        };
        let outcome = within(TIMEOUT, exchange).await;
        let error = match &outcome {
            Ok(Response { status: 200 | 204, .. }) => {
                self.backoff = BACKOFF_MIN;
                return outcome.ok();
            }
            Ok(response) => format!("{} {}", response.status, response.body.trim()),
            Err(error) => error.to_string(),
        };
        self.trail.error(format!("{method} {path} to {}: {error}", address.ip()));
        self.back_off().await;
        outcome.ok()
    }
}

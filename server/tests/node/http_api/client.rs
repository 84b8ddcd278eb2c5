//! A small HTTP and server-sent events client, with one connection per request, and a secured setup.

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jangbu_server::config::security::HttpAuth;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::protocol::StrBytes;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::forming::PATIENCE;
use crate::harness::{Client, security};
use crate::replication::until;
use crate::sasl_client::set_password;

/// Sends requests to one node. Paths are complete: `/api/v1/topics`.
#[derive(Debug, Clone)]
pub(crate) struct Http {
    address: SocketAddr,
    headers: Vec<(String, String)>,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Http {
    pub(crate) fn new(node: &Node) -> Self {
        let address = node.http_addr();
        Self { address, headers: vec![("host".to_owned(), address.to_string())] }
    }

    /// A client that also sends this header, in place of one of the same name.
    pub(crate) fn header(&self, name: &str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.retain(|(other, _)| !other.eq_ignore_ascii_case(name));
        client.headers.push((name.to_owned(), value.to_owned()));
        client
    }

    pub(crate) fn basic(&self, user: &str, password: &str) -> Self {
        let credentials = STANDARD.encode(format!("{user}:{password}"));
        self.header("authorization", &format!("Basic {credentials}"))
    }

    /// A client that authenticates as a user of [`add_users`].
    pub(crate) fn user(&self, user: &str) -> Self {
        self.basic(user, &format!("{user}:secret"))
    }

    pub(crate) async fn get(&self, path: &str) -> Response {
        self.send("GET", path, b"").await
    }

    pub(crate) async fn delete(&self, path: &str) -> Response {
        self.send("DELETE", path, b"").await
    }

    pub(crate) async fn post(&self, path: &str, body: &Value) -> Response {
        self.json("POST", path, body).await
    }

    /// Sends a JSON body, as `application/json` unless the client has another content type.
    pub(crate) async fn json(&self, method: &str, path: &str, body: &Value) -> Response {
        let content_type = find(&self.headers, "content-type").unwrap_or("application/json");
        let client = self.header("content-type", content_type);
        client.send(method, path, body.to_string().as_bytes()).await
    }

    pub(crate) async fn send(&self, method: &str, path: &str, body: &[u8]) -> Response {
        self.open(method, path, body).await.finish().await
    }

    /// Opens an event stream, which must be accepted.
    pub(crate) async fn events(&self, path: &str) -> Events {
        let events = self.open("GET", path, b"").await;
        assert!(events.response.status == 200, "{path}: {}", events.finish().await.text());
        events
    }

    async fn open(&self, method: &str, path: &str, body: &[u8]) -> Events {
        let mut head = format!("{method} {path} HTTP/1.1\r\nconnection: close\r\n");
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        head += &format!("content-length: {}\r\n\r\n", body.len());
        let mut stream = BufReader::new(TcpStream::connect(self.address).await.unwrap());
        // A node that refuses a request may close the connection before it has read the body.
        let _ = stream.write_all(&[head.as_bytes(), body].concat()).await;
        let status = line(&mut stream).await.expect("a response")[9..12].parse().unwrap();
        let mut headers = Vec::new();
        while let Some((name, value)) = line(&mut stream).await.unwrap().split_once(':') {
            headers.push((name.to_owned(), value.trim().to_owned()));
        }
        Events { stream, response: Response { status, headers, body: Vec::new() } }
    }
}

async fn line(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let mut line = String::new();
    let read = timeout(PATIENCE, stream.read_line(&mut line)).await.expect("a line in time");
    (read.ok()? > 0).then(|| line.trim_end().to_owned())
}

fn find<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let found = headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
    found.map(|(_, value)| value.as_str())
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        find(&self.headers, name)
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON; null if it is empty.
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        match serde_json::from_slice(&self.body) {
            Ok(value) => value,
            Err(_) if self.body.is_empty() => Value::Null,
            Err(error) => panic!("{error}: {} {}", self.status, self.text()),
        }
    }

    /// The JSON of a response that must have this status.
    #[track_caller]
    pub(crate) fn expect(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{}", self.text());
        self.json()
    }
}

/// A response whose body is still arriving. Dropping it closes the connection.
pub(crate) struct Events {
    stream: BufReader<TcpStream>,
    response: Response,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Event {
    pub(crate) name: String,
    pub(crate) id: Option<String>,
    pub(crate) data: Value,
}

impl Events {
    /// The next event, skipping comments; `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        timeout(PATIENCE, self.next_event()).await.expect("an event in time")
    }

    async fn next_event(&mut self) -> Option<Event> {
        let mut searched = 0;
        loop {
            let body = &mut self.response.body;
            let Some(end) = body[searched..].windows(2).position(|pair| pair == b"\n\n") else {
                searched = body.len().saturating_sub(1);
                self.read_chunk().await?;
                continue;
            };
            let end = end + std::mem::take(&mut searched);
            let block = String::from_utf8(body.drain(..end + 2).collect()).unwrap();
            let (mut event, mut data) = (Event::default(), String::new());
            for (field, value) in block.lines().filter_map(|line| line.split_once(':')) {
                match field {
                    "event" => event.name = value.trim().to_owned(),
                    "id" => event.id = Some(value.trim().to_owned()),
                    "data" => data += value,
                    _ => {}
                }
            }
            if !data.is_empty() {
                return Some(Event { data: serde_json::from_str(&data).unwrap(), ..event });
            }
        }
    }

    async fn read_chunk(&mut self) -> Option<()> {
        let size = usize::from_str_radix(&line(&mut self.stream).await?, 16).ok()?;
        let mut chunk = vec![0; size + 2];
        self.stream.read_exact(&mut chunk).await.ok()?;
        self.response.body.extend_from_slice(&chunk[..size]);
        (size > 0).then_some(())
    }

    async fn finish(mut self) -> Response {
        if self.response.header("transfer-encoding").is_some() {
            while self.read_chunk().await.is_some() {}
        } else {
            let reading = self.stream.read_to_end(&mut self.response.body);
            // A reset follows the response if the node did not read the whole request.
            let _ = timeout(PATIENCE, reading).await.expect("a body in time");
        }
        self.response
    }
}

/// How many changes `nodes` have written to their audit logs.
pub(crate) async fn audited_changes(nodes: &[Node]) -> u64 {
    let mut total = 0;
    for node in nodes {
        let page = Http::new(node).get("/metrics").await.text();
        let count = page.lines().find_map(|line| line.strip_prefix("jangbu_audit_changes_total "));
        total += count.unwrap().parse::<u64>().unwrap();
    }
    total
}

/// ACLs on, and HTTP requires credentials. `root`, and the Kafka port's anonymous user, are super users.
pub(crate) fn secured() -> Config {
    let mut settings = security(&["PLAINTEXT"]);
    settings.authorize = true;
    settings.super_users = vec!["User:ANONYMOUS".into(), "User:root".into()];
    settings.http_auth = HttpAuth::Required;
    settings
}

/// Creates users with the password `NAME:secret`, and waits until all `nodes` accept them.
pub(crate) async fn add_users(nodes: &[Node], users: &[&str]) {
    let mut admin = Client::connect(&nodes[0]).await;
    for user in users {
        set_password(&mut admin, user, &format!("{user}:secret")).await;
        for node in nodes {
            let http = Http::new(node).user(user);
            let accepted = async || (http.get("/registry").await.status == 200).then_some(());
            until("the user is known", accepted).await;
        }
    }
}

/// Allows `operation` (`read`, `describe_configs`) on a `topic`, `group`, `cluster` or `transactional_id`. Each node has
/// applied it on return, because it is created through each.
pub(crate) async fn allow(nodes: &[Node], user: &str, operation: &str, kind: &str, name: &str) {
    let code = |names: &str, name: &str| {
        i8::try_from(names.split(' ').position(|other| other == name).unwrap() + 2).unwrap()
    };
    let operations = "all read write create delete alter describe cluster_action \
                      describe_configs alter_configs idempotent_write";
    let name = if kind == "cluster" { "kafka-cluster" } else { name };
    let acl = AclCreation::default()
        .with_resource_type(code("topic group cluster transactional_id", kind))
        .with_resource_name(StrBytes::from_string(name.to_owned()))
        .with_resource_pattern_type(3)
        .with_principal(StrBytes::from_string(format!("User:{user}")))
        .with_host(StrBytes::from_static_str("*"))
        .with_operation(code(operations, operation))
        .with_permission_type(3);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    for node in nodes {
        let response = Client::connect(node).await.ask(&request, 3).await;
        assert_eq!(response.results[0].error_code, 0, "{response:?}");
    }
}

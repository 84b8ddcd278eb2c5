//! A redrive of the HTTP API that is given the scope of a dry run sends those records, or none.

use std::io::{Read, Write};
use std::net::TcpStream;

use jangbu_client::Acknowledgement::Reject;
use serde_json::{Value, json};

use super::{Queue, job};

fn redrive(queue: &Queue, group: &str, body: &Value) -> Value {
    let mut stream = TcpStream::connect(queue.cluster.node(0).http()).unwrap();
    let (line, body) = (format!("POST /api/v1/groups/{group}/redrive HTTP/1.0"), body.to_string());
    let head = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
    write!(stream, "{line}\r\n{head}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.split_once("\r\n\r\n").unwrap().1.parse().unwrap()
}

#[test]
fn later_failures_stay_and_a_scope_that_was_redriven_is_refused() {
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    queue.ok("config set group p share.auto.offset.reset=earliest");
    let fail = |jobs: usize, letters: usize| {
        queue.produce("jobs", 0, &vec![job("a"); jobs]);
        queue.reject("g", jobs);
        queue.acknowledge("p", "jobs", jobs, Reject);
        queue.read("dlq.jobs", 0, letters);
    };
    fail(2, 2);
    let scopes = ["p", "g"]
        .map(|group| (group, redrive(&queue, group, &json!({ "dry_run": true }))["scope"].clone()));
    fail(1, 3);
    for (group, scope) in scopes {
        let request = json!({ "expected_scope": scope });
        assert_eq!(redrive(&queue, group, &request)["redriven"], 2, "{group}");
        assert_eq!(redrive(&queue, group, &request)["error"]["code"], "conflict", "{group}");
        assert_eq!(redrive(&queue, group, &json!({ "dry_run": true }))["redriven"], 1, "{group}");
    }
}

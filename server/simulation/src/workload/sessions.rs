//! Console sessions through random nodes.
//!
//! The oracle: no node ever denies a stored session, whatever other logins and logouts go on; and once the cluster has
//! healed, a logout reaches every node.
//!
//! Salts and session ids come from AWS-LC, which is not seeded, so these seeds fail `--twice` on the bytes of their segments.

use std::rc::Rc;

use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::actor::Actor;
use super::run::Run;
use crate::context::Failure;
use crate::oracle::Checked;

const SESSION: &str = "/api/v1/session";
const GUARDED: &str = "/api/v1/security";
const PASSWORD: &str = "a-long-password";

/// Chosen without a random draw, so that the seeds in `seeds.txt` keep their histories.
pub(super) fn is_in(seed: u64) -> bool {
    seed >= 2000 && seed % 8 == 1
}

pub(super) async fn start(run: &Rc<Run>) {
    let mut actor = Actor::new(run, "liveness/sessions", "console user".to_owned(), []);
    for path in ["/api/v1/users/stays", "/api/v1/users/leaves"] {
        send(&mut actor, "PUT", path, "", Some(&json!({"password": PASSWORD}))).await;
    }
    let kept = log_in(&mut actor, "stays").await;
    run.spawn(browse(actor, kept));
}

async fn browse(mut actor: Actor, kept: String) -> Checked {
    let run = Rc::clone(&actor.run);
    while !run.is_healed() {
        let other = log_in(&mut actor, "leaves").await;
        send(&mut actor, "DELETE", SESSION, &other, None).await;
        let node = run.nodes()[run.draw(0..3_usize)].http;
        let response = actor.client.http_as(node, "GET", GUARDED, &kept, None).await;
        if response.is_some_and(|response| response.status == 401) {
            return Err(Failure::new("sessions/lost", format!("{node} denied an open session")));
        }
        run.pause(500..3000).await;
    }
    until_everywhere(&mut actor, &kept, 200).await;
    send(&mut actor, "DELETE", SESSION, &kept, None).await;
    until_everywhere(&mut actor, &kept, 401).await;
    Ok(())
}

async fn until_everywhere(actor: &mut Actor, cookie: &str, status: u16) {
    for node in &actor.run.nodes()[..3] {
        while (actor.client.http_as(node.http, "GET", GUARDED, cookie, None).await)
            .is_none_or(|response| response.status != status)
        {
            actor.run.pause(100..200).await;
        }
    }
}

async fn log_in(actor: &mut Actor, user: &str) -> String {
    send(actor, "POST", SESSION, "", Some(&json!({"user": user, "password": PASSWORD}))).await
}

/// Tries the nodes in turn until one succeeds, and returns the cookie that it sets.
async fn send(
    actor: &mut Actor,
    method: &str,
    path: &str,
    cookie: &str,
    body: Option<&Json>,
) -> String {
    let (nodes, mut turn) = (actor.run.nodes(), 0);
    loop {
        let began = Instant::now();
        let node = nodes[turn % nodes.len()].http;
        let response = actor.client.http_as(node, method, path, cookie, body).await;
        if let Some(response) = response.filter(|response| response.status < 300) {
            actor.completed(began);
            let cookie = response.header("set-cookie").and_then(|it| it.split(';').next());
            return cookie.unwrap_or_default().to_owned();
        }
        turn += 1;
    }
}

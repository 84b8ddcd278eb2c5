//! Registers schemas through the HTTP ports of random nodes, and reads them back by id after the faults.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;

use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::actor::Actor;
use super::run::Run;
use super::topics;
use crate::oracle::Checked;
use crate::oracle::schemas::Schemas;

const CHECK: &str = "liveness/register-schema";

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let schemas = Rc::new(RefCell::new(Schemas::default()));
    // The first registration creates the registry's topic.
    let mut actor = Actor::new(run, CHECK, "first schema registration".to_owned(), []);
    let id = register(&mut actor, run.nodes()[0].http, "s0").await;
    schemas.borrow_mut().registered(id, "s0")?;
    let partitions = topics::describe(&mut actor, "__jangbu_schemas").await;
    for node in &run.nodes()[..3] {
        let name = format!("schema registration through node {}", node.id);
        let actor = Actor::new(run, CHECK, name, &partitions).through(node.id);
        run.spawn(register_all(actor, node.http, Rc::clone(&schemas)));
    }
    Ok(())
}

async fn register_all(
    mut actor: Actor,
    address: SocketAddr,
    schemas: Rc<RefCell<Schemas>>,
) -> Checked {
    let run = Rc::clone(&actor.run);
    let (mut ids, mut number) = (Vec::new(), 0);
    while !run.is_healed() {
        // The actors' sequences overlap, so some schemas are registered through several nodes.
        number += run.draw(1..4);
        let name = format!("s{number}");
        let id = register(&mut actor, address, &name).await;
        schemas.borrow_mut().registered(id, &name)?;
        ids.push(id);
        run.pause(1000..4000).await;
    }
    for id in ids {
        let properties = read(&mut actor, address, id).await;
        schemas.borrow().read(id, properties["name"].as_str())?;
    }
    Ok(())
}

pub(super) async fn register(actor: &mut Actor, address: SocketAddr, name: &str) -> i64 {
    let path = format!("/registry/subjects/{name}/versions");
    // Only the metadata tells the schemas apart, so the oracle also notices if that is lost.
    let body = json!({"schema": "\"int\"", "metadata": {"properties": {"name": name}}});
    loop {
        let began = Instant::now();
        let response = actor.client.http(address, &path, Some(&body)).await;
        if let Some(id) = response.and_then(|response| response.json()["id"].as_i64()) {
            actor.completed(began);
            return id;
        }
    }
}

/// The metadata properties of the schema with this id, or null.
pub(super) async fn read(actor: &mut Actor, address: SocketAddr, id: i64) -> Json {
    loop {
        let response =
            actor.client.http(address, &format!("/registry/schemas/ids/{id}"), None).await;
        if let Some(response) = response.filter(|response| matches!(response.status, 200 | 404)) {
            return response.json()["metadata"]["properties"].clone();
        }
    }
}

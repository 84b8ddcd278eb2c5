//! Produce through the HTTP ports of random nodes. Each record is sent once, so only a relaying node can duplicate it.

use std::net::SocketAddr;
use std::rc::Rc;

use serde_json::json;
use tokio::time::Instant;

use super::actor::Actor;
use super::run::Run;
use super::topics;
use crate::client::Partition;
use crate::oracle::Checked;

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let partition = topics::create(run, topics::placed(run, "http", 1)).await.remove(0);
    for node in &run.nodes()[..3] {
        let name = format!("producer of {partition} through node {}", node.id);
        let actor = Actor::new(run, "liveness/http-produce", name, [&partition]).through(node.id);
        run.spawn(produce(actor, partition.clone(), node.http));
    }
    Ok(())
}

async fn produce(mut actor: Actor, partition: Partition, address: SocketAddr) -> Checked {
    let run = Rc::clone(&actor.run);
    let path = format!("/api/v1/topics/{}/records", partition.topic);
    while !run.is_healed() {
        let (began, value) = (Instant::now(), run.single_record(&partition));
        let body = json!({"records": [{"value": {"format": "text", "data": value.to_string()}}]});
        let Some(response) = actor.client.http(address, &path, Some(&body)).await else { continue };
        let response = response.json();
        if let Some(offset) = response["results"][0]["offset"].as_i64() {
            run.log(&partition).stored(offset, value)?;
            actor.completed(began);
        } else if response["error"]["code"].as_str().is_some_and(|code| code != "timeout") {
            run.log(&partition).refused(value)?;
        }
        run.pause(500..3000).await;
    }
    Ok(())
}

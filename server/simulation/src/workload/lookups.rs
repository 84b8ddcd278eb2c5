//! Key lookups in a partition that is being written: at its leader, and forwarded from the HTTP ports of random nodes.

use std::net::SocketAddr;
use std::rc::Rc;

use tokio::time::Instant;

use super::actor::Actor;
use super::run::Run;
use super::{produce, topics};
use crate::client::records::{KEYS, Value};
use crate::client::{Client, Partition};
use crate::oracle::Checked;

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let configs = vec![topics::config("jangbu.key.index", "true")];
    let partition =
        topics::create(run, topics::placed(run, "keys", 1).with_configs(configs)).await.remove(0);
    produce::attach(run, &partition);
    let actor = |name| Actor::new(run, "liveness/lookup", name, [&partition]);
    run.spawn(look_up(actor(format!("lookup in {partition}")), partition.clone(), None));
    for node in &run.nodes()[..3] {
        let actor = actor(format!("lookup in {partition} through node {}", node.id));
        run.spawn(look_up(actor.through(node.id), partition.clone(), Some(node.http)));
    }
    Ok(())
}

async fn look_up(mut actor: Actor, partition: Partition, http: Option<SocketAddr>) -> Checked {
    let run = Rc::clone(&actor.run);
    loop {
        let (began, is_last, key) = (Instant::now(), run.is_healed(), run.draw(0..KEYS));
        let latest = run.log(&partition).latest(key);
        let response = match http {
            Some(address) => over_http(&mut actor.client, address, &partition, key).await,
            None => actor.client.look_up(&partition, key).await.ok(),
        };
        let Some(found) = response else { continue };
        run.log(&partition).looked_up(key, latest, found)?;
        actor.completed(began);
        if is_last {
            return Ok(());
        }
        run.pause(200..3000).await;
    }
}

/// `None` if the lookup fails, and `Some(None)` if the key has no record.
async fn over_http(
    client: &mut Client,
    address: SocketAddr,
    partition: &Partition,
    key: u32,
) -> Option<Option<(i64, Value)>> {
    let path = format!("/topics/{}/keys/{key}", partition.topic);
    let response = client.http(address, &path, None).await?;
    match response.status {
        200 => {
            let offset = response.header("x-jangbu-offset")?.parse().ok()?;
            Some(Some((offset, Value::parse(response.body.as_bytes()))))
        }
        // Without the header, it is the topic that the node does not know.
        404 => response.header("x-jangbu-high-watermark").map(|_| None),
        _ => None,
    }
}

//! Lets the HTTP API run `jangbu group redrive` and `jangbu key delete`, with a client that acts as the API's caller.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use jangbu_cli::Brokers;
use jangbu_cli::redrive::RedriveArgs;
use jangbu_client::in_process::{self, Halves, InProcess, Reply};
use jangbu_client::{Client, ClusterHealth, Config, Security};
use jangbu_records::key;
use jangbu_server::erasure::{self, Job};
use jangbu_server::redrive::{self, Redrive, Running, Tunnel};
use jangbu_terminal::explain::client_error;
use serde_json::Value;

/// No broker advertises it, so it leads to this node.
const BOOTSTRAP: &str = "bootstrap.invalid:1";

pub(crate) fn install() {
    redrive::install(run_redrive);
    erasure::install(delete_key);
}

fn run_redrive(
    tunnel: Tunnel,
    group: String,
    options: Redrive,
    stopped: Arc<AtomicBool>,
) -> Running {
    let Redrive { from, limit, only_group, dry_run, expected_scope } = options;
    let (trust_letters, brokers) = (false, Brokers::default());
    let args = RedriveArgs { group, from, limit, only_group, trust_letters, dry_run, brokers };
    let (config, security) = settings(tunnel);
    with_error_code(async move {
        let client = Client::connect_with(config, security).await?;
        jangbu_records::redrive::run_quietly(&client, &args, expected_scope.as_deref(), stopped)
            .await
    })
}

fn delete_key(tunnel: Tunnel, job: Job) -> Running {
    let Job { topic, topic_id, forms, dry_run, search_time } = job;
    let (topic_id, search_time) = (Some(topic_id), Some(search_time));
    let request = key::Request { topic, topic_id, forms, dry_run, search_time };
    let (config, security) = settings(tunnel);
    with_error_code(async move {
        let client = Client::connect_with(config.clone(), security.clone()).await?;
        let health = Box::pin(async { ClusterHealth::fetch_with(&config, &security).await.ok() });
        Ok(serde_json::to_value(key::delete(&client, &request, health).await?)?)
    })
}

fn settings(tunnel: Tunnel) -> (Config, Security) {
    let config = Config::for_brokers(BOOTSTRAP).with_client_id("jangbu-http");
    (config, in_process::security(Arc::new(Via(tunnel))))
}

fn with_error_code(
    running: impl Future<Output = anyhow::Result<Value>> + Send + 'static,
) -> Running {
    Box::pin(async move {
        running.await.map_err(|error| {
            let code = client_error(&error).and_then(jangbu_client::Error::code);
            (code.map_or(0, |code| code.code()), format!("{error:#}"))
        })
    })
}

struct Via(Tunnel);

impl InProcess for Via {
    fn connect(&self) -> Reply<'_, io::Result<Halves>> {
        self.connect_to(BOOTSTRAP)
    }

    fn connect_to<'a>(&'a self, address: &'a str) -> Reply<'a, io::Result<Halves>> {
        let (reader, writer) = tokio::io::split(self.0.connect(address));
        let halves: Halves = (Box::new(reader), Box::new(writer));
        Box::pin(async { Ok(halves) })
    }

    fn registry<'a>(&'a self, _: &'a str, _: &'a str, _: Bytes) -> Reply<'a, (u16, Bytes)> {
        Box::pin(async { (404, Bytes::new()) })
    }

    fn verify_password<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, Option<bool>> {
        Box::pin(async { None })
    }
}

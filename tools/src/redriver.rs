//! Lets the HTTP API run `jangbu group redrive`, with a client that acts as the API's caller.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use jangbu_cli::Brokers;
use jangbu_cli::redrive::RedriveArgs;
use jangbu_client::in_process::{self, Halves, InProcess, Reply};
use jangbu_client::{Client, Config};
use jangbu_server::redrive::{self, Redrive, Running, Tunnel};
use jangbu_terminal::explain::client_error;

/// No broker advertises it, so it leads to this node.
const BOOTSTRAP: &str = "bootstrap.invalid:1";

pub(crate) fn install() {
    redrive::install(run);
}

fn run(tunnel: Tunnel, group: String, options: Redrive, stopped: Arc<AtomicBool>) -> Running {
    let Redrive { from, limit, only_group, dry_run } = options;
    let (trust_letters, brokers) = (false, Brokers::default());
    let args = RedriveArgs { group, from, limit, only_group, trust_letters, dry_run, brokers };
    let running = async move {
        let config = Config::for_brokers(BOOTSTRAP).with_client_id("jangbu-http");
        let client =
            Client::connect_with(config, in_process::security(Arc::new(Via(tunnel)))).await?;
        jangbu_records::redrive::run_quietly(&client, &args, stopped).await
    };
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

//! `jangbu table resume`: accepts a table's gaps or its stop, in its destination or through the broker that keeps it.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use jangbu_cli::table::TableResumeArgs;
use jangbu_client::{Client, ConfigChange, ConfigResource};
use jangbu_connection::connect;
use jangbu_diagnostics::table::{TableState, TableStatus};
use jangbu_tables::Settings;
use jangbu_terminal::explain::Late;
use jangbu_terminal::meter::Meter;
use jangbu_terminal::output::say;
use jangbu_terminal::progress::Unit;
use serde_json::json;

use super::status::{self, POLL, problem};
use super::{destination, explain};
use crate::restore::metered;

/// The topic config that tells a broker to resume.
const CONFIG: &str = "jangbu.table.resume";
/// How long the broker may take.
const WAIT: Duration = Duration::from_secs(60);

pub(super) async fn run(args: &TableResumeArgs, json: bool) -> anyhow::Result<()> {
    let topic = &args.topic;
    let destination = destination::open(&args.destination, topic)?;
    let client = connect(&args.brokers).await?;
    let next = if destination.is_some() { "; `jangbu table sync` continues it" } else { "" };
    let resume = async {
        let Some(destination) = destination else { return hosted(&client, topic).await };
        let table = destination::existing(client, destination, Settings::new(topic)).await?;
        table.resume().await.map_err(explain)
    };
    let resumed =
        metered(Meter::new("resuming the table", Unit::Records), || (0, 0), resume).await?;
    let text = match resumed {
        true => format!("resumed the table of {topic}{next}"),
        false => format!("the table of {topic} is not stopped and has no gap"),
    };
    say(json, &text, json!({ "topic": topic, "resumed": resumed }))
}

/// Returns whether there was anything to resume from, once the table runs again.
async fn hosted(client: &Client, topic: &str) -> anyhow::Result<bool> {
    let before = status_of(client, topic).await?;
    let Some(token) = &before.resume_token else {
        // Its broker may not have seen a stop yet.
        let is_known = !matches!(before.state, TableState::Starting | TableState::Failing);
        ensure!(is_known, "nothing was resumed, since {}", problem(&before));
        return Ok(false);
    };
    let change = [ConfigChange::set(CONFIG, token.as_str())];
    client.alter_configs(&ConfigResource::Topic(topic.to_owned()), &change).await?;
    let began = Instant::now();
    loop {
        let now = status_of(client, topic).await?;
        match now.state {
            TableState::Current | TableState::Behind => return Ok(true),
            TableState::Gap | TableState::Stopped if now.resume_token != before.resume_token => {
                bail!("after resuming, {}", problem(&now))
            }
            _ if began.elapsed() >= WAIT => bail!(Late(format!(
                "the request is stored, but after {} s {}",
                WAIT.as_secs(),
                problem(&now)
            ))),
            _ => tokio::time::sleep(POLL).await,
        }
    }
}

async fn status_of(client: &Client, topic: &str) -> anyhow::Result<TableStatus> {
    Ok(status::hosted(client, Some(topic)).await?.swap_remove(0))
}

//! `jangbu config`: the settings of topics, brokers and groups.

pub mod ignored;

use anyhow::bail;
use futures_util::future::LocalBoxFuture;
use jangbu_cli::Brokers;
use jangbu_cli::config::{ConfigCommand, Consent, DescribeArgs, Kind, Of};
use jangbu_cli::values::without_units;
use jangbu_client::{Broker, Client, ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use jangbu_connection::connect;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::output;
use serde_json::json;

use crate::acl::slips::resembles_default;
use crate::guard;

/// Runs one of the config commands.
pub fn run(command: &ConfigCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &ConfigCommand, json: bool) -> anyhow::Result<()> {
    match command {
        ConfigCommand::Describe(args) => describe(args, json).await,
        ConfigCommand::Set(args) => {
            let configs = without_units(&args.configs)?;
            let changes = configs.iter().map(|(name, value)| ConfigChange::set(name, value));
            if resembles_default(&args.of.name) {
                let warning = format!(
                    "{} is taken as a literal name; set the defaults with `jangbu config set broker every`",
                    args.of.name
                );
                output::labelled("warning", &warning, json);
            }
            change(&args.brokers, &args.of, changes.collect(), &args.consent, json).await
        }
        ConfigCommand::Delete(args) => {
            let changes = args.configs.iter().map(ConfigChange::delete).collect();
            change(&args.brokers, &args.of, changes, &args.consent, json).await
        }
    }
}

async fn resource(client: &Client, of: &Of) -> anyhow::Result<ConfigResource> {
    Ok(match (of.kind, of.name.as_str()) {
        (Kind::Topic, name) => ConfigResource::Topic(name.to_owned()),
        (Kind::Group, name) => ConfigResource::Group(name.to_owned()),
        (Kind::Broker, "every") => ConfigResource::EveryBroker,
        (Kind::Broker, name) => {
            let brokers = client.describe_cluster().await?.brokers;
            let named = |broker: &Broker| name.parse() == Ok(broker.id.0);
            match brokers.iter().find(|broker| named(broker)) {
                Some(broker) => ConfigResource::Broker(broker.id),
                None => bail!(NotFound(format!(
                    "broker {name} does not exist; use an id from `jangbu cluster status`, or `every`"
                ))),
            }
        }
    })
}

/// The source as the table shows it.
fn source_label(entry: &ConfigEntry) -> &'static str {
    match entry.source {
        ConfigSource::Own => "override",
        ConfigSource::EveryBroker => "cluster default",
        ConfigSource::Static => "static",
        _ => source(entry),
    }
}

/// The source as `--json` reports it. Scripts depend on these values.
fn source(entry: &ConfigEntry) -> &'static str {
    match entry.source {
        ConfigSource::Own => "own",
        ConfigSource::EveryBroker => "every broker",
        ConfigSource::Static => "start",
        ConfigSource::Default => "default",
        _ => "other",
    }
}

async fn describe(args: &DescribeArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let of = resource(&client, &args.of).await?;
    let mut configs = client.configs(&of).await?;
    configs.retain(|entry| args.all || entry.source != ConfigSource::Default);
    configs.sort_by(|a, b| a.name.cmp(&b.name));
    let set = configs.iter().filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)));
    ignored::warn(&client, &of, &set.collect::<Vec<_>>(), json).await;
    if json {
        for entry in &configs {
            output::json_line(&json!({
                "name": entry.name,
                "value": entry.value,
                "source": source(entry),
                "read_only": entry.is_read_only,
            }))?;
        }
        return Ok(());
    }
    if configs.is_empty() {
        output::note("no overrides are set; use --all to show defaults");
        return Ok(());
    }
    let row = |entry: &ConfigEntry| {
        let value = entry.value.clone().unwrap_or_else(|| "(hidden)".to_owned());
        let fixed = if entry.is_read_only { "yes" } else { "" };
        vec![entry.name.clone(), value, source_label(entry).to_owned(), fixed.to_owned()]
    };
    let rows: Vec<_> = configs.iter().map(row).collect();
    Ok(output::table(&["NAME", "VALUE", "SOURCE", "READ-ONLY"], &rows)?)
}

async fn change(
    brokers: &Brokers,
    of: &Of,
    changes: Vec<ConfigChange>,
    consent: &Consent,
    json: bool,
) -> anyhow::Result<()> {
    let client = connect(brokers).await?;
    let resource = resource(&client, of).await?;
    let check = async {
        if consent.dry_run || guard::configs::is_guarded(&changes) {
            client.validate_configs(&resource, &changes).await?;
        }
        anyhow::Ok(guard::configs::of_edits(&client, &resource, &changes).await)
    };
    if !guard::permits(consent, check, json).await? {
        return Ok(());
    }
    client.alter_configs(&resource, &changes).await?;
    let set = changes.iter().filter_map(|change| match change {
        ConfigChange::Set { name, value } => Some((name.clone(), value.clone())),
        ConfigChange::Delete { .. } => None,
    });
    ignored::warn(&client, &resource, &set.collect::<Vec<_>>(), json).await;
    for change in &changes {
        let (name, value) = match change {
            ConfigChange::Set { name, value } => (name, Some(value)),
            ConfigChange::Delete { name } => (name, None),
        };
        if json {
            output::json_line(&json!({ "name": name, "value": value }))?;
            continue;
        }
        output::line(&match value {
            Some(value) => format!("set {name} to {value}"),
            None => format!("removed the override of {name}"),
        })?;
    }
    Ok(())
}

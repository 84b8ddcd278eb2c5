//! `jangbu link reverse`: promotes a link, and creates its reverse on the former source.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, bail};
use jangbu_base::config::links::check;
use jangbu_base::protocol::link_findings::check_waivers;
use jangbu_cli::link::ReverseArgs;
use jangbu_client::{Client, Config, Error, Position, TopicPartition, links};
use jangbu_connection::{clusters, connect};
use jangbu_terminal::explain::{BadInput, NotFound};
use jangbu_terminal::output::{self, counted, say};
use jangbu_terminal::stop;
use jangbu_wire::protobuf::links::request::Action;
use jangbu_wire::protobuf::links::{Handover, Request, Spec, State, Status};
use serde_json::json;

use super::{only, repeat, request, send, send_to, show};

const FORMER: &str = "the former source reports: ";

pub(super) async fn run(args: &ReverseArgs, json: bool) -> anyhow::Result<()> {
    tokio::select! {
        biased;
        () = stop::asked() => bail!(
            "interrupted; this cluster may be writable while the former source does not mirror it, so run the command again"
        ),
        done = Box::pin(reverse(args, json)) => done,
    }
}

async fn reverse(args: &ReverseArgs, json: bool) -> anyhow::Result<()> {
    let (name, patience) = (&args.link.name, Duration::from_millis(args.timeout));
    check_waivers(&args.waive).map_err(BadInput)?;
    let own = connect(&args.link.brokers).await?;
    let described = repeat(&own, &request(Action::Describe, name), patience, json).await;
    let described = described.map_err(|error| match error.downcast() {
        Ok(NotFound(reason)) => NotFound(format!(
            "{reason}; if it has been reversed, the former source has it now: run `jangbu link status` there"
        ))
        .into(),
        Err(error) => error,
    })?;
    if let Some(former) = &described.reversed {
        let (source, id) = (show::source(former), &former.source_cluster_id);
        let text = format!("link {name} is already reversed; run `jangbu link status` on {source}");
        let value = json!({ "link": name, "source": source, "source_cluster_id": id, "already_reversed": true });
        return say(json, &output::visible(&text), value);
    }
    let link = only(&described)?;
    let old = link.spec.clone().unwrap_or_default();
    let former = former_source(args, &old.source, &link.source_cluster_id)
        .await
        .context(match args.source_cluster.is_some() || args.source_config.is_some() {
            true => "on the former source",
            false => "on the former source, which gets no login without --source-cluster or --source-config",
        })?;
    let cluster = own.describe_cluster().await?;
    let advertised = cluster.brokers.into_iter().map(|broker| broker.address);
    let spec = Spec {
        source: args.address.clone().unwrap_or_else(|| Vec::from_iter(advertised).join(",")),
        credentials: args.credentials.clone().unwrap_or_default(),
        registry: String::new(),
        replication_factor: 0,
        waivers: args.waive.clone(),
        ..old.clone()
    };
    check(name, &spec).map_err(BadInput)?;
    let mut asked = Request {
        spec: Some(spec),
        validates_only: true,
        sets_aside: args.set_aside,
        source_cluster_id: cluster.cluster_id,
        ..request(Action::Replace, name)
    };
    // Nothing changes here unless the former source can follow.
    send_to(&former, FORMER, &asked, patience, json).await.context("on the former source")?;
    check_no_writer(&former, link).await.context("on the former source")?;
    let (handover, waivers) = (Some(Handover::default()), args.waive.clone());
    let promote = Request { handover, waivers, ..request(Action::Promote, name) };
    let mut promoted = send(&own, &promote, patience, json).await?;
    asked.handover = promoted.handover.take();
    asked.adoptions = only(&promoted)?.topics.clone();
    (asked.validates_only, asked.discards_diverged) = (false, args.discard_diverged);
    let reversed = send_to(&former, FORMER, &asked, patience, json).await;
    let reversed = reversed.context("this cluster is writable, but the former source does not mirror it until the command is repeated")?;
    let topics = counted(only(&reversed)?.topics.len(), "topic");
    repeat(&own, &Request { is_reversed: true, ..request(Action::Delete, name) }, patience, json)
        .await?;
    let source = output::visible(&old.source);
    let text = format!("{source} now mirrors {topics} of this cluster, through its link {name}");
    say(json, &text, show::outcome(name, &reversed))
}

async fn former_source(
    args: &ReverseArgs,
    source: &str,
    cluster_id: &str,
) -> anyhow::Result<Client> {
    let named = args.source_cluster.as_deref().unwrap_or(source);
    let (brokers, security) = clusters::compared(named, args.source_config.as_deref())?;
    let client =
        Client::connect_with(Config::for_brokers(&brokers).with_client_id("jangbu"), security)
            .await?;
    if client.describe_cluster().await?.cluster_id != cluster_id {
        bail!(
            "it is another cluster than the link's source; check --source-cluster, or if the source was rebuilt, delete this link, and create one there"
        );
    }
    match links::manage(&client, &request(Action::Describe, "")).await {
        Err(Error::Unsupported { .. }) => {
            bail!("it has no links: only a link between jangbu clusters can be reversed")
        }
        described => Ok(described.map(|_| client)?),
    }
}

/// Fails if another link writes one of the topics, or if one has an open transaction. The reversal would abort that, although its
/// producer may still commit it.
async fn check_no_writer(former: &Client, link: &Status) -> anyhow::Result<()> {
    let mut names: BTreeSet<_> = link.topics.iter().map(|topic| topic.name.clone()).collect();
    // An interrupted reversal has made mirrors of some.
    for other in links::manage(former, &request(Action::Describe, "")).await?.links {
        for topic in other.topics.iter().filter(|it| it.state() != State::Promoted) {
            if names.remove(&topic.name) && other.name != link.name {
                let (topic, other) = (output::visible(&topic.name), output::visible(&other.name));
                bail!("topic {topic} is still copied by link {other}; promote that link first");
            }
        }
    }
    let topics = former.list_topics().await?;
    let places = topics.iter().filter(|topic| names.contains(&topic.name)).flat_map(|topic| {
        (0..)
            .zip(&topic.partitions)
            .map(|(index, _)| TopicPartition::new(topic.name.clone(), index))
    });
    let places: Vec<_> = places.collect();
    if places.is_empty() {
        return Ok(());
    }
    // In this order, records that arrive in between do not look like a transaction.
    let ends = former.offsets(&places, Position::Latest).await?;
    for (place, first) in former.stable_offsets(&places).await? {
        if ends.get(&place) > Some(&first) {
            bail!(
                "{place} has an open transaction, from offset {first}; stop its producer, and wait until it ends or use `jangbu txn abort`"
            );
        }
    }
    Ok(())
}

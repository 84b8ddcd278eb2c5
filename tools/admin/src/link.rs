//! `jangbu link`: creates, promotes and reverses cluster links. The nodes do the work, so every command can be repeated.

mod reverse;
mod show;

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use futures_util::future::LocalBoxFuture;
use jangbu_base::config::links::check;
use jangbu_cli::link::{CreateArgs, CutArgs, LinkCommand, Named, Part};
use jangbu_client::{Client, Error, ErrorCode, links};
use jangbu_connection::connect;
use jangbu_terminal::explain::{BadInput, Late, NotFound};
use jangbu_terminal::incomplete;
use jangbu_terminal::output::{self, counted, say};
use jangbu_wire::protobuf::links::request::Action;
use jangbu_wire::protobuf::links::{Request, Response, Spec, Status};
use serde_json::json;

/// How long a command without `--timeout` repeats its request.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);

/// Runs one of the link commands.
pub fn run(command: &LinkCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &LinkCommand, json: bool) -> anyhow::Result<()> {
    match command {
        LinkCommand::Create(args) => create(args, json).await,
        LinkCommand::Status { name, partitions, brokers } => {
            let asked = request(Action::Describe, name.as_deref().unwrap_or_default());
            let links = send(&connect(brokers).await?, &asked, PATIENCE, json).await?.links;
            Ok(show::status(&links, name.is_some(), *partitions, json)?)
        }
        LinkCommand::Pause(link) => switch(link, &[], Action::Pause, "paused", json).await,
        LinkCommand::Resume { link, topic } => {
            switch(link, topic, Action::Resume, "resumed", json).await
        }
        LinkCommand::Promote(args) => cut(args, Action::Promote, json).await,
        LinkCommand::Failover(args) => cut(args, Action::FailOver, json).await,
        LinkCommand::Reverse(args) => reverse::run(args, json).await,
        LinkCommand::Delete { link: Named { name, brokers }, force } => {
            let client = connect(brokers).await?;
            if *force {
                send(&client, &request(Action::FailOver, name), PATIENCE, json).await?;
            }
            send(&client, &request(Action::Delete, name), PATIENCE, json).await?;
            say(
                json,
                &format!("deleted link {name}; its topics are kept"),
                json!({ "deleted": name }),
            )
        }
    }
}

/// A request about one link.
pub fn request(action: Action, name: &str) -> Request {
    Request { action: action.into(), name: name.to_owned(), ..Request::default() }
}

/// Repeats a request while it may still succeed, and prints why, and its warnings.
///
/// # Errors
/// The broker's refusal, or its last reason once `patience` has passed.
pub async fn send(
    client: &Client,
    request: &Request,
    patience: Duration,
    json: bool,
) -> anyhow::Result<Response> {
    send_to(client, "", request, patience, json).await
}

/// Whether a broker's warning says that a part of the request was not done. Brokers send no kind with it. A failover needs
/// no check of the source, and a new link continues that check by itself.
fn is_unfinished(request: &Request, message: &str) -> bool {
    message.starts_with("some group offsets have not been adjusted")
        || (request.action == i32::from(Action::CheckPromote)
            && message.starts_with("the source was not checked completely"))
}

/// `side` precedes each warning, in which "here" is that cluster.
async fn send_to(
    client: &Client,
    side: &str,
    request: &Request,
    patience: Duration,
    json: bool,
) -> anyhow::Result<Response> {
    let (started, mut shown) = (Instant::now(), String::new());
    loop {
        let error = match links::manage(client, request).await {
            Ok(response) => {
                for message in &response.warnings {
                    let text = output::visible(&format!("{side}{message}"));
                    match is_unfinished(request, message) {
                        true => incomplete::report(&text, json),
                        false => output::warning(&text, json),
                    }
                }
                return Ok(response);
            }
            Err(error) => error,
        };
        let reason = output::visible(&match &error {
            Error::Broker { message: Some(message), .. } => message.clone(),
            error => error.to_string(),
        });
        match error.code() {
            Some(ErrorCode::ResourceNotFound) => bail!(NotFound(reason)),
            Some(ErrorCode::PolicyViolation) => {
                bail!("link {}: {reason}", output::visible(&request.name))
            }
            _ if !error.is_retriable() => return Err(error.into()),
            _ if started.elapsed() >= patience => {
                bail!(Late(format!("{reason}; run the command again to continue")))
            }
            _ if reason != shown => output::labelled("waiting", &reason, json),
            _ => {}
        }
        shown = reason;
        tokio::time::sleep(PAUSE).await;
    }
}

fn only(response: Response) -> anyhow::Result<Status> {
    response.links.into_iter().next().context("the broker returned no link")
}

async fn create(args: &CreateArgs, json: bool) -> anyhow::Result<()> {
    let Named { name, brokers } = &args.link;
    let mut spec = Spec {
        source: args.source.clone(),
        credentials: args.credentials.clone().unwrap_or_default(),
        topics: args.topic.clone(),
        exclude_topics: args.exclude_topic.clone(),
        groups: args.group.clone(),
        exclude_groups: args.exclude_group.clone(),
        skips_groups: args.skip.contains(&Part::Groups),
        skips_acls: args.skip.contains(&Part::Acls),
        skips_schemas: args.skip.contains(&Part::Schemas),
        registry: args.registry.clone().unwrap_or_default(),
        rate_bytes: args.rate.unwrap_or(0) as u64,
        replication_factor: args.replication_factor.unwrap_or(0).into(),
        retention_min_ms: args.min_retention.unwrap_or(0),
    };
    // Before it is sent, because a wrong address may hold a password.
    check(name, &spec).map_err(BadInput)?;
    let client = connect(brokers).await?;
    if args.replace && args.min_retention.is_none() {
        // The mirrors may have the last copy of what the source has deleted.
        let old = match send(&client, &request(Action::Describe, name), PATIENCE, json).await {
            Err(error) if error.is::<NotFound>() => None,
            described => only(described?)?.spec,
        };
        spec.retention_min_ms = old.map_or(0, |old| old.retention_min_ms);
    }
    let action = if args.replace { Action::Replace } else { Action::Create };
    let asked = Request { spec: Some(spec), ..request(action, name) };
    let link = only(send(&client, &asked, PATIENCE, json).await?)?;
    let topics = counted(link.topics.len(), "topic");
    say(
        json,
        &format!(
            "link {name} mirrors {topics} of {}; see `jangbu link status {name}`",
            args.source
        ),
        show::json(&link),
    )
}

async fn switch(
    Named { name, brokers }: &Named,
    topics: &[String],
    action: Action,
    done: &str,
    json: bool,
) -> anyhow::Result<()> {
    let asked = Request { topics: topics.to_vec(), ..request(action, name) };
    let link = only(send(&connect(brokers).await?, &asked, PATIENCE, json).await?)?;
    say(json, &format!("{done} link {name}"), show::json(&link))
}

async fn cut(args: &CutArgs, action: Action, json: bool) -> anyhow::Result<()> {
    let asked = Request { topics: args.topic.clone(), ..request(action, &args.link.name) };
    let (client, patience) =
        (connect(&args.link.brokers).await?, Duration::from_millis(args.timeout));
    if !args.dry_run {
        let link = only(send(&client, &asked, patience, json).await?)?;
        return Ok(show::cuts(&link, action == Action::FailOver, json)?);
    }
    let action =
        if action == Action::Promote { Action::CheckPromote } else { Action::CheckFailOver };
    let mut response =
        send(&client, &Request { action: action.into(), ..asked }, patience, json).await?;
    let refusals = std::mem::take(&mut response.refusals);
    show::dry_run(&only(response)?, &refusals, json)?;
    ensure!(
        refusals.is_empty(),
        "the promotion would be refused: {}",
        output::visible(&refusals[0])
    );
    Ok(())
}

//! `jangbu link`: creates, promotes and reverses cluster links. The nodes do the work, so every command can be repeated.

mod reverse;
mod show;

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use futures_util::future::LocalBoxFuture;
use jangbu_base::config::links::check;
use jangbu_base::protocol::link_findings::{check_waivers, sentence};
use jangbu_cli::link::{CreateArgs, CutArgs, LinkCommand, Named, Part};
use jangbu_client::{Client, Error, ErrorCode, links};
use jangbu_connection::connect;
use jangbu_terminal::explain::{BadInput, Late, NotFound};
use jangbu_terminal::incomplete;
use jangbu_terminal::output::{self, counted, say};
use jangbu_wire::protobuf::links::finding::{Cause, Severity};
use jangbu_wire::protobuf::links::request::Action;
use jangbu_wire::protobuf::links::{Finding, Request, Response, Spec, Status};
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
        LinkCommand::Promote { cut: args, group, keep_group } => {
            if let Some(both) = group.iter().find(|it| keep_group.contains(it)) {
                bail!(BadInput(format!("both --group and --keep-group name {both}")));
            }
            let action = if args.dry_run { Action::CheckPromote } else { Action::Promote };
            let (groups, kept_groups) = (group.clone(), keep_group.clone());
            cut(args, Request { groups, kept_groups, ..request(action, &args.link.name) }, json)
                .await
        }
        LinkCommand::Failover(args) => {
            let action = if args.dry_run { Action::CheckFailOver } else { Action::FailOver };
            cut(args, request(action, &args.link.name), json).await
        }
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

/// Repeats a request while it may still succeed, and prints why, its warnings and its findings.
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

/// `side` precedes each warning, in which "here" is that cluster.
async fn send_to(
    client: &Client,
    side: &str,
    request: &Request,
    patience: Duration,
    json: bool,
) -> anyhow::Result<Response> {
    let mut response = repeat(client, request, patience, json).await?;
    if response.reversed.is_some() {
        bail!(NotFound(output::visible(response.error_message())));
    }
    let severity = Severity::Obstacle.into();
    let untyped = response.refusals.drain(..);
    response.obstacles.extend(untyped.map(|detail| Finding {
        detail,
        severity,
        ..Finding::default()
    }));
    let action = request.action();
    let is_dry_run = matches!(action, Action::CheckPromote | Action::CheckFailOver);
    let is_cut = matches!(action, Action::Promote | Action::FailOver);
    let findings = response.findings.iter().filter(|_| !is_dry_run && !request.validates_only);
    let findings =
        findings.map(|it| (sentence(it), is_cut && it.cause() == Cause::PendingHandover));
    for (text, is_unfinished) in
        response.warnings.iter().map(|it| (it.clone(), false)).chain(findings)
    {
        let text = output::visible(&format!("{side}{text}"));
        if is_unfinished { incomplete::report(&text, json) } else { output::warning(&text, json) }
    }
    // A reader that has closed the pipe must not hide a refusal.
    let shown = match json {
        true if is_dry_run || !response.obstacles.is_empty() => {
            output::json_line(&show::outcome(&request.name, &response))
        }
        false if is_dry_run => show::dry_run(&response),
        _ => Ok(()),
    };
    let refused = match action {
        Action::CheckPromote => "the promotion would be refused",
        Action::Promote => "the promotion is refused",
        _ => "the definition is refused",
    };
    let line = |it| format!("\n  {}", output::visible(&sentence(it)));
    let obstacles = String::from_iter(response.obstacles.iter().map(line));
    ensure!(obstacles.is_empty(), "link {}: {refused}:{obstacles}", output::visible(&request.name));
    Ok(shown.map(|()| response)?)
}

/// Returns what [`links::manage`] does, so the response may have obstacles.
async fn repeat(
    client: &Client,
    request: &Request,
    patience: Duration,
    json: bool,
) -> anyhow::Result<Response> {
    let (started, mut shown) = (Instant::now(), String::new());
    loop {
        let error = match links::manage(client, request).await {
            Ok(response) => return Ok(response),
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

fn only(response: &Response) -> anyhow::Result<&Status> {
    response.links.first().context("the broker returned no link")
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
        waivers: args.waive.clone(),
    };
    // Before it is sent, because a wrong address may hold a password.
    check(name, &spec).map_err(BadInput)?;
    let client = connect(brokers).await?;
    if args.replace && args.min_retention.is_none() {
        // The mirrors may have the last copy of what the source has deleted.
        let old = match send(&client, &request(Action::Describe, name), PATIENCE, json).await {
            Err(error) if error.is::<NotFound>() => None,
            described => described?.links.pop().and_then(|link| link.spec),
        };
        spec.retention_min_ms = old.map_or(0, |old| old.retention_min_ms);
    }
    let action = if args.replace { Action::Replace } else { Action::Create };
    let asked = Request { spec: Some(spec), ..request(action, name) };
    let created = send(&client, &asked, PATIENCE, json).await?;
    let (topics, source) = (counted(only(&created)?.topics.len(), "topic"), &args.source);
    let text = format!("link {name} mirrors {topics} of {source}; see `jangbu link status {name}`");
    say(json, &text, show::outcome(name, &created))
}

async fn switch(
    Named { name, brokers }: &Named,
    topics: &[String],
    action: Action,
    done: &str,
    json: bool,
) -> anyhow::Result<()> {
    let asked = Request { topics: topics.to_vec(), ..request(action, name) };
    let response = send(&connect(brokers).await?, &asked, PATIENCE, json).await?;
    say(json, &format!("{done} link {name}"), show::json(only(&response)?))
}

async fn cut(args: &CutArgs, mut asked: Request, json: bool) -> anyhow::Result<()> {
    check_waivers(&args.waive).map_err(BadInput)?;
    (asked.topics, asked.waivers) = (args.topic.clone(), args.waive.clone());
    let client = connect(&args.link.brokers).await?;
    let response = send(&client, &asked, Duration::from_millis(args.timeout), json).await?;
    match json {
        _ if args.dry_run => {}
        true => output::json_line(&show::outcome(&asked.name, &response))?,
        false => show::cuts(only(&response)?, asked.action() == Action::FailOver)?,
    }
    Ok(())
}

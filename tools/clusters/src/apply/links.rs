//! The section `links` of a cluster file: reads it, exports it, and plans and makes its changes.
//!
//! Invariant: a file never promotes a link, and never restarts a promoted one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jangbu_admin::link::{request, send};
use jangbu_base::config::links::{check, selects_topic};
use jangbu_base::config::{format_duration_ms, parse_bytes, parse_duration_ms};
use jangbu_base::protocol::link_findings::{check_waivers, sentence, waiver};
use jangbu_cli::apply::Kind;
use jangbu_cli::link::Part;
use jangbu_client::{Client, Error, ErrorCode, SecurityFailure, links};
use jangbu_wire::protobuf::links::request::Action as Ask;
use jangbu_wire::protobuf::links::{Finding, Request, Spec, State, Status};
use serde_json::{Value, json};

use super::document::{Checked, Node};
use super::file::ClusterFile;
use super::review::{Action, Field, Review};

const KEYS: [&str; 14] = [
    "name",
    "source",
    "credentials",
    "topics",
    "exclude_topics",
    "groups",
    "exclude_groups",
    "skip",
    "registry",
    "rate",
    "replication_factor",
    "min_retention",
    "waive",
    "paused",
];
const PARTS: [Part; 3] = [Part::Groups, Part::Acls, Part::Schemas];
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct Link {
    pub name: String,
    pub spec: Spec,
    /// `None` leaves that to `jangbu link pause`.
    is_paused: Option<bool>,
    line: usize,
}

pub(super) fn read(node: &Node) -> Checked<Link> {
    node.allow(&KEYS)?;
    let names = |key| {
        node.optional(key, |list| list.items().iter().map(Node::name).collect::<Checked<Vec<_>>>())
    };
    let skipped = |list: &Node| {
        list.items().iter().map(|it| it.choice("part", PARTS)).collect::<Checked<Vec<_>>>()
    };
    let skip = node.optional("skip", skipped)?.unwrap_or_default();
    let rate =
        node.optional("rate", |it| parse_bytes(it.text()?).map_err(|reason| it.wrong(reason)))?;
    // Without any name, all would be selected.
    if let Some(key) = ["topics", "groups"]
        .into_iter()
        .find(|key| node.get(key).is_some_and(|it| it.items().is_empty()))
    {
        return Err(node.require(key)?.wrong(format!("`{key}` is empty; omit it to select all")));
    }
    node.require("source")?;
    let spec = Spec {
        source: names("source")?.unwrap_or_default().join(","),
        credentials: node.optional("credentials", Node::name)?.unwrap_or_default(),
        topics: names("topics")?.unwrap_or_default(),
        exclude_topics: names("exclude_topics")?.unwrap_or_default(),
        groups: names("groups")?.unwrap_or_default(),
        exclude_groups: names("exclude_groups")?.unwrap_or_default(),
        skips_groups: skip.contains(&Part::Groups),
        skips_acls: skip.contains(&Part::Acls),
        skips_schemas: skip.contains(&Part::Schemas),
        registry: names("registry")?.unwrap_or_default().join(","),
        rate_bytes: rate.unwrap_or(0) as u64,
        replication_factor: node
            .optional("replication_factor", |it| it.integer(1, u16::MAX))?
            .unwrap_or(0)
            .into(),
        retention_min_ms: node
            .optional("min_retention", |it| {
                parse_duration_ms(it.text()?).map_err(|reason| it.wrong(reason))
            })?
            .unwrap_or(0),
        waivers: names("waive")?.unwrap_or_default(),
    };
    if let Some(waive) = node.get("waive") {
        check_waivers(&spec.waivers).map_err(|reason| waive.wrong(reason))?;
    }
    let name = node.require("name")?;
    check(name.text()?, &spec).map_err(|reason| name.wrong(reason))?;
    Ok(Link {
        name: name.name()?,
        spec,
        is_paused: node.optional("paused", Node::flag)?,
        line: name.line,
    })
}

/// A link's entry in a file. What has its default is null.
pub(super) fn entry(name: &str, spec: &Spec, is_paused: bool) -> Value {
    let text = |text: &String| Some(text.clone()).filter(|it| !it.is_empty());
    let list = |list: &[String]| Some(list.to_vec()).filter(|it| !it.is_empty());
    let skips = PARTS.iter().zip([spec.skips_groups, spec.skips_acls, spec.skips_schemas]);
    json!({
        "name": name,
        "source": spec.source,
        "credentials": text(&spec.credentials),
        "topics": list(&spec.topics),
        "exclude_topics": list(&spec.exclude_topics),
        "groups": list(&spec.groups),
        "exclude_groups": list(&spec.exclude_groups),
        "skip": list(&Vec::from_iter(skips.filter(|(_, skips)| *skips).map(|(part, _)| part.to_string()))),
        "registry": text(&spec.registry),
        "rate": Some(spec.rate_bytes).filter(|it| *it > 0),
        "replication_factor": Some(spec.replication_factor).filter(|it| *it > 0),
        "min_retention": Some(spec.retention_min_ms).filter(|it| *it > 0).map(format_duration_ms),
        "waive": list(&spec.waivers),
        "paused": is_paused.then_some(true),
    })
}

/// The cluster's links. `None` if it supports none, or the caller may not see them.
pub(super) async fn existing(client: &Client) -> Result<Option<Vec<Status>>, Error> {
    match links::manage(client, &request(Ask::Describe, "")).await {
        Err(Error::Unsupported { .. }) => Ok(None),
        Err(error) if error.security_failure() == Some(SecurityFailure::Authorization) => Ok(None),
        described => Ok(Some(described?.links)),
    }
}

/// The topics that belong to their link, and so not to a file.
pub(super) fn mirrors<'a>(links: impl IntoIterator<Item = &'a Status>) -> BTreeSet<String> {
    let topics = links.into_iter().flat_map(|link| &link.topics);
    topics
        .filter(|topic| topic.state() != State::Promoted)
        .map(|topic| topic.name.clone())
        .collect()
}

/// As [`sentence`], but a file has the key `waive` instead of a flag.
fn describe(finding: &Finding) -> String {
    let Some(waiver) = waiver(finding) else { return sentence(finding) };
    let Finding { detail, remedy, .. } = finding;
    format!("{detail}; {remedy} (to accept it, add {waiver:?} to `waive`)")
}

#[derive(Default)]
pub(super) struct Plan {
    requests: Vec<Request>,
    pub mirrors: BTreeSet<String>,
}

impl Plan {
    pub(super) async fn new(
        file: &ClusterFile,
        client: &Client,
        review: &mut Review,
    ) -> anyhow::Result<Self> {
        if file.links.is_none() && !review.options.prune.contains(&Kind::Topics) {
            return Ok(Self::default());
        }
        let Some(existing) = existing(client).await? else {
            if let Some(first) = file.links.iter().flatten().next() {
                review.refuse(
                    first.line,
                    "links need a jangbu cluster, and Alter on it; --skip links leaves them out",
                );
            }
            return Ok(Self::default());
        };
        let mut plan = Self { mirrors: mirrors(&existing), ..Self::default() };
        let Some(links) = &file.links else { return Ok(plan) };
        let mut existing: BTreeMap<_, _> = existing.iter().map(|link| (&link.name, link)).collect();
        for link in links {
            match existing.remove(&link.name) {
                Some(has) if has.is_ended => review.warn(
                    link.line,
                    format!("link {} is promoted; remove it from the file", link.name),
                ),
                has => {
                    let mut listed = file.topics.iter().flatten().map(|topic| &topic.name);
                    if let Some(topic) =
                        listed.find(|it| has.is_none() && selects_topic(&link.spec, &it.value))
                    {
                        let (name, link) = (&topic.value, &link.name);
                        review.warn(topic.line, format!("topic {name} is this cluster's own, so link {link} cannot mirror one of that name"));
                    }
                    plan.define(link, has, client, review).await?;
                }
            }
        }
        for (name, link) in existing {
            if !review.prunes(Kind::Links) {
                continue;
            } else if !mirrors([link]).is_empty() {
                review.conflict(
                    0,
                    format!("link {name} still has mirrors; promote it before it is pruned"),
                );
                continue;
            }
            review.change(Action::Delete, "link", name, Vec::new());
            plan.requests.push(request(Ask::Delete, name));
        }
        Ok(plan)
    }

    async fn define(
        &mut self,
        link: &Link,
        has: Option<&Status>,
        client: &Client,
        review: &mut Review,
    ) -> Result<(), Error> {
        let (name, was_paused) = (&link.name, has.is_some_and(|it| it.is_paused));
        let (old, is_paused) =
            (has.and_then(|it| it.spec.as_ref()), link.is_paused.unwrap_or(was_paused));
        let is_shorter = old.is_some_and(|old| link.spec.retention_min_ms < old.retention_min_ms);
        if is_shorter {
            let is_allowed = review.options.allow_shorter_retention;
            let what = format!("link {name} would get a shorter min_retention");
            if !review.confirms(link.line, what, is_allowed) {
                return Ok(());
            }
        }
        if old != Some(&link.spec) {
            let define = Request { spec: Some(link.spec.clone()), ..request(Ask::Replace, name) };
            match links::manage(client, &Request { validates_only: true, ..define.clone() }).await {
                Ok(checked) if checked.obstacles.is_empty() => {
                    let texts =
                        checked.warnings.into_iter().chain(checked.findings.iter().map(describe));
                    texts.for_each(|text| review.warn(link.line, text));
                }
                Ok(refused) => {
                    let refuse =
                        |it| review.refuse(link.line, format!("link {name}: {}", describe(it)));
                    refused.obstacles.iter().for_each(refuse);
                    return Ok(());
                }
                Err(error) if error.is_retriable() => return Err(error),
                Err(error) => {
                    review.needs_brokers |=
                        error.code() == Some(ErrorCode::InvalidReplicationFactor);
                    review.refuse(link.line, error);
                    return Ok(());
                }
            }
            self.requests.push(define);
        }
        if is_paused != was_paused {
            self.requests.push(request(if is_paused { Ask::Pause } else { Ask::Resume }, name));
        }
        let (from, to) = (
            old.map(|old| entry(name, old, was_paused)).unwrap_or_default(),
            entry(name, &link.spec, is_paused),
        );
        let text = |value: &Value| {
            (!value.is_null())
                .then(|| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        };
        let changed = KEYS[1..].iter().filter(|key| from[key] != to[key]);
        let fields = changed.map(|key| Field::new(key, text(&from[key]), text(&to[key]))).collect();
        review.change(
            if has.is_some() { Action::Update } else { Action::Create },
            "link",
            name,
            fields,
        );
        Ok(())
    }

    pub(super) async fn execute(&self, client: &Client) -> anyhow::Result<()> {
        for request in &self.requests {
            send(client, request, PATIENCE, false).await?;
        }
        Ok(())
    }
}

//! What a cluster file declares, and the checks that need no cluster. Each entry reports its first mistake.
//!
//! A section that the file lacks is `None`: it is neither read from the cluster nor pruned.

pub(super) mod access;
pub(super) mod schemas;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use aws_lc_rs::digest;
use jangbu_base::config::kafka::broker_config;
use jangbu_cli::apply::Kind;
use jangbu_cli::values::without_unit;

use self::access::{Quota, Rule, User};
use self::schemas::{Scope, Version};
use super::configs::in_milliseconds;
use super::document::{self, Checked, Mistake, Node, Value};
use super::links::{self, Link};

const SECTIONS: [&str; 9] = [
    "broker_configs",
    "topics",
    "groups",
    "users",
    "acls",
    "quotas",
    "registry",
    "schemas",
    "links",
];
/// Topics that the brokers manage, whether or not their metadata says so.
pub(super) const INTERNAL_TOPICS: [&str; 6] = [
    "__cluster_metadata",
    "__consumer_offsets",
    "__jangbu_schemas",
    "__remote_log_metadata",
    "__share_group_state",
    "__transaction_state",
];

#[derive(Default)]
pub(super) struct ClusterFile {
    /// Covers its text and that of its schemas.
    pub digest: Vec<u8>,
    pub broker_configs: Option<Configs>,
    pub topics: Option<Vec<Topic>>,
    pub groups: Option<Vec<Group>>,
    pub users: Option<Vec<User>>,
    pub acls: Option<Vec<Rule>>,
    pub quotas: Option<Vec<Quota>>,
    pub registry: Option<Scope>,
    pub schemas: Option<Vec<(Scope, Option<Version>)>>,
    pub links: Option<Vec<Link>>,
    /// The kinds that it has, but that are to be ignored.
    pub skipped: BTreeSet<Kind>,
}

/// A value and its line.
#[derive(Debug, Clone, Copy)]
pub(super) struct At<T> {
    pub line: usize,
    pub value: T,
}

pub(super) type Configs = BTreeMap<String, At<String>>;

pub(super) struct Topic {
    pub name: At<String>,
    pub partitions: Option<At<i32>>,
    pub replication_factor: Option<At<i16>>,
    pub configs: Configs,
}

pub(super) struct Group {
    pub name: At<String>,
    pub configs: Configs,
}

pub(super) fn is_internal(topic: &jangbu_client::Topic) -> bool {
    topic.internal || INTERNAL_TOPICS.contains(&topic.name.as_str())
}

impl ClusterFile {
    /// The files that `text` names are relative to the directory of `path`.
    pub(super) fn parse(text: &str, path: &Path, skip: &[Kind]) -> Result<Self, Vec<Mistake>> {
        let mut root = document::parse(text, document::syntax_of(path)).map_err(|it| vec![it])?;
        if let Value::Table(fields) = &mut root.value {
            // As in Compose files, these hold YAML anchors.
            fields.retain(|(key, _)| !key.starts_with("x-"));
        }
        let dir = path.parent().unwrap_or(path);
        let mistakes = Vec::from_iter(root.allow(&SECTIONS).err());
        let mut reader = Reader { mistakes, root: &root, skip, skipped: BTreeSet::new() };
        let mut file = Self {
            digest: Vec::new(),
            broker_configs: reader
                .table("broker_configs", Kind::Configs, |it| configs(it).and_then(in_milliseconds)),
            // Kafka treats names that differ only in `.` and `_` as one.
            topics: reader
                .list("topics", Kind::Topics, topic, |it| Some(it.name.value.replace('.', "_"))),
            groups: reader.list("groups", Kind::Configs, group, |it| Some(it.name.value.clone())),
            users: reader.list(
                "users",
                Kind::Users,
                |it| access::user(it, dir),
                |it| Some(it.name.clone()),
            ),
            acls: reader.list("acls", Kind::Acls, access::rule, |_| None),
            quotas: reader
                .list("quotas", Kind::Quotas, access::quota, |it| Some(format!("{:?}", it.entity))),
            registry: reader.table("registry", Kind::Schemas, schemas::registry),
            schemas: reader.list("schemas", Kind::Schemas, |it| schemas::entry(it, dir), |_| None),
            links: reader.list("links", Kind::Links, links::read, |it| Some(it.name.clone())),
            skipped: reader.skipped,
        };
        reader
            .mistakes
            .extend(schemas::contradictions(file.schemas.as_deref().unwrap_or_default()));
        let mut digest = digest::Context::new(&digest::SHA256);
        digest.update(text.as_bytes());
        for version in file.schemas.iter().flatten().filter_map(|(_, it)| it.as_ref()) {
            digest.update(version.definition.schema.as_bytes());
        }
        file.digest = digest.finish().as_ref().to_vec();
        if reader.mistakes.is_empty() { Ok(file) } else { Err(reader.mistakes) }
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        match kind {
            Kind::Topics => self.topics.is_some(),
            Kind::Configs => {
                self.topics.is_some() || self.broker_configs.is_some() || self.groups.is_some()
            }
            Kind::Acls => self.acls.is_some(),
            Kind::Quotas => self.quotas.is_some(),
            Kind::Users => self.users.is_some(),
            Kind::Schemas => self.schemas.is_some(),
            Kind::Links => self.links.is_some(),
        }
    }

    /// Lowers every count of replicas to `brokers`.
    pub(super) fn cap_replication(&mut self, brokers: i16) {
        let cap = |configs: &mut Configs| {
            for (name, At { value, .. }) in configs {
                let counts_replicas =
                    name == "min.insync.replicas" || name.ends_with(".replication.factor");
                if counts_replicas && value.parse().is_ok_and(|count: i16| count > brokers) {
                    *value = brokers.to_string();
                }
            }
        };
        self.broker_configs.iter_mut().for_each(cap);
        for Link { spec, .. } in self.links.iter_mut().flatten() {
            spec.replication_factor = spec.replication_factor.min(brokers.unsigned_abs().into());
        }
        for topic in self.topics.iter_mut().flatten() {
            cap(&mut topic.configs);
            if let Some(factor) = &mut topic.replication_factor {
                factor.value = factor.value.min(brokers);
            }
        }
    }
}

struct Reader<'a> {
    root: &'a Node,
    skip: &'a [Kind],
    skipped: BTreeSet<Kind>,
    mistakes: Vec<Mistake>,
}

impl<'a> Reader<'a> {
    fn table<T>(
        &mut self,
        key: &str,
        kind: Kind,
        read: impl Fn(&'a Node) -> Checked<T>,
    ) -> Option<T> {
        // A file that was cut off after `topics:` must not prune every topic.
        let section = self.root.get(key).filter(|it| !matches!(it.value, Value::Null))?;
        if self.skip.contains(&kind) {
            self.skipped.insert(kind);
            return None;
        }
        read(section).map_err(|it| self.mistakes.push(it)).ok()
    }

    /// No two entries may have the same `identity`.
    fn list<T>(
        &mut self,
        key: &str,
        kind: Kind,
        read: impl Fn(&Node) -> Checked<T>,
        identity: impl Fn(&T) -> Option<String>,
    ) -> Option<Vec<T>> {
        let nodes = self.table(key, kind, |section| match &section.value {
            Value::List(nodes) => Ok(nodes),
            _ => Err(section.wrong(format!(
                "`{key}` must be a list; begin each entry with [[{key}]] in TOML, or with - in YAML"
            ))),
        })?;
        let (mut entries, mut seen) = (Vec::new(), HashMap::new());
        for node in nodes {
            let Ok(entry) = read(node).map_err(|it| self.mistakes.push(it)) else { continue };
            let line = node.line_of("name");
            if let Some(first) = identity(&entry).and_then(|it| seen.insert(it, line)) {
                let message = format!(
                    "duplicate entry in `{key}`: its name collides with the one on line {first}"
                );
                self.mistakes.push(document::mistake(line, message));
            }
            entries.push(entry);
        }
        Some(entries)
    }
}

fn at<T>(node: &Node, value: Checked<T>) -> Checked<At<T>> {
    Ok(At { line: node.line, value: value? })
}

fn topic(node: &Node) -> Checked<Topic> {
    node.allow(&["name", "partitions", "replication_factor", "configs"])?;
    let name = node.require("name")?;
    if INTERNAL_TOPICS.contains(&name.text()?) {
        return Err(name.wrong("this topic is internal; the brokers manage it"));
    }
    Ok(Topic {
        name: at(name, name.name())?,
        partitions: node.optional("partitions", |it| at(it, it.integer(1, i32::MAX)))?,
        replication_factor: node
            .optional("replication_factor", |it| at(it, it.integer(1, i16::MAX)))?,
        configs: node.optional("configs", configs)?.unwrap_or_default(),
    })
}

fn group(node: &Node) -> Checked<Group> {
    node.allow(&["name", "configs"])?;
    let name = node.require("name")?;
    Ok(Group { name: at(name, name.name())?, configs: configs(node.require("configs")?)? })
}

/// Nested tables are joined with dots, since that is how TOML reads an unquoted `retention.ms`.
fn configs(table: &Node) -> Checked<Configs> {
    let (mut configs, mut tables) = (Configs::new(), vec![(String::new(), table)]);
    while let Some((prefix, table)) = tables.pop() {
        for (key, node) in table.fields()? {
            let name = node.bounded(format!("{prefix}{key}"))?;
            if matches!(&node.value, Value::Table(fields) if !fields.is_empty()) {
                tables.push((name + ".", node));
            } else if configs.insert(name.clone(), at(node, config_value(&name, node))?).is_some() {
                return Err(node.wrong(format!("{name} is set twice")));
            }
        }
    }
    Ok(configs)
}

fn config_value(name: &str, node: &Node) -> Checked<String> {
    // A listener's config has a prefix.
    let mut suffixes = name.match_indices('.').map(|(at, _)| &name[at + 1..]).chain([name]);
    if suffixes.any(|name| broker_config(name).is_some_and(|config| config.sensitive)) {
        return Err(node.wrong(format!("{name} is a secret, which the file must not hold")));
    }
    let items = node.items().iter().map(Node::text).collect::<Checked<Vec<_>>>()?;
    let text = node.bounded(items.join(",").trim().to_owned())?;
    without_unit(name, &text).map_err(|reason| node.wrong(reason))
}

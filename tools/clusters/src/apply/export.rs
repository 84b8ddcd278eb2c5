//! `jangbu cluster export`: writes the file of `jangbu apply` from a jangbu or Kafka cluster.
//!
//! Invariants:
//! - A topic's entry does not depend on the source's broker defaults.
//! - The file holds no secret, and no setting that jangbu refuses. What is left out is listed at its top.
//! - The same cluster gives the same bytes.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use anyhow::Context;
use futures_util::future::LocalBoxFuture;
use jangbu_admin::cluster::hides_topics;
use jangbu_base::config::Config;
use jangbu_base::config::kafka::fate::{self, Fate};
use jangbu_base::config::kafka::is_throttle;
use jangbu_base::config::kafka::{
    CORDONED, Change, LEADER_RATE, Scope, broker_config, is_dynamic, topic_config,
};
use jangbu_cli::Brokers;
use jangbu_cli::apply::{ExportArgs, Kind, Syntax};
use jangbu_client::schema::Registry;
use jangbu_client::{
    AclPattern, AclPermission, AclResourceType, Client, ConfigEntry, ConfigResource, ConfigSource,
    Error, ScramCredential,
};
use jangbu_connection::connect;
use jangbu_connection::registry;
use jangbu_external::schemas::{self, check_name};
use jangbu_terminal::incomplete;
use jangbu_terminal::output::{self, counted, say};
use serde_json::{Map, Value, json};

use super::configs::{Current, is_same};
use super::document::{render::render, syntax_of};
use super::file::access::{DEFAULT_ENTITY, RESOURCES};
use super::file::schemas::check_setting;
use super::file::{INTERNAL_TOPICS, is_internal};
use super::target::Target;
use super::{acls, links, replication, source};
use crate::schema::snapshot::{self, Snapshot};
use crate::schema::text;

/// Every topic gets these, whatever their source.
const RETENTION: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
/// The node settings that say which node it is, and so have no value for a whole cluster.
const OWN_SETTINGS: [&str; 9] =
    ["advertise", "cluster", "data", "http", "join", "listen", "node", "peer_listen", "rack"];

#[derive(Default)]
struct Export {
    sections: Map<String, Value>,
    /// What is left out, and whose it is.
    omitted: BTreeMap<String, Vec<String>>,
    /// Topics that an exported link creates.
    mirrors: BTreeSet<String>,
    /// Why topics are missing, or may be.
    fault: Option<&'static str>,
}

/// Runs `jangbu cluster export`.
pub fn run(args: &ExportArgs, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(args, json))
}

async fn execute(args: &ExportArgs, json: bool) -> anyhow::Result<()> {
    let target = Target::new(connect(&args.brokers).await?, None, &args.brokers).await?;
    let mut export = Export::default();
    for kind in [
        Kind::Configs,
        Kind::Links,
        Kind::Topics,
        Kind::Users,
        Kind::Acls,
        Kind::Quotas,
        Kind::Schemas,
    ] {
        if !args.skip.contains(&kind) {
            let read = export.read(kind, &target, args).await;
            read.with_context(|| {
                format!("cannot export the {kind} (--skip {kind} leaves them out)")
            })?;
        }
    }
    let mut notes = export.notes();
    notes.iter().for_each(|note| output::note(&format!("warning: {note}")));
    if let Some(fault) = export.fault {
        incomplete::report(fault, json);
        notes.push(fault.to_owned());
    }
    let path = text::file(args.output.as_deref());
    let syntax = args.format.or_else(|| syntax_of(path?)).unwrap_or(Syntax::Toml);
    let is_json = path.map_or(json, |path| path.extension().is_some_and(|it| it == "json"));
    let document = match is_json {
        true => serde_json::to_string(&export.sections)?,
        false => {
            let header =
                [vec!["# A cluster file for `jangbu apply`.".to_owned()], notes.clone()].concat();
            format!("{}\n{}", header.join("\n# "), render(&export.sections, syntax))
        }
    };
    if document.len() >= source::FILE_BYTES_MAX {
        output::note("warning: the file is too large to apply; split it with --skip");
    }
    let Some(path) = path else { return Ok(output::line(&document)?) };
    let written = snapshot::replace(path, (document + "\n").as_bytes());
    written.with_context(|| format!("cannot write {}", path.display()))?;
    let count = export.sections.get("topics").and_then(Value::as_array).map_or(0, Vec::len);
    let said = format!("exported a cluster with {} to {}", counted(count, "topic"), path.display());
    say(json, &said, json!({ "file": path.to_string_lossy(), "topics": count, "warnings": notes }))
}

impl Export {
    async fn read(&mut self, kind: Kind, target: &Target, args: &ExportArgs) -> anyhow::Result<()> {
        let client = &target.client;
        let entries = match kind {
            Kind::Configs => {
                self.broker_configs(target).await?;
                return self.groups(client).await;
            }
            Kind::Links => self.links(client).await?,
            Kind::Topics => Some(self.topics(client, &args.brokers).await?),
            Kind::Users => Some(users(client).await?),
            Kind::Acls => {
                let rules = rules(client).await?;
                let mut principals =
                    rules.iter().flatten().filter_map(|it| it["principal"].as_str());
                if principals.any(|it| it.starts_with("Group:")) {
                    let what = "the groups claim, which Group: ACLs need; use the node setting oauth_groups_claim or oidc_groups_claim";
                    self.omit("the brokers", what.to_owned());
                }
                rules
            }
            Kind::Quotas => Some(self.quotas(client).await?),
            Kind::Schemas => {
                let registry = registry::client(&args.registry, &args.brokers).await?;
                Some(self.schemas(&registry).await?)
            }
        };
        self.sections.extend(
            entries.map(|all| (kind.to_string(), all.into_iter().map(without_nulls).collect())),
        );
        Ok(())
    }

    fn omit(&mut self, owner: &str, what: String) {
        self.omitted.entry(what).or_default().push(owner.to_owned());
    }

    fn notes(&self) -> Vec<String> {
        let notes = self.omitted.iter().map(|(what, owners)| match owners.len() {
            1 => format!("left out of {}: {what}", owners[0]),
            count => format!("left out of {} and {} more: {what}", owners[0], count - 1),
        });
        notes.map(|note| output::visible(&note)).collect()
    }

    /// The `wanted` configs that jangbu accepts.
    fn configs(
        &mut self,
        owner: &str,
        scope: Scope,
        has: &Current,
        wanted: impl Fn(&ConfigEntry) -> bool,
    ) -> Value {
        let entries = has.0.values().filter(|entry| wanted(entry));
        let mut pairs: Vec<_> = entries.map(|it| (it.name.as_str(), it.value.as_deref())).collect();
        let accepts = |pairs| Change::Replace(pairs).apply(scope, &BTreeMap::new()).is_ok();
        // Some values are valid only together.
        let accepts_all = accepts(pairs.clone());
        pairs.retain(|&(name, value)| {
            let reason = match is_throttle(name) {
                true => "which belongs to a reassignment",
                false if accepts_all || accepts(vec![(name, value)]) => return true,
                false => "which jangbu does not accept",
            };
            self.omit(owner, format!("{name}, {reason}"));
            false
        });
        pairs.into_iter().map(|(name, value)| (name, typed(value.unwrap_or_default()))).collect()
    }

    /// A quota for the literal name `<default>` is left out: in a file, it would limit everyone.
    async fn quotas(&mut self, client: &Client) -> anyhow::Result<Vec<Value>> {
        let mut entries = Vec::new();
        for (entity, limits) in client.quotas().await? {
            if entity.0.values().any(|name| name.as_deref() == Some(DEFAULT_ENTITY)) {
                let what = "a quota for the literal name <default>, which is not the default quota";
                self.omit("the cluster", what.to_owned());
                continue;
            }
            let names = entity.0.iter().rev().map(|(kind, name)| {
                (kind.replace('-', "_"), json!(name.as_deref().unwrap_or(DEFAULT_ENTITY)))
            });
            let limits = limits.into_iter().map(|(key, limit)| (key, typed(&limit.to_string())));
            entries.push(names.chain(limits).collect());
        }
        Ok(entries)
    }

    async fn broker_configs(&mut self, target: &Target) -> anyhow::Result<()> {
        let (has, owner) = (Current::of_brokers(target).await?, "the brokers");
        let mut needless = Vec::new();
        for entry @ ConfigEntry { name, source, .. } in has.0.values() {
            let setting = entry
                .value
                .as_ref()
                .map_or_else(|| name.clone(), |value| format!("{name}={value:.100}"));
            match fate::of(name) {
                _ if *source == ConfigSource::Other => {
                    self.omit(owner, format!("{name}, which is set for a single broker"))
                }
                _ if !is_tuned(entry) || name == "process.roles" => {}
                Some(Fate::Setting(key)) if OWN_SETTINGS.contains(&key) => {}
                _ if is_sizing(name) && is_dynamic(name) => {
                    self.omit(owner, format!("{setting}, which depends on the source's machines"))
                }
                _ if is_dynamic(name) => {}
                // `Current` has converted it.
                Some(Fate::Config(_)) => {}
                Some(Fate::Harmless(_)) => needless.push(name.as_str()),
                Some(fate) => self.omit(owner, format!("{setting}, which {fate}")),
                None => self.omit(owner, format!("{name}, which is not a config of Kafka 4.4")),
            }
        }
        if !needless.is_empty() {
            self.omit(owner, format!("tuning that jangbu does not need: {}", needless.join(", ")));
        }
        let configs = self.configs(owner, Scope::Broker, &has, |it| {
            it.source == ConfigSource::Own
                || (is_tuned(it) && is_dynamic(&it.name) && !is_sizing(&it.name))
        });
        self.sections.insert("broker_configs".to_owned(), configs);
        Ok(())
    }

    /// `None` without any, so that the file also suits Kafka.
    async fn links(&mut self, client: &Client) -> anyhow::Result<Option<Vec<Value>>> {
        let mut all = links::existing(client).await?.unwrap_or_default();
        all.retain(|link| !link.is_ended);
        self.mirrors = links::mirrors(&all);
        let entries = all
            .iter()
            .filter_map(|link| Some(links::entry(&link.name, link.spec.as_ref()?, link.is_paused)));
        Ok((!all.is_empty()).then(|| entries.collect()))
    }

    async fn groups(&mut self, client: &Client) -> anyhow::Result<()> {
        let mut names = match client.configured_groups().await {
            Err(Error::Unsupported { .. }) => return Ok(()),
            other => other?,
        };
        names.sort_unstable();
        let resources: Vec<_> = names.iter().cloned().map(ConfigResource::Group).collect();
        let groups =
            names.iter().zip(Current::of_each(client, &resources).await?).map(|(name, has)| {
                let configs = self.configs(&format!("group {name}"), Scope::Group, &has, |it| {
                    has.is_own(&it.name)
                });
                json!({ "name": name, "configs": configs })
            });
        let groups = groups.collect();
        self.sections.insert("groups".to_owned(), groups);
        Ok(())
    }

    async fn topics(&mut self, client: &Client, flags: &Brokers) -> anyhow::Result<Vec<Value>> {
        let mut all = client.list_topics_at_controller().await?;
        let known: BTreeSet<&str> =
            all.iter().map(|it| it.name.as_str()).chain(INTERNAL_TOPICS).collect();
        self.fault = match hides_topics(client, flags, &known).await {
            Some(false) => None,
            Some(true) => Some("the export lacks the topics that you may not describe"),
            None => Some(
                "the export may lack topics that you may not describe; checking that needs Describe on the cluster",
            ),
        };
        all.retain(|topic| !is_internal(topic) && !self.mirrors.contains(&topic.name));
        let resources: Vec<_> =
            all.iter().map(|it| ConfigResource::Topic(it.name.clone())).collect();
        let entries =
            all.iter().zip(Current::of_each(client, &resources).await?).map(|(topic, has)| {
                let configs =
                    self.configs(&format!("topic {}", topic.name), Scope::Topic, &has, |it| {
                        it.source == ConfigSource::Own
                            || RETENTION.contains(&it.name.as_str())
                            || topic_config(&it.name)
                                .map_or(it.source != ConfigSource::Default, |known| {
                                    differs(it, known.default)
                                })
                    });
                json!({
                    "name": topic.name,
                    "partitions": topic.partitions.len(),
                    "replication_factor": replication::factor(topic),
                    "configs": configs,
                })
            });
        Ok(entries.collect())
    }

    async fn schemas(&mut self, registry: &Registry) -> anyhow::Result<Vec<Value>> {
        let (snapshot, mut entries) = (Snapshot::fetch(registry).await?, Vec::new());
        for name in &snapshot.hidden {
            self.omit(&format!("subject {name}"), "the versions that its alias hides".to_owned());
        }
        let global = self.settings("the registry", &snapshot.global, json!({}));
        self.sections.insert("registry".to_owned(), without_nulls(global));
        for schemas::Subject { name, scope, versions } in &snapshot.subjects {
            if let Err(reason) = check_name(name) {
                self.omit(&format!("subject {name}"), format!("every version, since {reason}"));
                continue;
            }
            let first = json!({ "subject": name, "mode": scope.mode });
            let mut first = Some(self.settings(&format!("subject {name}"), scope, first));
            for schemas::Entry { stored, deleted } in versions {
                let mut entry = first.take().unwrap_or_else(|| json!({ "subject": name }));
                let definition = &stored.definition;
                (entry["version"], entry["id"]) = (json!(stored.version), json!(stored.id));
                (entry["guid"], entry["deleted"]) =
                    (json!(stored.guid), json!(deleted.then_some(true)));
                (entry["type"], entry["schema"]) =
                    (json!(definition.schema_type), json!(definition.schema));
                entry["references"] =
                    json!(Some(&definition.references).filter(|it| !it.is_empty()));
                // As JSON text, since TOML has no null.
                entry["metadata"] = json!(definition.metadata.as_ref().map(Value::to_string));
                entry["rule_set"] = json!(definition.rule_set.as_ref().map(Value::to_string));
                entries.push(entry);
            }
            entries.extend(first);
        }
        Ok(entries)
    }

    fn settings(&mut self, owner: &str, scope: &schemas::Scope, mut entry: Value) -> Value {
        let (known, unknown): (Map<_, _>, Map<_, _>) = scope
            .config
            .other
            .clone()
            .into_iter()
            .partition(|(name, it)| check_setting(entry["subject"].as_str(), name, it).is_ok());
        for name in unknown.keys() {
            self.omit(owner, format!("{name}, which jangbu does not accept"));
        }
        entry["compatibility"] = json!(scope.config.compatibility);
        entry["config"] = json!((!known.is_empty()).then(|| Value::Object(known).to_string()));
        entry
    }
}

fn differs(entry: &ConfigEntry, default: Option<&str>) -> bool {
    entry
        .value
        .as_deref()
        .is_some_and(|value| default.is_none_or(|it| !is_same(&entry.name, it, value)))
}

/// Whether the source was started with another value than a jangbu node has by default. A secret has no value.
fn is_tuned(entry: &ConfigEntry) -> bool {
    let node = Config::default();
    let default = match entry.name.as_str() {
        "default.replication.factor" => Some(node.default_replication_factor.to_string()),
        "jangbu.heal.after.ms" => Some(node.heal_after_ms.to_string()),
        "log.retention.check.interval.ms" => Some(node.retention_check_ms.to_string()),
        "max.connections" => Some(node.connections_max.to_string()),
        LEADER_RATE => Some(node.catch_up_rate_bytes.to_string()),
        name => broker_config(name).and_then(|it| it.default).map(str::to_owned),
    };
    entry.source == ConfigSource::Static
        && (differs(entry, default.as_deref()) || entry.value.is_none() && !is_dynamic(&entry.name))
}

/// Whether a static config follows from the number and size of the source's machines.
fn is_sizing(name: &str) -> bool {
    name == CORDONED
        || is_throttle(name)
        || name == "max.connections"
        || name.ends_with(".replication.factor")
        || name.ends_with(".num.partitions")
}

/// A number or boolean if that is spelled the same.
fn typed(text: &str) -> Value {
    let value = text.parse::<Value>().ok().filter(|it| it.is_i64() || it.is_boolean());
    value.unwrap_or_else(|| text.into())
}

fn without_nulls(mut entry: Value) -> Value {
    if let Value::Object(fields) = &mut entry {
        fields.retain(|_, value| !value.is_null());
    }
    entry
}

async fn users(client: &Client) -> anyhow::Result<Vec<Value>> {
    let mut taken = HashSet::new();
    let entries = client.list_users().await?.into_iter().map(|user| {
        let stem = user.name.replace(|it: char| !it.is_ascii_alphanumeric(), "_").to_uppercase();
        let mut variable = format!("JANGBU_USER_{stem}_PASSWORD");
        if !taken.insert(variable.clone()) {
            variable = format!("{variable}_{}", taken.len());
            taken.insert(variable.clone());
        }
        let mechanisms: Value =
            user.credentials.iter().map(|it| it.mechanism.to_string()).collect();
        let iterations = user.credentials.first().map(|it| it.iterations).filter(|count| {
            *count != ScramCredential::ITERATIONS_MIN
                && user.credentials.iter().all(|it| it.iterations == *count)
        });
        json!({
            "name": user.name,
            "password_env": variable,
            "mechanisms": mechanisms,
            "iterations": iterations,
        })
    });
    Ok(entries.collect())
}

/// One entry for the ACLs that differ only in their operation. `None` without an authorizer.
async fn rules(client: &Client) -> anyhow::Result<Option<Vec<Value>>> {
    let Some(all) = acls::existing(client).await? else { return Ok(None) };
    let mut rules = BTreeMap::<_, Vec<_>>::new();
    for acl in all {
        let operations = rules.entry((acl.principal, acl.resource, acl.host, acl.permission));
        operations.or_default().push(acl.operation.to_string().to_lowercase());
    }
    let entries = rules.into_iter().map(|((principal, resource, host, permission), operations)| {
        let known = RESOURCES.into_iter().find(|(_, kind)| *kind == resource.kind);
        let (key, kind) =
            known.with_context(|| format!("unknown resource type {}", resource.kind))?;
        Ok(json!({
            "principal": principal,
            key: if kind == AclResourceType::Cluster { json!(true) } else { json!(resource.name) },
            "pattern": (resource.pattern == AclPattern::Prefixed).then_some("prefixed"),
            "host": (host != "*").then_some(host),
            "permission": (permission != AclPermission::Allow).then_some("deny"),
            "operations": operations,
        }))
    });
    entries.collect::<anyhow::Result<_>>().map(Some)
}

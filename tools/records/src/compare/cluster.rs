//! Compares what belongs to a whole cluster: ACLs, quotas and schemas.
//!
//! With `--topic`, only those of the topics are compared.

use std::collections::BTreeSet;

use anyhow::{Context, anyhow};
use futures_util::future::LocalBoxFuture;
use jangbu_cli::compare::Check;
use jangbu_client::schema::Registry;
use jangbu_client::{
    Acl, AclFilter, AclOperation, AclPattern, AclPermission, AclResourceType, ErrorCode, Security,
};
use jangbu_connection::registry;

use super::report::Kind;
use super::selection::{Selection, hidden_subjects};
use super::{Comparison, SIDES, SOURCE};

/// Counts the source's versions in the selected subjects, and lists each resource that differs with its difference, and what
/// could not be compared. The binary passes it in, because it belongs to a crate that compiles after this one.
pub type SchemaDifferences =
    for<'a> fn(
        &'a [Registry; 2],
        &'a dyn Fn(&str) -> bool,
    ) -> LocalBoxFuture<'a, anyhow::Result<(usize, Vec<[String; 2]>, Vec<String>)>>;

type Topics = [(String, usize)];

impl Comparison<'_> {
    fn is_whole(&self) -> bool {
        self.args.topic.is_empty()
    }

    fn unreadable(&mut self, what: &str, flag: &str, error: &anyhow::Error) {
        self.report.unchecked(what, format!("{error:#}; --skip {flag} leaves them out"));
    }

    pub(super) async fn acls(&mut self, topics: &Topics) {
        if !self.args.checks(Check::Acls) {
            return;
        }
        let read =
            self.both(async |client| match client.describe_acls(&AclFilter::default()).await {
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
                found => Ok(Some(found?)),
            });
        let sides = match read.await {
            Ok(sides) => sides,
            Err(error) => return self.unreadable("ACLs", "acls", &error),
        };
        if let [Some(_), None] | [None, Some(_)] = &sides {
            let side = SIDES[usize::from(sides[SOURCE].is_none())];
            self.report.add(Kind::Acl, "ACLs", format!("only the {side} enforces them"));
        }
        let is_selected =
            |acl: &Acl| self.is_whole() || topics.iter().any(|(name, _)| covers(acl, name));
        let sides =
            sides.map(|all| all.into_iter().flatten().filter(is_selected).collect::<BTreeSet<_>>());
        self.report.acls = sides[SOURCE].len();
        for (side, name) in SIDES.iter().enumerate() {
            for acl in sides[side].difference(&sides[1 - side]) {
                // With this one, an operator stops the source's producers.
                if side == SOURCE
                    && (acl.permission, acl.operation, &*acl.principal)
                        == (AclPermission::Deny, AclOperation::Write, "User:*")
                {
                    self.report.skipped.push(format!("the source's ACL {acl}"));
                } else {
                    self.report.add(
                        Kind::Acl,
                        format!("ACL {acl}"),
                        format!("only the {name} has it"),
                    );
                }
            }
        }
        if !self.is_whole() {
            self.report.skipped.push("the ACLs of other resources".to_owned());
        }
    }

    pub(super) async fn quotas(&mut self) {
        if !self.args.checks(Check::Quotas) {
            return;
        } else if !self.is_whole() {
            return self.report.skipped.push("quotas".to_owned());
        }
        let [source, target] = match self.both(async |client| Ok(client.quotas().await?)).await {
            Ok(sides) => sides,
            Err(error) => return self.unreadable("quotas", "quotas", &error),
        };
        self.report.quotas = source.len();
        let limits = source
            .iter()
            .chain(&target)
            .flat_map(|(entity, limits)| limits.keys().map(move |key| (entity, key)));
        for (entity, key) in limits.collect::<BTreeSet<_>>() {
            let [a, b] =
                [&source, &target].map(|side| side.get(entity).and_then(|limits| limits.get(key)));
            if a != b {
                let [a, b] = [a, b].map(|limit| limit.map_or("not set".to_owned(), f64::to_string));
                self.report.add(
                    Kind::Quota,
                    format!("quota {entity}"),
                    format!("{key} is {a} on the source and {b} on the target"),
                );
            }
        }
    }

    pub(super) async fn schemas(
        &mut self,
        topics: &Topics,
        security: &[Security; 2],
        differences: SchemaDifferences,
    ) {
        if !self.args.checks(Check::Schemas) {
            return;
        }
        let registries = match async {
            anyhow::Ok([
                self.registry(0, &security[0]).await?,
                self.registry(1, &security[1]).await?,
            ])
        }
        .await
        {
            Ok([Some(source), Some(target)]) => [source, target],
            Ok([source, _]) => {
                let side = SIDES[usize::from(source.is_some())];
                let reason =
                    anyhow!("the {side} serves no registry; name one with --{side}-registry");
                return self.unreadable("schemas", "schemas", &reason);
            }
            Err(error) => return self.unreadable("schemas", "schemas", &error),
        };
        let is_whole = self.is_whole();
        if is_whole && let Err(error) = self.check_subjects(&registries).await {
            return self.unreadable("schemas", "schemas", &error);
        }
        let selects = |subject: &str| {
            let topic = subject.strip_suffix("-key").or(subject.strip_suffix("-value"));
            is_whole || topics.iter().any(|(name, _)| topic == Some(name))
        };
        match differences(&registries, &selects).await {
            Ok((count, found, hidden)) => {
                self.report.schemas = count;
                for what in hidden {
                    self.report.unchecked(what, "remove the alias, or use --skip schemas");
                }
                found.iter().for_each(|[resource, message]| {
                    self.report.add(Kind::Schema, resource, message)
                });
                self.report
                    .skipped
                    .extend((!is_whole).then(|| "the schemas of other subjects".to_owned()));
            }
            Err(error) => self.unreadable("schemas", "schemas", &error),
        }
    }

    /// Reports the subjects that a registry's listing may omit.
    async fn check_subjects(&mut self, registries: &[Registry; 2]) -> anyhow::Result<()> {
        for (side, registry) in registries.iter().enumerate() {
            let name = SIDES[side];
            let found = hidden_subjects(&self.clients[side], registry).await;
            let selection = Selection { include: &[], exclude: &self.args.exclude_topic };
            let found = found.with_context(|| format!("on the {name}"))?.into_iter();
            let (patterns, excluded): (Vec<_>, Vec<_>) = found.partition(|it| selection.has(it));
            if !excluded.is_empty() {
                self.report
                    .skipped
                    .push(format!("the {name}'s schemas of {}", excluded.join(", ")));
            }
            if !patterns.is_empty() {
                self.report.unchecked(
                    format!("schemas of {}", patterns.join(", ")),
                    format!("Read is denied on the {name}, which hides their subjects; --skip schemas leaves them out"),
                );
            }
        }
        Ok(())
    }

    async fn registry(&self, side: usize, security: &Security) -> anyhow::Result<Option<Registry>> {
        let args = self.args;
        let (name, config, given) = [
            (&args.source, &args.source_config, &args.source_registry),
            (&args.target, &args.target_config, &args.target_registry),
        ][side];
        let cluster = (name.as_str(), config.as_deref());
        let found = registry::of_compared(&self.clients[side], cluster, given.as_deref(), security);
        found.await.with_context(|| format!("on the {}", SIDES[side]))
    }
}

fn covers(Acl { resource, .. }: &Acl, topic: &str) -> bool {
    resource.kind == AclResourceType::Topic
        && match resource.pattern {
            AclPattern::Prefixed => topic.starts_with(&resource.name),
            _ => resource.name == "*" || resource.name == topic,
        }
}

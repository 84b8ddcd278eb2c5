//! Plans and makes the changes to client quotas.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_admin::acl::slips::{defect_in_entity, resembles_default, slip_in_name};
use jangbu_cli::apply::Kind;
use jangbu_client::{Client, Execution, QuotaChanges, QuotaEntity};

use super::file::access::Quota;
use super::review::{Action, Field, Review};
use super::target::{for_all, in_steps};

#[derive(Default)]
pub(super) struct Plan(Vec<(QuotaEntity, QuotaChanges)>);

impl Plan {
    pub(super) async fn new(
        quotas: Option<&[Quota]>,
        client: &Client,
        review: &mut Review,
    ) -> anyhow::Result<Self> {
        let Some(quotas) = quotas else { return Ok(Self::default()) };
        let listed: BTreeMap<_, _> = quotas.iter().map(|quota| (&quota.entity, quota)).collect();
        let (existing, mut plan) = (client.quotas().await?, Vec::new());
        for entity in listed.keys().copied().chain(existing.keys()).collect::<BTreeSet<_>>() {
            let (has, wanted) = (existing.get(entity), listed.get(entity).map(|it| &it.limits));
            let old = |key: &String| has.and_then(|limits| limits.get(key)).copied();
            let mut changes: QuotaChanges =
                has.into_iter().flatten().map(|(key, _)| (key.clone(), None)).collect();
            changes.extend(
                wanted.into_iter().flatten().map(|(key, it)| (key.clone(), Some(it.value))),
            );
            changes.retain(|key, new| {
                *new != old(key) && (new.is_some() || review.prunes(Kind::Quotas))
            });
            if changes.is_empty() {
                continue;
            }
            let action = match (has, wanted) {
                (None, _) => Action::Create,
                (_, None) => Action::Delete,
                _ => Action::Update,
            };
            if let (None, Some(quota)) = (has, listed.get(entity))
                && let Some(defect) = defect_in_entity(entity)
            {
                review.refuse(quota.line, defect);
            }
            for (kind, name) in
                entity.0.iter().filter_map(|(kind, name)| Some((kind, name.as_deref()?)))
            {
                let slip = if name == "*" {
                    Some("matches only itself; <default> stands for all")
                } else if resembles_default(name) {
                    Some("is a literal name; <default> in lower case stands for all")
                } else {
                    slip_in_name(name)
                };
                if let Some((slip, quota)) = slip.zip(listed.get(entity)) {
                    review.warn(quota.line, format!("{kind} {name:?} {slip}"));
                }
            }
            let fields = changes.iter().map(|(key, new)| Field::new(key, old(key), *new));
            review.change(action, "quota", entity, fields.collect());
            plan.push((entity.clone(), changes));
        }
        let results = in_steps(&plan, "quotas checked", async |some| {
            client.alter_quotas(some, Execution::ValidateOnly).await
        });
        for ((entity, _), result) in plan.iter().zip(results.await?) {
            match (result, listed.get(entity)) {
                (Ok(()), _) => {}
                (Err(error), Some(quota)) => review.refused(&error, quota.line, &quota.limits),
                (Err(error), None) => review.refuse(0, error),
            }
        }
        Ok(Self(plan))
    }

    pub(super) async fn execute(&self, client: &Client) -> anyhow::Result<()> {
        for_all(&self.0, "quotas changed", async |some| {
            client.alter_quotas(some, Execution::Apply).await
        })
        .await?;
        Ok(())
    }
}

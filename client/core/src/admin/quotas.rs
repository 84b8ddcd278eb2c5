//! Lists and changes client quotas (KIP-546).

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use kafka_protocol::protocol::StrBytes;

use crate::{Client, Error, Execution, Result};

/// Whom a quota limits: names by entity type (`user`, `client-id` or `ip`). `None` is the default for that type.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity(pub BTreeMap<String, Option<String>>);

/// New limits by key, such as `producer_byte_rate`. `None` removes a limit.
pub type QuotaChanges = BTreeMap<String, Option<f64>>;

impl QuotaEntity {
    fn decode<'a>(parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>) -> Self {
        let parts =
            parts.map(|(kind, name)| (kind.to_string(), name.as_deref().map(str::to_owned)));
        Self(parts.collect())
    }
}

/// As `user=alice client-id=<default>`.
impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.0.iter().rev();
        let parts =
            parts.map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
        f.write_str(&parts.collect::<Vec<_>>().join(" "))
    }
}

impl Client {
    /// Every entity that has quotas, with its limits by key.
    ///
    /// # Errors
    /// [`Error::Broker`] without DescribeConfigs on the cluster, and those of the connection.
    pub async fn quotas(&self) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>> {
        let (request, about) = (DescribeClientQuotasRequest::default(), || "describe quotas");
        self.retry(about, async || {
            let response = self.cluster().controller().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message.as_deref(), about)?;
            let entries = response.entries.iter().flatten().map(|entry| {
                let parts = entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name));
                let limits = entry.values.iter().map(|it| (it.key.to_string(), it.value));
                (QuotaEntity::decode(parts), limits.collect())
            });
            Ok(entries.collect())
        })
        .await
    }

    /// Sets and removes limits. Those that are not named stay as they are.
    ///
    /// # Errors
    /// Those of the connection. Each entity has its own result, in the order given.
    pub async fn alter_quotas(
        &self,
        changes: &[(QuotaEntity, QuotaChanges)],
        execution: Execution,
    ) -> Result<Vec<Result<()>>> {
        let request = |changes: &[&(QuotaEntity, QuotaChanges)]| {
            AlterClientQuotasRequest::default()
                .with_entries(
                    changes.iter().map(|(entity, limits)| entry(entity, limits)).collect(),
                )
                .with_validate_only(execution == Execution::ValidateOnly)
        };
        self.batch(changes, request, |response, (entity, _)| {
            let result = response.entries.iter().find(|entry| {
                let parts = entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name));
                QuotaEntity::decode(parts) == *entity
            })?;
            let about = || format!("quotas of {entity}");
            Some(Error::check(result.error_code, result.error_message.as_deref(), about))
        })
        .await
    }
}

fn entry(entity: &QuotaEntity, limits: &QuotaChanges) -> EntryData {
    let parts = entity.0.iter().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(StrBytes::from_string(kind.clone()))
            .with_entity_name(name.clone().map(StrBytes::from_string))
    });
    let ops = limits.iter().map(|(key, limit)| {
        OpData::default()
            .with_key(StrBytes::from_string(key.clone()))
            .with_value(limit.unwrap_or_default())
            .with_remove(limit.is_none())
    });
    EntryData::default().with_entity(parts.collect()).with_ops(ops.collect())
}

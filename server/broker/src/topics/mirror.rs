//! What clients may not do with what a link has copied, on either port, and what retention may not do after a promotion.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::protocol::link_findings::is_waived;
use jangbu_base::protocol::proto::links::finding::Cause;
use jangbu_base::security::acl::{Acl, Operation, Permission, ResourceType};
use jangbu_controller::links::{Link, owned_acls};
use jangbu_controller::{Data, Topic};
use jangbu_engine::Offset;
use jangbu_replication::partition::{self, Partition};
use kafka_protocol::ResponseError;

use super::Refusal;
use crate::Broker;

/// The configs that decide what a log holds and accepts. A mirror has the values that are in effect on its source.
pub const FOLLOWED: [&str; 26] = [
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "confluent.key.schema.validation",
    "confluent.key.subject.name.strategy",
    "confluent.value.schema.validation",
    "confluent.value.subject.name.strategy",
    "delete.retention.ms",
    "errors.deadletterqueue.group.enable",
    "jangbu.key.index",
    "jangbu.key.payload.validation",
    "jangbu.value.payload.validation",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

/// Refuses writes, deletions of records and new partitions.
///
/// # Errors
/// POLICY_VIOLATION, which clients do not retry.
pub fn check_writable(topic: &Topic) -> Result<(), Refusal> {
    let Some(mirror) = topic.mirror.as_ref().filter(|_| topic.is_mirror()) else { return Ok(()) };
    let (name, link) = (&topic.name, &mirror.link);
    let text = format!(
        "topic {name} is a read-only mirror; use the source of link {link}, unless you are moving here with `jangbu link promote {link}`"
    );
    Err(Refusal::new(ResponseError::PolicyViolation, text))
}

fn owned_by(link: &str, what: std::fmt::Arguments<'_>, remedy: &str) -> Refusal {
    let text = format!("{what} is read-only, because link {link} copies it; {remedy}");
    Refusal::new(ResponseError::PolicyViolation, text)
}

/// Refuses changes of a mirrored group.
///
/// # Errors
/// POLICY_VIOLATION.
pub fn check_group(broker: &Broker, group: &str) -> Result<(), Refusal> {
    let remedy = "use it on the source, or choose another name, until a promotion or a failover";
    let image = broker.controller.image();
    let refuse = |link| Err(owned_by(link, format_args!("group {group:.255}"), remedy));
    image.group_link(group).map_or(Ok(()), refuse)
}

/// Refuses changes of a group's copied configs.
///
/// # Errors
/// POLICY_VIOLATION.
pub fn check_group_configs(broker: &Broker, group: &str) -> Result<(), Refusal> {
    let (image, remedy) = (broker.controller.image(), "change it on the source");
    let refuse = |link| Err(owned_by(link, format_args!("each config of group {group}"), remedy));
    image.group_config_link(group).map_or(Ok(()), refuse)
}

/// The links that keep this cluster's ACLs equal to their source's.
fn acl_links(image: &Data) -> impl Iterator<Item = (&str, &Link)> {
    let copies = |link: &Link| link.spec.as_ref().is_some_and(|spec| !spec.skips_acls);
    image.running_links().filter(move |(_, link)| link.has_acls && copies(link))
}

/// Refuses to remove a copied ACL.
pub(crate) fn check_removal(broker: &Broker, acls: &[&Acl]) -> Result<(), Refusal> {
    acl_links(&broker.controller.image()).try_for_each(|(name, link)| {
        let (owned, remedy) =
            (owned_acls(link), "remove it on the source; a denial added here overrides a grant");
        let refuse = |acl| Err(owned_by(name, format_args!("the ACL {acl}"), remedy));
        acls.iter().find(|acl| owned.contains(acl)).map_or(Ok(()), refuse)
    })
}

/// Refuses a grant that would open a mirror to more clients than its source does.
pub(crate) fn check_grants(broker: &Broker, acls: &[&Acl]) -> Result<(), Refusal> {
    let image = broker.controller.image();
    for (name, link) in acl_links(&image) {
        let exempt = administrators(broker, &image, acls);
        let waivers = link.spec.as_ref().map_or(&[][..], |spec| &spec.waivers);
        let mut grants = acls.iter().filter(|acl| {
            (acl.resource_type, acl.permission) == (ResourceType::Topic, Permission::Allow)
                && !image.acls.contains(acl)
                && !exempt.contains(&acl.principal)
                && !is_waived(waivers, Cause::LocalGrant, &acl.principal)
        });
        let covered =
            |acl: &&Acl| image.mirrors_of(name).find(|it| it.is_mirror() && acl.covers(&it.name));
        if let Some(topic) = grants.find_map(covered) {
            let what = format_args!("the access to topic {}", topic.name);
            return Err(owned_by(name, what, "add the grant on the source"));
        }
    }
    Ok(())
}

/// The principals that can grant themselves anything, once the ACLs `added` exist.
pub fn administrators(broker: &Broker, image: &Data, added: &[&Acl]) -> BTreeSet<String> {
    let all = image.acls.iter().chain(added.iter().copied());
    let named = all.filter(|acl| administers(acl)).map(|acl| acl.principal.clone());
    let users = broker.security.administrators(&image.users, &image.acls);
    let users = users.into_iter().filter(|name| !name.starts_with("Group:"));
    users.map(|name| format!("User:{name}")).chain(named).collect()
}

/// Whether an ACL lets its principal change ACLs.
pub fn administers(acl: &Acl) -> bool {
    (acl.resource_type, acl.permission) == (ResourceType::Cluster, Permission::Allow)
        && acl.operation.covers(Permission::Allow, Operation::Alter)
}

/// Whether every mirror has its source's value of this config. A source that is not jangbu has none for the others.
pub fn is_standard(config: &str) -> bool {
    FOLLOWED.contains(&config)
        && !config.starts_with("jangbu.")
        && !config.starts_with("confluent.")
}

/// Whether only the topic's source may change this config.
pub fn is_locked(topic: &Topic, config: &str) -> bool {
    let mut copied = topic.mirror.iter().flat_map(|it| &it.copied_configs);
    topic.is_mirror() && (is_standard(config) || copied.any(|it| it == config))
}

pub(super) fn check_configs(
    topic: &Topic,
    configs: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let is_changed = |name: &&String| configs.get(*name) != topic.configs.get(*name);
    let names = configs.keys().chain(topic.configs.keys());
    match names.filter(is_changed).find(|name| is_locked(topic, name)) {
        Some(name) => {
            let text =
                format!("{name} of the mirror {} follows its source; change it there", topic.name);
            Err(Refusal::new(ResponseError::PolicyViolation, text))
        }
        None => Ok(()),
    }
}

/// The offset from which retention spares a promoted partition, if any.
///
/// Kafka deletes whole segments, so its groups may be reading records beyond the topic's limits. These stay until Kafka would have
/// closed another segment. Records also stay for the link's minimum retention, whatever limits the source has left behind.
pub(crate) async fn held_from(
    topic: &Topic,
    index: usize,
    partition: &Partition,
    now_ms: i64,
) -> Result<Option<Offset>, partition::Error> {
    let Some(mirror) = &topic.mirror else { return Ok(None) };
    let Some(hold) = &mirror.hold else { return Ok(None) };
    // A hold that a wrong clock has dated in the future must not last until then.
    let age_ms = now_ms.abs_diff(hold.since_ms);
    let mut held = None;
    if let Some((unread @ 0.., cut)) = hold.unread.get(index).copied().zip(mirror.cuts.get(index))
        && unread < cut.offset
        && age_ms < topic.extra.segment_ms.unsigned_abs()
        && partition.bytes_from(Offset(cut.offset)).await?
            < topic.extra.segment_bytes.unsigned_abs()
    {
        held = Some(Offset(unread));
    }
    if age_ms < hold.retention_min_ms {
        let young = partition.first_younger(hold.retention_min_ms, now_ms).await?;
        held = Some(held.map_or(young, |held| held.min(young)));
    }
    Ok(held)
}

/// For how long a link's minimum retention keeps a topic's records from being compacted.
pub(crate) fn retention_min_ms(image: &Data, topic: &Topic, now_ms: i64) -> i64 {
    let minimum = topic.mirror.as_ref().and_then(|mirror| match &mirror.hold {
        Some(hold) => Some(hold.retention_min_ms).filter(|ms| now_ms.abs_diff(hold.since_ms) < *ms),
        None if topic.is_mirror() => {
            Some(image.links.get(&mirror.link)?.spec.as_ref()?.retention_min_ms)
        }
        None => None,
    });
    minimum.map_or(0, |ms| i64::try_from(ms).unwrap_or(i64::MAX))
}

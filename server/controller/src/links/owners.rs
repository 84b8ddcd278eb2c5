//! Which groups, ACLs and subjects a link owns, so that they are read-only in this cluster.
//!
//! Invariants:
//! - No group becomes read-only once its link has ended.
//! - An ACL is deleted only when the last link that owns it lets go.
//!
//! Not here: what a link claims, and when it hands that over (`server/links`).

use std::collections::BTreeSet;

pub use jangbu_base::protocol::proto::metadata::GroupClaim;
use jangbu_base::protocol::proto::metadata::change_link::{ClaimGroups, CopyAcls, OwnAcls};
pub use jangbu_base::protocol::proto::metadata::group_claim::State as Claim;
use jangbu_base::protocol::version;
use jangbu_base::security::acl::Acl;
use uuid::Uuid;

use super::{Item, Link, Step, kept};
use crate::{Data, acls, outcome};

/// Of one link.
pub const GROUPS_MAX: usize = 100_000;

/// A link's claim on a group.
pub fn claim(link: &Link, group: &str) -> Claim {
    link.groups.get(group).map_or(Claim::None, GroupClaim::state)
}

/// Whether a group with this claim is read-only.
pub fn is_locked(claim: Claim) -> bool {
    matches!(claim, Claim::Mirrored | Claim::Kept)
}

impl Data {
    /// The links that still follow their source.
    pub fn running_links(&self) -> impl Iterator<Item = (&str, &Link)> {
        self.links.iter().filter(|(_, link)| !link.is_ended).map(|(name, link)| (&**name, link))
    }

    /// The link that makes a group read-only.
    pub fn group_link(&self, group: &str) -> Option<&str> {
        self.links.iter().find(|(_, link)| is_locked(claim(link, group))).map(|(name, _)| &**name)
    }

    /// The link that makes a group's configs read-only. It may have copied them before the group exists.
    pub fn group_config_link(&self, group: &str) -> Option<&str> {
        let copied = Item::ConfiguredGroup(group.to_owned()).to_proto();
        let has_copied =
            |link: &Link| claim(link, group) == Claim::None && link.kept.contains(&copied);
        let found = || self.running_links().find(|(_, link)| has_copied(link)).map(|it| it.0);
        self.group_link(group).or_else(found)
    }

    /// A link whose source assigns the schema ids.
    pub fn schema_link(&self) -> Option<&str> {
        self.schema_links().find(|(_, link)| link.has_schemas).map(|(name, _)| name)
    }

    /// The running links that copy schemas. If there are several, none replaces or deletes a subject.
    pub fn schema_links(&self) -> impl Iterator<Item = (&str, &Link)> {
        let copies = |link: &Link| link.spec.as_ref().is_some_and(|it| !it.skips_schemas);
        self.running_links().filter(move |(_, link)| copies(link))
    }

    /// The link that makes a subject read-only.
    pub fn subject_link(&self, subject: &str) -> Option<&str> {
        let own = Item::Subject(subject.to_owned()).to_proto();
        let owns = |link: &Link| link.has_kept_subjects && !link.kept.contains(&own);
        self.schema_link().filter(|_| self.schema_links().all(|(_, link)| owns(link)))
    }

    /// The mirrors that are about to be copied again. Groups keep their positions in them.
    pub fn incomplete_topics(&self) -> impl Iterator<Item = (String, Uuid)> {
        self.running_links().flat_map(|(_, link)| kept(link)).filter_map(|item| match item {
            Item::IncompleteTopic(name, id) => Some((name, id)),
            _ => None,
        })
    }
}

pub(super) fn claim_groups(link: &mut Link, change: ClaimGroups) {
    for one in change.groups {
        let (seen, new) = (one.seen(), one.claim.unwrap_or_default());
        let is_late = link.is_ended && is_locked(new.state());
        let is_full = seen == Claim::None && link.groups.len() >= GROUPS_MAX;
        if claim(link, &one.group) != seen || is_late || is_full {
            continue;
        } else if new.state() == Claim::None {
            link.groups.remove(&one.group);
        } else {
            link.groups.insert(one.group, new);
        }
    }
}

/// The ACLs that a link has created or taken over.
pub fn owned_acls(link: &Link) -> BTreeSet<Acl> {
    link.acls.iter().filter_map(acls::from_proto).collect()
}

/// The step that creates and deletes these ACLs.
pub fn copy_acls(create: &[&Acl], delete: &[&Acl]) -> Step {
    Step::CopyAcls(CopyAcls { create: Some(acls::list(create)), delete: Some(acls::list(delete)) })
}

/// The step that takes over and lets go of these existing ACLs.
pub fn own_acls(adopt: &[&Acl], release: &[&Acl]) -> Step {
    Step::OwnAcls(OwnAcls { adopt: Some(acls::list(adopt)), release: Some(acls::list(release)) })
}

pub(super) fn change_acls(
    data: &mut Data,
    name: &str,
    change: CopyAcls,
) -> Result<(), outcome::Error> {
    let mut owned = data.links.get(name).map(owned_acls).unwrap_or_default();
    let mut created = acls::parse(data, &change.create.unwrap_or_default())?;
    let mut deleted = acls::parse(data, &change.delete.unwrap_or_default())?;
    created.retain(|acl| !data.acls.contains(acl));
    deleted.retain(|acl| owned.remove(acl));
    if data.metadata_version >= version::LINK_CLAIMS {
        for (_, other) in data.running_links().filter(|(other, _)| *other != name) {
            deleted = &deleted - &owned_acls(other);
        }
    }
    acls::create(data, &acls::list(&Vec::from_iter(&created)))?;
    acls::delete(data, &acls::list(&Vec::from_iter(&deleted)))?;
    owned.extend(created);
    set_acls(data, name, &owned);
    Ok(())
}

pub(super) fn change_owner(
    data: &mut Data,
    name: &str,
    change: OwnAcls,
) -> Result<(), outcome::Error> {
    let owned = data.links.get(name).map(owned_acls).unwrap_or_default();
    let mut owned = &owned - &acls::parse(data, &change.release.unwrap_or_default())?;
    let adopted = acls::parse(data, &change.adopt.unwrap_or_default())?;
    owned.extend(adopted.into_iter().filter(|acl| data.acls.contains(acl)));
    set_acls(data, name, &owned);
    Ok(())
}

fn set_acls(data: &mut Data, name: &str, owned: &BTreeSet<Acl>) {
    if let Some(link) = data.links.get_mut(name) {
        link.acls = acls::list(&Vec::from_iter(owned)).acls;
    }
}

//! What a link remembers about single topics, subjects, ACLs and groups.

use std::collections::BTreeSet;

use jangbu_base::protocol::proto::metadata::change_link::Keep;
use jangbu_base::protocol::proto::metadata::kept::Item as Stored;
use jangbu_base::protocol::proto::metadata::{Kept, Link};
use jangbu_base::security::acl::Acl;
use prost::Message;
use uuid::Uuid;

use crate::acls;

/// An exception to the rule that a link makes what it selects equal to its source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// It was deleted here after its promotion. The id is nil for a source without topic ids.
    DeletedTopic(String, Uuid),
    /// This registry had it before the link.
    Subject(String),
    /// It is not copied again: it was handed over, or revoked here before a reversal.
    ReleasedAcl(Acl),
    /// The id or GUID of a schema that stored records name, and that could not be copied; `*` for any.
    MissingSchema(String),
    /// A mirror that has lost records which the groups' positions may depend on.
    IncompleteTopic(String, Uuid),
    /// A group whose configs are copies.
    ConfiguredGroup(String),
    /// It was given with a failover.
    Waiver(String),
    /// An encoded record that only stored commands of version 13 use.
    Obsolete(Vec<u8>),
}

impl Item {
    pub fn to_proto(&self) -> Kept {
        let (item, id) = match self.clone() {
            Self::DeletedTopic(name, id) => (Stored::DeletedTopic(name), Some(id)),
            Self::IncompleteTopic(name, id) => (Stored::IncompleteTopic(name), Some(id)),
            Self::Subject(name) => (Stored::Subject(name), None),
            Self::ReleasedAcl(acl) => (Stored::ReleasedAcl(acls::to_proto(&acl)), None),
            Self::MissingSchema(name) => (Stored::MissingSchema(name), None),
            Self::ConfiguredGroup(name) => (Stored::ConfiguredGroup(name), None),
            Self::Waiver(name) => (Stored::Waiver(name), None),
            Self::Obsolete(encoded) => return Kept::decode(&encoded[..]).unwrap_or_default(),
        };
        Kept { item: Some(item), topic_id: id.map(Vec::from).unwrap_or_default() }
    }

    fn from_proto(stored: &Kept) -> Option<Self> {
        let id = || Uuid::from_slice(&stored.topic_id).ok();
        Some(match stored.item.clone()? {
            Stored::DeletedTopic(name) => Self::DeletedTopic(name, id()?),
            Stored::IncompleteTopic(name) => Self::IncompleteTopic(name, id()?),
            Stored::Subject(name) => Self::Subject(name),
            Stored::ReleasedAcl(acl) => Self::ReleasedAcl(acls::from_proto(&acl)?),
            Stored::MissingSchema(name) => Self::MissingSchema(name),
            Stored::ConfiguredGroup(name) => Self::ConfiguredGroup(name),
            Stored::Waiver(name) => Self::Waiver(name),
            _ => Self::Obsolete(stored.encode_to_vec()),
        })
    }
}

/// What a link remembers.
pub fn kept(link: &Link) -> BTreeSet<Item> {
    link.kept.iter().filter_map(Item::from_proto).collect()
}

/// The change that adds and removes these items.
pub fn keep(add: &[Item], remove: &[Item]) -> Keep {
    let [add, remove] = [add, remove].map(|items| items.iter().map(Item::to_proto).collect());
    Keep { add, remove, has_kept_subjects: false }
}

pub(super) fn change(link: &mut Link, change: Keep) {
    let mut items = kept(link);
    for item in change.remove.iter().filter_map(Item::from_proto) {
        items.remove(&item);
    }
    items.extend(change.add.iter().filter_map(Item::from_proto));
    items.retain(|item| !link.has_owners || !matches!(item, Item::Obsolete(_)));
    link.kept = items.iter().map(Item::to_proto).collect();
    link.has_kept_subjects |= change.has_kept_subjects;
}

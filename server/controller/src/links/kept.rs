//! The record of ownership: what this cluster keeps although a link selects it. The source owns all the rest.

use std::collections::BTreeSet;

use jangbu_base::protocol::proto::metadata::change_link::Keep;
use jangbu_base::protocol::proto::metadata::{Kept, Link, kept};
use jangbu_base::security::acl::Acl;
use uuid::Uuid;

use crate::acls;

/// Something that a link does not make equal to its source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// It was deleted here after its promotion. The id is nil for a source without topic ids.
    DeletedTopic(String, Uuid),
    /// This registry had it before the link.
    Subject(String),
    /// Both clusters were given it.
    SharedAcl(Acl),
    /// The source has it, but it was revoked here.
    RevokedAcl(Acl),
    /// A group that is further in the mirror with this id than the source's group of that name.
    GroupAhead(String, Uuid),
    /// A group whose positions in the mirror with this id were deleted here, and are not copied again yet.
    DeletedGroup { group: String, topic: Uuid, is_share: bool },
    /// The id or GUID of a schema that stored records name, and that could not be copied; `*` for any.
    MissingSchema(String),
}

impl Item {
    pub fn to_proto(&self) -> Kept {
        let (item, topic_id) = match self {
            Self::DeletedTopic(name, id) => {
                (kept::Item::DeletedTopic(name.clone()), id.as_bytes().to_vec())
            }
            Self::GroupAhead(name, id) => {
                (kept::Item::GroupAhead(name.clone()), id.as_bytes().to_vec())
            }
            Self::DeletedGroup { group, topic, is_share } => {
                let item = if *is_share {
                    kept::Item::DeletedShareGroup
                } else {
                    kept::Item::DeletedGroup
                };
                (item(group.clone()), topic.as_bytes().to_vec())
            }
            Self::MissingSchema(name) => (kept::Item::MissingSchema(name.clone()), Vec::new()),
            Self::Subject(name) => (kept::Item::Subject(name.clone()), Vec::new()),
            Self::SharedAcl(acl) => (kept::Item::SharedAcl(acls::to_proto(acl)), Vec::new()),
            Self::RevokedAcl(acl) => (kept::Item::RevokedAcl(acls::to_proto(acl)), Vec::new()),
        };
        Kept { item: Some(item), topic_id }
    }

    fn from_proto(stored: &Kept) -> Option<Self> {
        Some(match stored.item.as_ref()? {
            kept::Item::DeletedTopic(name) => {
                Self::DeletedTopic(name.clone(), Uuid::from_slice(&stored.topic_id).ok()?)
            }
            kept::Item::GroupAhead(name) => {
                Self::GroupAhead(name.clone(), Uuid::from_slice(&stored.topic_id).ok()?)
            }
            item @ (kept::Item::DeletedGroup(group) | kept::Item::DeletedShareGroup(group)) => {
                Self::DeletedGroup {
                    group: group.clone(),
                    topic: Uuid::from_slice(&stored.topic_id).ok()?,
                    is_share: matches!(item, kept::Item::DeletedShareGroup(_)),
                }
            }
            kept::Item::MissingSchema(name) => Self::MissingSchema(name.clone()),
            kept::Item::Subject(name) => Self::Subject(name.clone()),
            kept::Item::SharedAcl(acl) => Self::SharedAcl(acls::from_proto(acl)?),
            kept::Item::RevokedAcl(acl) => Self::RevokedAcl(acls::from_proto(acl)?),
        })
    }
}

/// What this cluster keeps against a link.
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
    link.kept = items.iter().map(Item::to_proto).collect();
    link.has_kept_subjects |= change.has_kept_subjects;
}

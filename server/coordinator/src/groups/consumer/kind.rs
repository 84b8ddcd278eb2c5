//! What differs between consumer groups and streams groups, which share membership, reconciliation and storage.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::hash::Hash;

use uuid::Uuid;

use super::group::{Context, Group};
use super::member::Subscription;
use super::records::{Piece, RegexValue};
use super::stored::Stored;
use crate::groups::records::Record;
use crate::groups::{Machine, table};

/// What has partitions that can be assigned.
pub trait Key: Debug + Clone + Ord + Hash {
    /// The weaker claim that this one includes. A member changes between the two without releasing the partition.
    fn lesser(&self) -> Option<Self> {
        None
    }

    /// The inverse of [`Self::lesser`].
    fn greater(&self) -> Option<Self> {
        None
    }
}

/// A member's metadata.
pub trait Profile: Debug + Clone + Default + Eq {
    fn instance(&self) -> Option<&str>;

    fn rebalance_timeout_ms(&self) -> i32;

    /// The session timeout of a member that uses the classic protocol.
    fn classic_timeout_ms(&self) -> Option<i32> {
        None
    }
}

/// A type of group whose coordinator computes the assignment.
pub trait Kind: Debug + Clone + Default + Eq + 'static {
    /// As in ListGroups.
    const NAME: &str;
    /// Whether an empty group still has its sources.
    const KEEPS_SOURCES: bool;

    type Key: Key;
    type Says: Profile;
    /// A stored definition of the topics that the group reads.
    type Source: Debug + Clone + Eq;
    /// The state that only this type has. It is not stored.
    type Own: Debug + Default;

    fn groups(machine: &mut Machine) -> &mut BTreeMap<String, Group<Self>>;

    fn stored(all: &table::Stored) -> Option<&Stored<Self>>;

    fn record(group: String, piece: Piece<Self>) -> Record;

    /// About the encoded size.
    fn weight(piece: &Piece<Self>) -> usize;

    fn session_timeout_ms(group: &str, context: &Context<'_>) -> i32;

    /// The topics that its members read.
    fn reads(group: &Group<Self>) -> BTreeSet<&str>;

    /// What a member must own to read partitions of a topic.
    fn key_of(group: &Group<Self>, topic: &str, id: Uuid) -> Option<Self::Key>;
}

/// Groups of the consumer protocol (KIP-848).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Consumer;

/// See [`Kind::Own`].
#[derive(Debug, Default)]
pub struct ConsumerState {
    /// With ACLs: the layout for which this coordinator has resolved each expression.
    pub(super) resolved_for: BTreeMap<String, u64>,
    /// A member has left partitions that are not reassigned yet.
    pub(super) is_bereft: bool,
    /// The members that left while it turns into a classic group, by id and instance.
    pub(super) leavers: Vec<(String, Option<String>)>,
    /// As a classic group it would be too large to be stored.
    pub(super) too_large: bool,
}

impl Key for Uuid {}

impl Profile for Subscription {
    fn instance(&self) -> Option<&str> {
        self.instance.as_deref()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms
    }

    fn classic_timeout_ms(&self) -> Option<i32> {
        self.classic.as_ref().map(|side| side.session_timeout_ms)
    }
}

impl Kind for Consumer {
    const NAME: &str = "consumer";
    const KEEPS_SOURCES: bool = false;

    type Key = Uuid;
    type Says = Subscription;
    /// Stored under its regular expression.
    type Source = RegexValue;
    type Own = ConsumerState;

    fn groups(machine: &mut Machine) -> &mut BTreeMap<String, Group> {
        &mut machine.consumers
    }

    fn stored(all: &table::Stored) -> Option<&Stored> {
        all.consumer.as_deref()
    }

    fn record(group: String, piece: Piece) -> Record {
        Record::Consumer { group, piece }
    }

    fn weight(piece: &Piece) -> usize {
        piece.weight()
    }

    fn session_timeout_ms(group: &str, context: &Context<'_>) -> i32 {
        context.session_timeout_ms(group)
    }

    fn reads(group: &Group) -> BTreeSet<&str> {
        group.names()
    }

    fn key_of(_: &Group, _: &str, id: Uuid) -> Option<Uuid> {
        Some(id)
    }
}

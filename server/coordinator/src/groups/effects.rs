//! What the group state machine wants done: responses to send, records to store.
//!
//! Invariant: a request's token gets one response.

use std::collections::HashMap;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::Token;
use super::consumer::{Heard, Refusal};
use super::group::Group;
use super::member::Member;
use super::records::Record;
use super::share;
use super::streams::StreamsHeard;
use crate::runtime::{self, Transactional};

/// A member of a group, as its leader is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub id: String,
    pub instance: Option<String>,
    pub metadata: Bytes,
}

/// The response to a join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joined {
    pub code: Option<ResponseError>,
    pub generation: i32,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub leader: String,
    pub skip_assignment: bool,
    pub member_id: String,
    pub members: Vec<JoinedMember>,
}

impl Joined {
    pub fn refused(member_id: &str, code: ResponseError) -> Self {
        Self {
            code: Some(code),
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: String::new(),
            skip_assignment: false,
            member_id: member_id.to_owned(),
            members: Vec::new(),
        }
    }
}

/// The response to a sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synced {
    pub code: Option<ResponseError>,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignment: Bytes,
}

impl Synced {
    pub fn refused(code: ResponseError) -> Self {
        Self { code: Some(code), protocol_type: None, protocol: None, assignment: Bytes::new() }
    }
}

/// The response to a request that has waited.
#[derive(Debug)]
pub enum Reply {
    Joined(Joined),
    Synced(Synced),
    Heard(Result<Heard, Refusal>),
    Streams(Box<StreamsHeard>),
    /// What was to be stored is, or why not.
    Stored(Result<(), ResponseError>),
}

impl Reply {
    /// This reply, or the error of the write that it waited for.
    pub(super) fn unless_failed(self, result: Result<(), ResponseError>) -> Self {
        let Err(code) = result else { return self };
        match self {
            Self::Joined(joined) => Self::Joined(Joined::refused(&joined.member_id, code)),
            Self::Synced(_) => Self::Synced(Synced::refused(code)),
            Self::Heard(_) | Self::Streams(_) => Self::Heard(Err(code.into())),
            Self::Stored(_) => Self::Stored(Err(code)),
        }
    }
}

/// What a group goes on with once something is stored.
#[derive(Debug)]
pub enum Then {
    /// Members get their assignments.
    Assign { group: String, generation: i32, assignments: HashMap<String, Bytes> },
    /// A static member has replaced another one; taken back when it cannot be stored.
    Replaced { group: String, replaced: Box<Replaced> },
    /// A request gets a response.
    Respond(Token),
    /// A request gets a response, if one asked for it; the group is there again when it could not be deleted.
    Deleted { group: String, token: Option<Token> },
    /// A commit to this group gets a response. With a transaction, its offsets are pending until the marker.
    Committed { group: String, token: Token, transaction: Option<Transactional> },
    /// Somebody gets a response from a consumer group, unless something before it was not stored.
    Told { group: String, failures: u64, token: Token, reply: Box<Reply> },
    /// A consumer group knows that it is stored.
    Kept { group: String },
    /// The consumer group of this name becomes this classic one.
    Turned { classic: Box<Group> },
    /// A share group learns whether these keys are stored, and a request may get a response.
    Share { group: String, keys: Vec<share::Key>, reply: Option<Box<(Token, Reply)>> },
    /// Nothing.
    Nothing,
}

impl Then {
    /// The group whose later writes count on this one.
    pub(super) fn chain(&self) -> Option<&str> {
        match self {
            Self::Told { group, .. } | Self::Kept { group } | Self::Share { group, .. } => {
                Some(group)
            }
            Self::Turned { classic } => Some(&classic.id),
            _ => None,
        }
    }

    /// The transaction that the write belongs to.
    pub(super) fn transaction(&self) -> Option<Transactional> {
        match self {
            Self::Committed { transaction, .. } => *transaction,
            _ => None,
        }
    }
}

/// How a static member came back while its group was stable.
#[derive(Debug)]
pub struct Replaced {
    pub(super) token: Token,
    /// The member before.
    pub(super) before: Member,
    pub(super) new_id: String,
    /// Who led the group before.
    pub(super) leader_before: Option<String>,
    pub(super) skips_assignment: bool,
}

/// Records that are to be stored together, and what then.
pub type Write = runtime::Write<Record, Then>;

/// What is to be done.
pub type Effects = runtime::Effects<Record, Reply, Then>;

impl Effects {
    pub(super) fn joined(&mut self, token: Token, joined: Joined) {
        self.replies.push((token, Reply::Joined(joined)));
    }

    pub(super) fn synced(&mut self, token: Token, synced: Synced) {
        self.replies.push((token, Reply::Synced(synced)));
    }

    pub(super) fn stored(&mut self, token: Token, result: Result<(), ResponseError>) {
        self.replies.push((token, Reply::Stored(result)));
    }

    pub(super) fn heard(&mut self, token: Token, heard: Result<Heard, Refusal>) {
        self.reply(token, Reply::Heard(heard));
    }
}

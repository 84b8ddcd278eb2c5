//! ConsumerGroupHeartbeat: joining, staying, being brought to one's share.
//!
//! Everything is checked before anything changes, so that what is refused leaves no trace.
//!
//! Not here: leaving (`leave.rs`), what the request says by itself (the handler).

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;

use super::group::{Context, Group};
use super::member::{Current, Member, Progress, Subscription};
use super::membership::Sender;
use super::records::Piece;
use super::{Assignment, Heard, Refusal, Visibility};

/// What a member says in a heartbeat; nothing where it is as before.
#[derive(Debug, Clone, Default)]
pub struct Beat {
    pub group: String,
    pub member_id: String,
    /// 0 to join, -1 to leave, -2 to leave for a while.
    pub epoch: i32,
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<BTreeSet<String>>,
    pub regex: Option<String>,
    pub assignor: Option<String>,
    /// What it has.
    pub owned: Option<Assignment>,
    pub client_id: String,
    pub client_host: String,
    /// With ACLs: the topics that its regular expression may match.
    pub visibility: Option<Visibility>,
}

impl Beat {
    pub(super) fn sender(&self) -> Sender<'_, uuid::Uuid> {
        let (instance, owned) = (self.instance.as_deref(), self.owned.as_ref());
        Sender { member_id: &self.member_id, instance, epoch: self.epoch, owned }
    }

    /// Whether everything is said, as when the member does not know what was heard of it.
    fn is_full(&self) -> bool {
        let subscribes = self.topics.is_some() || self.regex.is_some();
        self.epoch == 0
            || (self.rebalance_timeout_ms.is_some() && subscribes && self.owned.is_some())
    }

    /// Whether it says nothing but that the member is there; `before` is what was said before.
    fn is_only_a_sign(&self, before: &Subscription) -> bool {
        let says_less = self.rebalance_timeout_ms.is_none()
            && self.rack.is_none()
            && self.topics.is_none()
            && self.regex.is_none()
            && self.assignor.is_none()
            && self.owned.is_none();
        says_less
            && self.epoch > 0
            && before.classic.is_none()
            && (self.instance.is_none() || self.instance == before.instance)
            && self.client_id == before.client_id
            && self.client_host == before.client_host
    }

    /// What the member says now, where it said `before` before.
    fn says(&self, before: &Subscription) -> Subscription {
        let newer = |said: &Option<String>, before: &Option<String>| {
            said.clone().or_else(|| before.clone())
        };
        Subscription {
            instance: newer(&self.instance, &before.instance),
            rack: newer(&self.rack, &before.rack),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics: self.topics.clone().unwrap_or_else(|| before.topics.clone()),
            regex: newer(&self.regex, &before.regex).filter(|regex| !regex.is_empty()),
            rebalance_timeout_ms: self.rebalance_timeout_ms.unwrap_or(before.rebalance_timeout_ms),
            assignor: newer(&self.assignor, &before.assignor),
            classic: None,
        }
    }
}

impl Group {
    /// Takes a heartbeat of a member that stays or joins. The response counts once what has changed is stored.
    ///
    /// # Errors
    /// `GROUP_MAX_SIZE_REACHED`, `UNKNOWN_MEMBER_ID`, `FENCED_MEMBER_EPOCH`, `UNRELEASED_INSTANCE_ID`, `FENCED_INSTANCE_ID`,
    /// `INVALID_REGULAR_EXPRESSION`.
    pub(in crate::groups) fn heartbeat(
        &mut self,
        beat: &Beat,
        context: &Context<'_>,
    ) -> Result<Heard, Refusal> {
        self.check_capacity(
            &beat.member_id,
            beat.instance.as_deref(),
            context.limits().members_max,
        )?;
        let replaced = self.check(&beat.sender())?;
        if let Some(regex) = beat.regex.as_deref().filter(|regex| !regex.is_empty()) {
            self.check_regex(regex, beat, context.topics)?;
        }
        if let Some(old) = replaced {
            self.replace(&old, &beat.member_id);
        }
        let id = beat.member_id.as_str();
        let known = self.members.get(id).cloned();
        let before = known.as_ref().map(|member| member.says.clone()).unwrap_or_default();
        let had = known.as_ref().map(Member::assignment);
        let says = beat.says(&before);
        let matched = self.resolve_for(&says, beat, context);
        let resubscribed = matched || says.topics != before.topics || says.regex != before.regex;
        if known.is_none() || says != before {
            self.change(Piece::Member(id.to_owned(), Some(says.clone())));
        }
        let mut member =
            known.unwrap_or_else(|| Member::new(id.to_owned(), says.clone(), Current::default()));
        member.says = says;
        member.heard(context.now.ms, context.session_timeout_ms(&self.id));
        self.advance(member, resubscribed, beat.owned.as_ref(), context);
        let member = self.members.get(id).ok_or(ResponseError::UnknownMemberId)?;
        let has = member.assignment();
        let is_told = beat.is_full() || had.as_ref() != Some(&has);
        Ok(Heard {
            member_id: id.to_owned(),
            epoch: member.current.epoch,
            interval_ms: self.interval_ms(
                member.current.progress,
                context.heartbeat_interval_ms(&self.id),
                context.now,
            ),
            assignment: is_told.then_some(has),
        })
    }

    /// Hears a member that says nothing but that it is there, while there is nothing to do for it; `None` when that is not so. All that
    /// would change by [`Group::heartbeat`] is when it was heard.
    pub(super) fn hear_again(&mut self, beat: &Beat, context: &Context<'_>) -> Option<Heard> {
        let is_calm =
            self.epoch == self.target_epoch && self.seen_layout == Some(context.topics.layout);
        if !is_calm || !self.is_level() {
            return None;
        }
        if self.stale_regex(&self.members.get(&beat.member_id)?.says, context).is_some() {
            return None;
        }
        let timeout_ms = context.session_timeout_ms(&self.id);
        let interval_ms = self.interval_ms(
            Progress::Stable,
            context.heartbeat_interval_ms(&self.id),
            context.now,
        );
        let target_epoch = self.target_epoch;
        let member = self.members.get_mut(&beat.member_id)?;
        let is_there = member.current.is_at(target_epoch) && beat.epoch == target_epoch;
        if !(is_there && beat.is_only_a_sign(&member.says)) {
            return None;
        }
        member.heard(context.now.ms, timeout_ms);
        let (member_id, epoch) = (member.id.clone(), target_epoch);
        Some(Heard { member_id, epoch, interval_ms, assignment: None })
    }
}

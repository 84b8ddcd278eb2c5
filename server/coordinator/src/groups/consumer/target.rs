//! What the group as a whole comes to: its epoch, the topics that expressions match, and the target assignment.
//!
//! Source: KIP-848; KIP-1101 (the hash of the topics); KIP-1263 (time between assignments).

use std::collections::{BTreeMap, BTreeSet};

use super::assignor::{Sharer, Sharing};
use super::group::{Context, Group};
use super::reconcile::Step;
use super::records::{Piece, RegexValue};
use super::{Assignment, Beat, Catalog, Refusal, regex};

impl Group {
    /// Begins a new epoch where `changed` says so, or where the topics are not what they were. Expressions are resolved before
    /// ([`Group::resolve_regexes`]): after this the topics of now count as seen.
    pub(super) fn maybe_bump(&mut self, changed: bool, context: &Context<'_>) {
        let topics = context.topics;
        if !changed && self.seen_layout == Some(topics.layout) {
            return;
        }
        self.seen_layout = Some(topics.layout);
        let metadata_hash = topics.hash(self.names().into_iter());
        if changed || metadata_hash != self.metadata_hash {
            self.next_epoch(metadata_hash, context.now);
        }
    }

    /// Works out the expressions that nobody has asked for before, and all of them when there are other topics; forgets those
    /// that nobody asks for any more. True when a member gets other topics by it. With ACLs it only forgets (`visibility.rs`).
    pub(super) fn resolve_regexes(&mut self, context: &Context<'_>) -> bool {
        let asked: BTreeSet<String> =
            self.members.values().filter_map(|member| member.says.regex.clone()).collect();
        if asked.is_empty() && self.sources.is_empty() {
            return false;
        }
        let gone: Vec<String> =
            self.sources.keys().filter(|known| !asked.contains(*known)).cloned().collect();
        for expression in gone {
            self.sources.remove(&expression);
            self.own.resolved_for.remove(&expression);
            self.change(Piece::Source(expression, None));
        }
        if context.topics.is_restricted {
            return false;
        }
        let anew = self.seen_layout != Some(context.topics.layout);
        let mut changed = false;
        for expression in asked {
            let known = self.sources.get(&expression);
            if known.is_some() && !anew {
                continue;
            }
            // It was checked when it came in; what another coordinator took, or has too many topics by now, stays as it was.
            let topics = match regex::resolve(&expression, context.topics) {
                Ok(topics) => topics,
                Err(_) => known.map(|known| known.topics.clone()).unwrap_or_default(),
            };
            changed |= self.set_matches(expression, topics, context);
        }
        changed
    }

    /// Stores the topics that an expression matches. True if they have changed.
    pub(super) fn set_matches(
        &mut self,
        expression: String,
        topics: BTreeSet<String>,
        context: &Context<'_>,
    ) -> bool {
        if self.sources.get(&expression).is_some_and(|known| known.topics == topics) {
            return false;
        }
        let version = i64::try_from(context.topics.layout).unwrap_or(i64::MAX);
        let value = RegexValue { topics, version, resolved_ms: context.now.wall_ms };
        self.change(Piece::Source(expression.clone(), Some(value.clone())));
        self.sources.insert(expression, value);
        true
    }

    /// Checks an expression that a member comes with.
    ///
    /// # Errors
    /// `INVALID_REGULAR_EXPRESSION`.
    pub(super) fn check_regex(
        &self,
        asked: &str,
        beat: &Beat,
        topics: &Catalog,
    ) -> Result<(), Refusal> {
        match self.sources.contains_key(asked) {
            true => Ok(()),
            false => {
                regex::resolve_visible(asked, topics, |name| beat.sees(name, topics)).map(|_| ())
            }
        }
    }

    /// The epoch that members can be brought to now.
    pub(super) fn attainable_epoch(&self, context: &Context<'_>) -> i32 {
        let is_early = self.is_too_early(context.assignment_interval_ms(&self.id), context.now);
        if self.epoch > self.target_epoch && is_early { self.target_epoch } else { self.epoch }
    }

    /// Shares out anew what the members subscribe to, if that was not done for this epoch and it is time.
    pub(super) fn maybe_assign(&mut self, context: &Context<'_>) {
        if self.attainable_epoch(context) <= self.target_epoch {
            return;
        }
        let sharer = |member: &super::member::Member| Sharer {
            instance: member.says.instance.clone(),
            rack: member.says.rack.clone(),
            topics: context.topics.ids(self.names_of(&member.says)),
        };
        let members = self.members.iter().map(|(id, member)| (id.clone(), sharer(member)));
        let sharing =
            Sharing { members: members.collect(), before: &self.targets, topics: context.topics };
        let targets: BTreeMap<String, Assignment> =
            self.assignor(context.limits()).assign(&sharing);
        self.set_targets(targets, context.now.wall_ms);
    }

    /// Takes what a member says now, and brings it towards what it shall have by that. `owned` is what it says it has.
    pub(super) fn advance(
        &mut self,
        member: super::member::Member,
        resubscribed: bool,
        owned: Option<&Assignment>,
        context: &Context<'_>,
    ) {
        let id = member.id.clone();
        let assignor = self.assignor(context.limits());
        self.insert(member);
        let reassigned = self.assignor(context.limits()) != assignor;
        let matched = self.resolve_regexes(context);
        let changed = resubscribed || matched || reassigned;
        self.maybe_bump(changed || self.epoch == 0, context);
        self.maybe_assign(context);
        let resubscribed = resubscribed || matched;
        let Some(member) = self.members.get(&id) else { return };
        if !resubscribed && member.current.is_at(self.target_epoch) {
            return;
        }
        let subscribed = context.topics.ids(self.names_of(&member.says));
        let step = Step {
            is_subscribed: &|topic| subscribed.contains(topic),
            resubscribed,
            is_free: &|topic, partition| self.is_free(topic, partition, &id),
            ..self.step(member, owned)
        };
        self.set_current(&id, step.take(), context.now);
    }
}

//! Regular expressions under ACLs: an expression matches only topics that a member who subscribes to it may describe.
//!
//! Principals are not stored, so an expression is resolved only during the heartbeat of such a member: the first one after
//! the metadata (topics or ACLs) or the coordinator has changed. As in Kafka, the result holds for all members with that
//! expression, even if they are different principals. Fetch is authorized separately.
//!
//! Not here: expressions without ACLs (`target.rs`).

use std::fmt;
use std::sync::Arc;

use super::group::{Context, Group};
use super::member::Subscription;
use super::{Beat, Catalog, regex};

/// The topics that the sender of a heartbeat may describe.
#[derive(Clone)]
pub struct Visibility {
    /// The ACLs are those of this layout of the metadata, or newer.
    layout: u64,
    allows: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl Visibility {
    pub fn new(layout: u64, allows: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { layout, allows: Arc::new(allows) }
    }
}

impl fmt::Debug for Visibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Visibility").field("layout", &self.layout).finish_non_exhaustive()
    }
}

impl Beat {
    /// Whether the sender's expression may match a topic. Under ACLs, a heartbeat without a visibility sees none.
    pub(super) fn sees(&self, topic: &str, topics: &Catalog) -> bool {
        self.visibility.as_ref().map_or(!topics.is_restricted, |visible| (visible.allows)(topic))
    }
}

impl Group {
    /// The member's expression, if its next heartbeat has to resolve it.
    pub(super) fn stale_regex<'a>(
        &self,
        says: &'a Subscription,
        context: &Context<'_>,
    ) -> Option<&'a str> {
        let topics = context.topics;
        let expression = says.regex.as_deref().filter(|_| topics.is_restricted)?;
        (self.own.resolved_for.get(expression) != Some(&topics.layout)).then_some(expression)
    }

    /// Resolves the expression of the member that sends `beat`, if it is stale. True if it now matches other topics.
    pub(super) fn resolve_for(
        &mut self,
        says: &Subscription,
        beat: &Beat,
        context: &Context<'_>,
    ) -> bool {
        let (Some(expression), Some(visibility)) =
            (self.stale_regex(says, context), &beat.visibility)
        else {
            return false;
        };
        let sees = |topic: &str| beat.sees(topic, context.topics);
        let topics =
            regex::resolve_visible(expression, context.topics, sees).unwrap_or_else(|_| {
                // It matches too many topics by now: it gains none, but still loses those that are denied.
                let known =
                    self.sources.get(expression).into_iter().flat_map(|known| &known.topics);
                known.filter(|topic| sees(topic.as_str())).cloned().collect()
            });
        // ACLs that are older than the catalog leave the expression stale.
        let layout = visibility.layout.min(context.topics.layout);
        self.own.resolved_for.insert(expression.to_owned(), layout);
        self.set_matches(expression.to_owned(), topics, context)
    }
}

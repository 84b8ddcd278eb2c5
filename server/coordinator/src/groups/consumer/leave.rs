//! Leaving a consumer group: for good, for a while, or because nothing is heard any more.

use super::group::{Context, Group};
use super::{Beat, Heard, Refusal};

impl Group {
    /// Lets a member go: a static one with epoch -2 keeps its place until its session ends.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID`, `FENCED_INSTANCE_ID`.
    pub(in crate::groups) fn leave(
        &mut self,
        beat: &Beat,
        context: &Context<'_>,
    ) -> Result<Heard, Refusal> {
        if let Some(id) = self.depart(&beat.sender())? {
            self.remove(&[id], context);
        }
        Ok(Heard {
            member_id: beat.member_id.clone(),
            epoch: beat.epoch,
            interval_ms: 0,
            assignment: None,
        })
    }

    /// Takes members out for good; the others share what they had as soon as they are heard.
    pub(super) fn remove(&mut self, ids: &[String], context: &Context<'_>) {
        let mut any = false;
        for id in ids {
            any |= self.take_out(id).is_some();
        }
        if any {
            // As a classic group the others share it out by themselves, in the generation that follows this epoch.
            self.own.is_bereft = true;
            if !self.turns_classic(context) {
                self.share_out_what_was_left(context);
            }
        }
    }

    /// Begins a new epoch if somebody has left something.
    pub(super) fn share_out_what_was_left(&mut self, context: &Context<'_>) {
        if std::mem::take(&mut self.own.is_bereft) {
            self.resolve_regexes(context);
            self.maybe_bump(true, context);
            if self.members.is_empty() {
                // Nothing is shared out to nobody, so that whoever comes next need not wait for the next assignment.
                self.target_is_made(0);
            }
        }
    }

    /// Takes out who was not heard for a session, or has not done in time what a rebalance asks of it. Their ids.
    pub(in crate::groups) fn expire(&mut self, context: &Context<'_>) -> Vec<String> {
        if self.turning {
            return Vec::new();
        }
        let late = self.late(context.now);
        self.remove(&late, context);
        late
    }
}

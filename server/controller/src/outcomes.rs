//! The outcomes of the latest commands, so that a retried command takes effect once (Raft dissertation, section 6.3).
//!
//! Commands with a request id are numbered as they are applied. A request carries a *position*: a count of such commands that
//! its sender knew to be applied before it first sent the request. Its own number cannot be lower. If the table reaches back to
//! that position and lacks the id, the request is new. If the table does not, the request is refused as expired.
//!
//! Invariant: the table is a function of the log, and part of every checkpoint. It needs no clock and no state on the sender.

use std::collections::VecDeque;

use super::{Data, outcome, proto};
use jangbu_base::protocol::version;

const OUTCOMES_MAX: usize = 4096;
/// What each takes in a checkpoint, roughly.
const OUTCOME_BYTES: usize = 20;

/// The table.
#[derive(Debug, Clone, Default)]
pub(super) struct Outcomes {
    /// The number of the oldest outcome.
    start: u64,
    kept: VecDeque<proto::outcomes::Kept>,
}

impl Outcomes {
    /// How many commands with a request id have been applied.
    pub(super) fn position(&self) -> u64 {
        self.start.saturating_add(self.kept.len() as u64)
    }

    /// Roughly its size in a checkpoint.
    pub(super) fn bytes(&self) -> usize {
        OUTCOME_BYTES * self.kept.len()
    }

    pub(super) fn to_proto(&self) -> Option<proto::Outcomes> {
        let kept = self.kept.iter().copied().collect();
        (self.position() > 0).then_some(proto::Outcomes { start: self.start, kept })
    }

    pub(super) fn from_proto(stored: proto::Outcomes) -> Self {
        Self { start: stored.start, kept: stored.kept.into() }
    }

    /// The response to a request that must not be applied.
    fn find(&self, request: proto::RequestId) -> Option<proto::Outcome> {
        let since = self.position().saturating_sub(request.position);
        let mut later = self.kept.iter().rev().take(usize::try_from(since).unwrap_or(usize::MAX));
        if let Some(kept) = later.find(|kept| kept.id == request.id) {
            return Some(kept.outcome.unwrap_or_default());
        }
        let expired =
            proto::Outcome { error: outcome::Error::Expired.into(), ..Default::default() };
        (!(self.start..=self.position()).contains(&request.position)).then_some(expired)
    }

    fn record(&mut self, id: u64, outcome: proto::Outcome) {
        if self.kept.len() >= OUTCOMES_MAX {
            self.kept.pop_front();
            self.start = self.start.saturating_add(1);
        }
        self.kept.push_back(proto::outcomes::Kept { id, outcome: Some(outcome) });
    }
}

/// Calls `apply` unless `request` has been applied, or may have been.
pub(super) fn once(
    data: &mut Data,
    request: Option<proto::RequestId>,
    apply: impl FnOnce(&mut Data) -> proto::Outcome,
) -> proto::Outcome {
    // Releases below this version ignored the id, and their logs must replay as they applied.
    let Some(request) = request.filter(|_| data.metadata_version >= version::REQUEST_IDS) else {
        return apply(data);
    };
    let outcome = data.outcomes.find(request).unwrap_or_else(|| {
        let outcome = apply(data);
        data.outcomes.record(request.id, outcome);
        outcome
    });
    proto::Outcome { position: data.outcomes.position(), ..outcome }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use jangbu_engine::{EntryKind, Offset};
    use prost::Message;

    use super::*;
    use crate::{Command, Holder, MetadataMachine, SharedImage};
    use jangbu_replication::consensus::{Committed, StateMachine};

    struct Replica(Arc<SharedImage>, MetadataMachine);

    impl Replica {
        fn new(version: u32) -> Self {
            let image = Arc::new(SharedImage::new(&Holder::default()));
            image.update(|data| data.metadata_version = version);
            Self(Arc::clone(&image), MetadataMachine::new(image, Holder::default()))
        }

        fn restarted(&self) -> Self {
            let mut next = Self::new(1);
            next.1.restore(&self.1.checkpoint(), Offset(0)).unwrap();
            next
        }

        fn apply(&mut self, id: u64, position: u64, command: Command) -> proto::Outcome {
            let request = Some(proto::RequestId { id, position });
            let payload = proto::Command { command: Some(command), request }.encode_to_vec();
            let (kind, base_offset, next_offset) = (EntryKind::Command, Offset(0), Offset(0));
            let reply =
                self.1.apply(&Committed { kind, base_offset, next_offset, payload: &payload });
            proto::Outcome::decode(reply).unwrap()
        }
    }

    fn allocate() -> Command {
        Command::AllocateProducerIds(proto::AllocateProducerIds { count: 1 })
    }

    #[test]
    fn a_retry_does_not_bring_back_a_deleted_topic_once_all_replicas_know_request_ids() {
        let id = vec![1; 16];
        let create = proto::CreateTopic { name: "t".into(), id: id.clone(), ..Default::default() };
        let delete = proto::DeleteTopic { id, last_term: 0 };
        for (version, returns) in [(version::REQUEST_IDS, false), (version::REQUEST_IDS - 1, true)]
        {
            let mut replica = Replica::new(version);
            replica.apply(1, 0, Command::CreateTopic(create.clone()));
            replica.apply(2, 1, Command::DeleteTopic(delete.clone()));
            let mut replica = replica.restarted();
            let retried = replica.apply(1, 0, Command::CreateTopic(create.clone()));
            assert_eq!(retried.error(), outcome::Error::None);
            assert_eq!(replica.0.read().topic("t").is_some(), returns);
        }
    }

    #[test]
    fn the_size_that_paces_checkpoints_includes_the_outcomes() {
        let mut replica = Replica::new(version::REQUEST_IDS);
        for id in 0..1000 {
            replica.apply(id, id, allocate());
        }
        assert!(2 * replica.1.checkpoint_bytes() >= replica.1.checkpoint().len() as u64);
    }

    #[test]
    fn a_duplicate_gets_the_first_outcome_or_expires_but_is_never_applied() {
        let mut replica = Replica::new(version::REQUEST_IDS);
        let count = OUTCOMES_MAX as u64 + 1;
        let first: Vec<_> = (0..count).map(|id| replica.apply(id, id, allocate())).collect();
        let mut replica = replica.restarted();
        let before = replica.1.checkpoint();
        assert_eq!(replica.apply(1, 1, allocate()), proto::Outcome { position: count, ..first[1] });
        let expired = replica.apply(0, 0, allocate());
        assert_eq!(expired.error(), outcome::Error::Expired);
        assert_eq!(replica.1.checkpoint(), before);
        assert_eq!(
            replica.apply(count, expired.position, allocate()).error(),
            outcome::Error::None
        );
    }
}

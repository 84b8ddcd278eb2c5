//! Why a dead letter cannot be written, and what an operator can do about it.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::letter::Origin;
use jangbu_broker::topics::Refusal;
use jangbu_replication::partition;

pub(super) const OTHER_CHECKS: &str = "resolve the other findings of `jangbu cluster health`";

/// An offset, and whether its letter is committed.
pub(super) type Outcome = (i64, Result<(), Arc<Obstacle>>);

#[derive(Debug)]
pub(super) struct Obstacle {
    pub(super) reason: String,
    pub(super) remedy: String,
}

impl Obstacle {
    pub(super) fn new(reason: &str, remedy: &str) -> Self {
        Self { reason: format!("{reason:.400}"), remedy: remedy.to_owned() }
    }

    pub(super) fn unreadable(origin: &Origin, error: &partition::Error) -> Self {
        let reason = format!("cannot read {}-{}: {error}", origin.topic, origin.partition);
        Self::new(&reason, OTHER_CHECKS)
    }

    pub(super) fn refused(target: &str, refusal: &Refusal) -> Self {
        let remedy = match refusal.code {
            ResponseError::MessageTooLarge => &format!("raise max.message.bytes of topic {target}"),
            ResponseError::InvalidRecord => {
                &format!("turn off compaction and schema validation on topic {target}")
            }
            ResponseError::InvalidTimestamp => {
                &format!("set message.timestamp.type=LogAppendTime on topic {target}")
            }
            _ => OTHER_CHECKS,
        };
        Self::new(&refusal.message, remedy)
    }
}

//! The controller ends a promotion once every partition is cut, and an adoption once every partition is fenced and has no
//! open transaction.

use std::time::Duration;

use jangbu_base::protocol::proto::links::{State, TopicStatus};
use jangbu_controller::Topic;
use jangbu_controller::links::{Mirror, One, SetMirrors, Step};
use tokio::time::sleep;

use crate::runner::{Runner, replacement, state_of};

const POLL: Duration = Duration::from_millis(100);
/// A new controller may cause no change of the metadata.
const IDLE_POLL: Duration = Duration::from_secs(2);
/// Topics in one command.
const TOGETHER_MAX: usize = 50;

impl Runner {
    pub(super) async fn complete_transitions(&self) {
        let mut changes = self.broker().controller.changes();
        loop {
            let leads = self.broker().controller.leads();
            let topics =
                if leads { self.topics(&[State::Promoting, State::Adopting]) } else { Vec::new() };
            if topics.is_empty() {
                let _ = tokio::time::timeout(IDLE_POLL, changes.changed()).await;
            } else {
                let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
                let mut done = Vec::new();
                for status in self.status(&names).await.topics {
                    let found = topics.binary_search_by(|topic| topic.name.cmp(&status.name));
                    done.extend(found.ok().and_then(|at| completed(&topics[at], &status)));
                }
                if let Err(error) = self.set_mirrors(done).await {
                    jangbu_log::debug!(link = self.link.name, %error, "failed to record a mirror's state; retrying");
                }
            }
            sleep(POLL).await;
        }
    }

    pub(crate) async fn set_mirrors(
        &self,
        topics: Vec<One>,
    ) -> Result<(), jangbu_controller::Error> {
        for some in topics.chunks(TOGETHER_MAX) {
            self.change(Step::SetMirrors(SetMirrors { topics: some.to_vec() })).await?;
        }
        Ok(())
    }
}

fn completed(topic: &Topic, status: &TopicStatus) -> Option<One> {
    let mut mirror = Mirror::clone(topic.mirror.as_ref()?);
    if status.state() != state_of(topic) || status.partitions.len() != topic.partitions.len() {
        return None;
    }
    if status.state() == State::Promoting {
        mirror.cuts = status.partitions.iter().map(|it| it.cut.clone()).collect::<Option<_>>()?;
        mirror.set_state(State::Promoted);
        return Some(replacement(topic, mirror));
    }
    let ends: Vec<_> = status
        .partitions
        .iter()
        .map(|it| it.end.filter(|_| it.is_fenced && !it.has_open_transaction))
        .collect::<Option<_>>()?;
    mirror.has_diverged = !std::mem::take(&mut mirror.cuts).iter().map(|cut| cut.offset).eq(ends);
    mirror.set_state(if mirror.has_diverged { State::Failed } else { State::Mirroring });
    if mirror.has_diverged {
        "it was written to during the reversal; delete it to copy it again"
            .clone_into(&mut mirror.reason);
    }
    Some(replacement(topic, mirror))
}

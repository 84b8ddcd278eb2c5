//! The periodic work of a link beside copying records. Each part runs at its own pace, and keeps its last error.
//!
//! The controller follows topics, configs, ACLs and schemas, and completes transitions. Every node follows the groups that it
//! coordinates, and the source's ends of the partitions that it leads without fetching them.

mod acls;
mod configs;
mod groups;
pub(crate) mod topics;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use jangbu_controller::links::Step;
use jangbu_panics::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::layout::Bound;
use crate::runner::Runner;
use crate::source::Result;

/// The pause between two rounds of a part, unless the first took long.
const INTERVAL: Duration = Duration::from_secs(3);
/// A part takes at most one in this many seconds, up to [`INTERVAL_MAX`].
const COST_FACTOR: u32 = 20;
const INTERVAL_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Topics,
    Configs,
    Acls,
    Schemas,
    Groups,
    Ends,
}

#[derive(Debug, Default)]
pub(crate) struct Following {
    problems: Mutex<BTreeMap<Part, String>>,
    /// Held while positions are copied, so that older ones do not replace newer ones.
    groups: tokio::sync::Mutex<()>,
    /// Since when the source has lacked each topic.
    missing: Mutex<BTreeMap<uuid::Uuid, Instant>>,
}

impl Following {
    pub(crate) fn problems(&self) -> Vec<String> {
        let distinct: BTreeSet<_> = self.problems.lock().values().cloned().collect();
        distinct.into_iter().collect()
    }
}

impl Runner {
    pub(crate) async fn follow(&self) {
        let parts =
            [Part::Topics, Part::Configs, Part::Acls, Part::Schemas, Part::Groups, Part::Ends];
        tokio::join!(join_all(parts.map(|part| self.repeat(part))), self.complete_transitions());
    }

    async fn repeat(&self, part: Part) {
        loop {
            let begun = Instant::now();
            let problem = if self.is_due(part) { self.follow_part(part).await.err() } else { None };
            let pause = if problem.is_some() { INTERVAL } else { begun.elapsed() * COST_FACTOR };
            self.note(part, problem);
            sleep(pause.clamp(INTERVAL, INTERVAL_MAX)).await;
        }
    }

    fn is_due(&self, part: Part) -> bool {
        match part {
            Part::Ends => true,
            Part::Groups => !self.is_paused(),
            _ => !self.is_paused() && self.broker().controller.leads(),
        }
    }

    fn note(&self, part: Part, problem: Option<String>) {
        let mut problems = self.following.problems.lock();
        let Some(problem) = problem.map(|problem| format!("{problem:.1000}")) else {
            problems.remove(&part);
            return;
        };
        if !problems.contains_key(&part) && !problems.values().any(|known| *known == problem) {
            jangbu_log::warn!(
                link = self.link.name,
                reason = problem,
                "the link cannot follow its source; retrying"
            );
        }
        problems.insert(part, problem);
    }

    /// One round.
    pub(crate) fn follow_part(&self, part: Part) -> BoxFuture<'_, Result<()>> {
        match part {
            Part::Topics => Box::pin(async { topics::describe(&self.follow_topics().await?) }),
            Part::Configs => Box::pin(async { self.follow_configs().await.map(drop) }),
            Part::Acls => Box::pin(self.follow_acls()),
            Part::Schemas => Box::pin(self.follow_schemas()),
            Part::Groups => Box::pin(self.follow_groups()),
            Part::Ends => Box::pin(self.follow_ends()),
        }
    }

    /// The source, if it responded a moment ago. So all parts report an outage in the same words.
    async fn checked_source(&self) -> Result<std::sync::Arc<dyn crate::source::Source>> {
        let now = Instant::now();
        self.layout(now.checked_sub(INTERVAL).unwrap_or(now)).await?;
        self.source().await
    }

    async fn follow_schemas(&self) -> Result<()> {
        if self.link.spec.skips_schemas || self.is_ended() {
            return Ok(());
        }
        let copied = self.checked_source().await?.copy_schemas(self.node.registry.clone()).await;
        let has_schemas = copied.map_err(|reason| format!("cannot copy schemas: {reason}"))?;
        if has_schemas && self.read(|link| link.has_schemas) == Some(false) {
            self.change(Step::HasSchemas(true)).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Keeps the lag of paused mirrors current, and notices a source that grows after a promotion.
    async fn follow_ends(&self) -> Result<()> {
        let idle: Vec<_> = (self.led.lock().values().filter(|led| led.copier.is_none()))
            .map(|led| (led.topic.clone(), led.index, led.progress.clone()))
            .collect();
        if idle.is_empty() {
            return Ok(());
        }
        // The source of a promoted topic is expected to go away.
        let (Ok(layout), Ok(source)) =
            (self.layout(Instant::now()).await, self.checked_source().await)
        else {
            return Ok(());
        };
        let known = idle.iter().filter(|(topic, ..)| layout.source_of(topic).is_some());
        let places: Vec<_> = known.map(|(topic, index, _)| (topic.name.clone(), *index)).collect();
        let (ends, now) = (layout.offsets(&*source, &places, Bound::End).await, Instant::now());
        for (topic, index, progress) in idle {
            if let Some(Ok(end)) = ends.get(&(topic.name.clone(), index)) {
                progress.lock().observe(*end, now);
            }
        }
        Ok(())
    }
}

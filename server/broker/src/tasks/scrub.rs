//! The background scrub: finds damage before a client or a follower needs the data.
//!
//! A pass has three phases: every SST file is read from the disk; the entries of each log are verified and compared with
//! the other replicas, bucket by bucket; compacted batches are verified. No phase involves a Raft instance, so idle
//! partitions stay quiesced.
//!
//! Not here: the checks and their pace (the engine's two `scrub.rs`), the repair (`repair.rs`).

mod compare;
mod findings;
mod pace;
mod pass;
mod progress;
mod replica;

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use jangbu_boxed::boxed;
use jangbu_engine::rules::scrub::{START_DELAY, Settings};
use tokio::time::Instant;

pub use compare::serve;

use crate::{Broker, now_ms};
use findings::StoredFindings;
use pass::Pass;
use progress::Progress;

/// In place of [`START_DELAY`] on a broker that starts without replicas, and so has no old data to verify.
const EMPTY_DELAY: Duration = Duration::from_secs(120);

/// Runs until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    let progress = Progress::load(&broker.engine).await;
    let last_pass = progress.last_pass_ms.and_then(|ms| u64::try_from(ms).ok());
    let last_pass = last_pass.and_then(|ms| UNIX_EPOCH.checked_add(Duration::from_millis(ms)));
    broker.scrub.count(|totals| totals.last_pass = last_pass);
    let mut findings = StoredFindings::restore(&broker, progress.position.is_some()).await;
    let has_findings = progress.has_findings || broker.scrub.has_findings();
    let mut pass = Pass::new(&broker, Progress { has_findings, ..progress });
    tokio::select! {
        () = broker.draining.cancelled() => {}
        () = repeat(&broker, &mut pass) => {}
        () = findings.follow(&broker) => {}
    }
    findings.save(&broker).await;
    if pass.progress.position.is_some() {
        pass.save().await;
    }
}

async fn repeat(broker: &Broker, pass: &mut Pass<'_>) {
    let started = Instant::now();
    let Progress { position, cost_bytes, has_findings, last_pass_ms } = pass.progress;
    let age_ms = last_pass_ms.and_then(|ms| u64::try_from(now_ms().saturating_sub(ms)).ok());
    // The marks on logs that differ are kept in memory only, so a restart must renew them soon.
    let age = age_ms.filter(|_| !has_findings).map_or(Duration::MAX, Duration::from_millis);
    let is_first = last_pass_ms.is_none() && !has_findings;
    pace::note_pass(broker, if is_first { Duration::ZERO } else { age });
    let delay = if broker.replicas.count() == 0 { EMPTY_DELAY } else { START_DELAY };
    pace::wait(broker, started, |settings: Settings| {
        settings.first_pause(position, cost_bytes, age, delay)
    })
    .await;
    let mut has_lost_findings = position.is_some() && has_findings;
    loop {
        pass.run().await;
        let is_urgent = std::mem::take(&mut has_lost_findings);
        pace::note_pass(broker, if is_urgent { Duration::MAX } else { Duration::ZERO });
        let cost_bytes = if is_urgent { 0 } else { pass.progress.cost_bytes };
        pace::wait(broker, Instant::now(), |settings| settings.pause(cost_bytes)).await;
    }
}

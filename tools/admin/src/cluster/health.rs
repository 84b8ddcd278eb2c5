//! `jangbu cluster health`: checks once or until the checks pass, and turns the verdict into an exit code.
//!
//! Not here: the checks (`client/core/src/health.rs`), and how a verdict is printed (`health/verdict.rs`).

mod disks;
pub mod evaluator;
mod verdict;

use std::time::Duration;

use anyhow::bail;
use jangbu_cli::health::HealthArgs;
use jangbu_client::{BrokerId, ClusterHealth, Config, Error, Security};
use jangbu_connection::clusters;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::output;
use tokio::time::{Instant, sleep, timeout};

use self::verdict::Verdict;

/// The pause between checks while waiting.
const PAUSE: Duration = Duration::from_millis(500);
/// The interval at which the reason for waiting is printed.
const REMIND: Duration = Duration::from_secs(10);

pub(super) async fn run(args: &HealthArgs, json: bool) -> anyhow::Result<()> {
    let cluster = clusters::meant(&args.brokers)?;
    let config = Config::for_brokers(&cluster.brokers).with_client_id("jangbu");
    let security = cluster.security()?;
    let begun = Instant::now();
    let mut outcome = check(&config, &security, args).await;
    if let Some(limit_ms) = args.wait {
        let limit = limit_ms.map_or(Duration::MAX, Duration::from_millis);
        let waiting = wait(&config, &security, args, &mut outcome, json);
        // When the time is up, the last outcome stands.
        let _ = timeout(limit.saturating_sub(begun.elapsed()), waiting).await;
    }
    let verdict = outcome?;
    let printed = match json {
        true => output::json_line(&verdict.json()),
        false => verdict.print(),
    };
    // Checked first, because a closed standard output alone would exit with 0.
    if !verdict.passes() {
        match args.wait {
            Some(_) => bail!("timed out waiting: {}", verdict.headline()),
            None => bail!("{}", verdict.headline()),
        }
    }
    Ok(printed?)
}

async fn check(config: &Config, security: &Security, args: &HealthArgs) -> anyhow::Result<Verdict> {
    let mut health = ClusterHealth::fetch_with(config, security).await?;
    health.compare_bootstrap_addresses(config, security).await;
    let checks = match args.can_stop {
        None => health.checks(),
        Some(id) => health.checks_for_stopping(BrokerId(id)).ok_or_else(|| {
            NotFound(format!(
                "broker {id} does not exist; run `jangbu cluster status` to list brokers"
            ))
        })?,
    };
    Ok(Verdict {
        checks,
        ignored: args.ignore.clone(),
        stopping: args.can_stop,
        reported_by: Some(health.reported_by().0).filter(|id| *id >= 0),
        broker_count: health.broker_count(),
        partition_count: health.partition_count(),
        internal_partition_count: health.internal_partition_count(),
        disks: health.disks(),
        damaged: health.damaged_ranges(),
    })
}

/// Replaces `outcome` until it passes or is an error that waiting cannot resolve.
async fn wait(
    config: &Config,
    security: &Security,
    args: &HealthArgs,
    outcome: &mut anyhow::Result<Verdict>,
    json: bool,
) {
    let (begun, mut remind_at) = (Instant::now(), Duration::ZERO);
    while let Some(obstacle) = obstacle(outcome) {
        if !json && begun.elapsed() >= remind_at {
            let seconds = begun.elapsed().as_secs();
            output::note(&format!("waiting, {seconds} s elapsed: {}", output::visible(&obstacle)));
            remind_at = begun.elapsed() + REMIND;
        }
        sleep(PAUSE).await;
        *outcome = check(config, security, args).await;
    }
}

fn obstacle(outcome: &anyhow::Result<Verdict>) -> Option<String> {
    match outcome {
        Ok(verdict) => verdict.main_reason().map(str::to_owned),
        Err(error) => {
            error.downcast_ref::<Error>().filter(|e| e.is_retriable()).map(Error::to_string)
        }
    }
}

//! Takes an idle cluster through the phases.

use std::time::Duration;

use crate::context::{Context, Failure, Phase, Summary};

pub(crate) async fn run(mut context: Context) -> Result<Summary, Failure> {
    context.setup_done();
    drop(context.phase.wait_for(|phase| matches!(phase, Phase::Liveness { .. })).await);
    tokio::time::sleep(Duration::from_secs(30)).await;
    context.liveness_done();
    tokio::time::sleep(Duration::from_secs(10)).await;
    Ok(Summary::new())
}

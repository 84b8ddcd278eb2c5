//! Has one node upload its partitions: sends it the targets and collects the outcomes, both in chunks.

use std::time::Duration;

use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Collect, Outcomes, Stage, Target, Upload};
use tokio::time::Instant;

use super::{STEP_TIMEOUT, STORE_WAIT, UPLOAD_BUDGET, chunk_len};
use crate::Backups;
use crate::peer::unexpected;

/// How long requests that are in flight at the end of the budget may take.
const OVERTIME: Duration = Duration::from_secs(180);

pub(super) async fn upload(
    backups: &Backups,
    round: u64,
    node: i32,
    mut targets: Vec<Target>,
    upload: Upload,
) -> Result<Outcomes, String> {
    let call = |kind| backups.call_in(round, node, kind, STORE_WAIT + STEP_TIMEOUT);
    let count = targets.len();
    while !targets.is_empty() {
        let chunk = targets.drain(..chunk_len(&targets)).collect();
        call(Kind::Stage(Stage { targets: chunk })).await?;
    }
    call(Kind::Upload(upload)).await?;
    let (deadline, mut outcomes) = (Instant::now() + UPLOAD_BUDGET + OVERTIME, Vec::new());
    while Instant::now() < deadline && outcomes.len() <= count {
        let start = u32::try_from(outcomes.len()).unwrap_or(u32::MAX);
        let Reply::Outcomes(mut chunk) = call(Kind::Collect(Collect { start })).await? else {
            return Err(unexpected(node));
        };
        outcomes.append(&mut chunk.outcomes);
        if chunk.is_last {
            return Ok(Outcomes { outcomes, ..chunk });
        }
    }
    Err(format!("node {node}: the upload timed out"))
}

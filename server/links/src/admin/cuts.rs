//! Before a reversal, compares the last batch below each cut of a failover with the former source's.
//!
//! A source that was rolled back and written again can end at or beyond a cut with other records below it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::{PeerResponse, State};
use jangbu_controller::Topic;
use jangbu_controller::links::Mirror;
use jangbu_engine::Offset;
use jangbu_engine::batch::Header;
use jangbu_replication::partition::Partition;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep, timeout_at};

use crate::batches::{self, Verdict};
use crate::fetcher::{Slot, Target};
use crate::layout::{self, topic_name};
use crate::peer;
use crate::runner::Runner;
use crate::source::Result;

const PARALLEL_MAX: usize = 256;
/// For all partitions of a node.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(500);

impl Runner {
    /// Marks the topics that differ as diverged. Returns warnings.
    pub(super) async fn compare_cuts_everywhere(self: &Arc<Self>) -> Vec<String> {
        let kind = Kind::CompareCuts(self.request());
        let all = peer::call_all(self.broker(), kind, 2 * TIMEOUT, self.compare_cuts()).await;
        let learned = self.broker().controller.linearize().await.map_err(|it| it.to_string());
        let failures = all.into_iter().filter_map(Result::err).chain(learned.err());
        let text = "cannot compare the former source's records below the cuts; its mirrors fail if they differ";
        failures.map(|reason| format!("{text}: {reason}")).collect()
    }

    /// The same for the partitions that this node leads.
    pub(crate) async fn compare_cuts(self: &Arc<Self>) -> Result<PeerResponse> {
        let (deadline, mut cuts) = (Instant::now() + TIMEOUT, Vec::new());
        for topic in self.topics(&[State::Promoted]) {
            let mirror = topic.mirror.as_ref().filter(|it| it.is_failover && !it.has_diverged);
            cuts.extend(self.led_partitions(&topic).filter_map(|(index, partition)| {
                let cut = mirror?.cuts.get(usize::try_from(index).ok()?)?;
                Some((Arc::clone(&topic), index, partition, Offset(cut.offset)))
            }));
        }
        let compare = |(topic, index, partition, cut): (Arc<Topic>, _, Arc<Partition>, _)| async move {
            let mut reason = format!("{}-{index} was not fetched in time", topic.name);
            loop {
                match timeout_at(deadline, self.compare_cut(&topic, index, &partition, cut)).await {
                    Ok(Ok(())) => return Ok(()),
                    Ok(Err(error)) if Instant::now() < deadline => reason = error,
                    _ => return Err(reason),
                }
                sleep(RETRY).await;
            }
        };
        let compared: Vec<_> =
            stream::iter(cuts).map(compare).buffer_unordered(PARALLEL_MAX).collect().await;
        compared.into_iter().collect::<Result<()>>().map(|()| PeerResponse::default())
    }

    /// The reversal itself finds a topic that is shorter or missing.
    async fn compare_cut(
        self: &Arc<Self>,
        topic: &Topic,
        index: i32,
        partition: &Partition,
        cut: Offset,
    ) -> Result<()> {
        let position = Offset(cut.0 - 1);
        if position < partition.bounds().log_start {
            return Ok(());
        }
        let layout = self.layout(Instant::now()).await?;
        let Some(source) = layout.source_of(topic) else { return Ok(()) };
        let leader = layout.leader(&topic.name, index)?;
        let (name, id) = (topic_name(&topic.name), source.id);
        let target = Target { name, id, index, leader_epoch: leader.epoch };
        let mut slot = Slot::new(self.fetcher(leader.broker).await?, target);
        let (header, bytes) = loop {
            let fetched = slot.fetch(position.0).await?;
            if fetched.error_code == ResponseError::OffsetOutOfRange.code() {
                return Ok(());
            }
            layout::check(fetched.error_code, &(topic.name.clone(), index))?;
            match batches::split(fetched.records).ok().and_then(|all| all.into_iter().next()) {
                Some(first) => break first,
                None if fetched.high_watermark < cut.0 => return Ok(()),
                None => {}
            }
        };
        let own = partition.read(position, 1).await.map_err(|error| error.to_string())?;
        let last = own.first().and_then(|batch| Header::parse_stored(&batch.payload).ok());
        // After compaction, the next batch may be one from after the cut.
        let last = last.filter(|it| it.base_offset < cut);
        if batches::judge((&header, &bytes), cut, last.as_ref(), true) == Verdict::Diverged {
            let mark =
                |mirror: &mut Mirror| (!mirror.has_diverged).then(|| mirror.has_diverged = true);
            self.change_mirror(topic, mark).await?;
        }
        Ok(())
    }
}

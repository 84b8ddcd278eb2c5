//! Cleaning one replica's log: how dirty it is, and the steps.
//!
//! Not here: when and how far (`compaction.rs`), how (the engine's `table.rs`).

use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::rules::cleaning;
use jangbu_engine::{ActiveSegment, CleanRules, CleanStep, Cleanliness, Offset};

use super::{Error, Partition};

impl Partition {
    /// Enters a little more of what was there before the key index was turned on; true once it is whole.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn build_key_index(&self, bytes_max: u64) -> Result<bool, Error> {
        let until = self.bounds().high_watermark;
        self.on_disk(move |log| log.build_key_index(until, bytes_max)).await
    }

    /// Advances `segment` to `until`: see [`jangbu_engine::PartitionLog::roll_segments`].
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn roll_segments(
        &self,
        segment: &mut ActiveSegment,
        until: Offset,
        span_ms_max: i64,
        bytes_max: u64,
    ) -> Result<(), Error> {
        loop {
            let mut next = *segment;
            let rolling = self.on_disk(move |log| {
                Ok((log.roll_segments(&mut next, until, span_ms_max, bytes_max)?, next))
            });
            let is_done;
            (is_done, *segment) = rolling.await?;
            if is_done {
                return Ok(());
            }
        }
    }

    /// How dirty the log is, and up to where it may be cleaned: to `end`, the first transaction that is open or not indexed,
    /// or the first record that is younger than `lag_ms`, of those that are not compacted.
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn dirt(
        &self,
        end: Offset,
        lag_ms: i64,
        now_ms: i64,
    ) -> Result<(Offset, Cleanliness), Error> {
        let end = end.min(self.indexed());
        self.on_disk(move |log| cleaning::dirt(&log, end, lag_ms, now_ms)).await
    }

    /// [`Partition::kept`], on a thread for blocking work.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    #[boxed]
    pub async fn read_kept(self: &Arc<Self>, until: Offset) -> Result<Arc<[Offset]>, Error> {
        let partition = Arc::clone(self);
        self.on_disk(move |_| Ok(partition.kept(until))).await
    }

    /// One step of cleaning; `None` while another replica is sent what is compacted, or while that is uploaded and space is not
    /// short (`pressed`).
    ///
    /// # Errors
    /// [`Error::Log`], [`Error::Stopped`].
    #[boxed]
    pub async fn clean_step(
        self: &Arc<Self>,
        rules: CleanRules,
        pressed: bool,
    ) -> Result<Option<CleanStep>, Error> {
        let mut steps = self.holds.cleaner_steps.lock().await;
        if self.holds.is_cleaner_held() && !pressed {
            return Ok(None);
        }
        *steps += 1;
        let rules = CleanRules { until: rules.until.min(self.indexed()), ..rules };
        let partition = Arc::clone(self);
        self.on_disk(move |_| partition.clean(&rules)).await
    }
}

//! Fits the engine's sizes and the thresholds to the present size of the volume. Pure.

use crate::options::Options;

use super::limits::Limits;

/// Startup, and creating or dropping a bucket, take time linear in their number.
const BUCKETS_PER_DISK: u64 = 1024;

/// What a node is configured with, whatever its volume.
#[derive(Debug, Clone)]
pub struct Sizing {
    pub engine: Options,
    /// The free bytes below which records are refused, instead of the default.
    pub reserve: Option<u64>,
}

impl Sizing {
    /// The engine's sizes on a volume of `total_bytes`, where 0 is no limit. They are smaller on a small volume, and buckets are
    /// larger on a very large one.
    pub fn options(&self, total_bytes: u64) -> Options {
        if total_bytes == 0 {
            return self.engine.clone();
        }
        let mut options = self.engine.clone().fit(total_bytes);
        options.bucket_bytes_max = options.bucket_bytes_max.max(total_bytes / BUCKETS_PER_DISK);
        options
    }

    /// The free bytes below which records are refused on such a volume.
    pub fn reserve_bytes(&self, total_bytes: u64) -> u64 {
        self.limits(total_bytes).reserve
    }

    pub(super) fn limits(&self, total_bytes: u64) -> Limits {
        let limits = Limits::new(total_bytes, self.reserve, &self.options(total_bytes));
        if total_bytes == 0 { limits.without_reserve() } else { limits }
    }
}

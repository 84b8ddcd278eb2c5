//! Changes the sizes of a running engine, for a volume that has grown or shrunk.

use crate::error::Result;
use crate::log::logs::Engine;
use crate::options::Options;

impl Engine {
    /// Takes the sizes that [`Options::fit`] changes from `options`, which must otherwise be those of the opening.
    ///
    /// If the memtable sizes differ, this flushes and reopens RocksDB, which pauses reads and writes and needs the free space of a
    /// restart. Returns false, having changed nothing, if a long read prevents that. Blocks.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Closed`]. A failure to reopen stops the engine.
    pub fn resize(&self, options: &Options) -> Result<bool> {
        let core = &self.handle.core;
        let mut repairs = core.shared_repairs.lock();
        if core.sizes.memtable_bytes() != options.memtable_bytes as u64
            || core.sizes.memtables_bytes_max() != options.memtables_bytes_max
        {
            // Shortens the pause, in which the journal is replayed.
            self.flush()?;
            if !core.pause(|db| db.resize(options))? {
                return Ok(false);
            }
            repairs.copied = None;
        }
        core.set_sizes(options);
        Ok(true)
    }
}

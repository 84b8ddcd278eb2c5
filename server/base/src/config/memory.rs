//! How a node's memory is shared out: from `--memory`, or from what the machine has.
//!
//! Every part is a bound that is kept under overload. The parts that are not caches add up to 1.5 times `--memory`, and the caches
//! are emptied when the process nears [`Sizes::resident_with`] (`docs/reference/resources.md`). The kernel's page cache is not counted.

use std::fs;

use crate::config::{Config, cgroup};

const MIB: usize = 1 << 20;
/// The least that works, and the most that is taken without being told to.
const DEFAULT_MAX: usize = 4 << 30;
/// What is taken without being told to, where an eighth of the machine is more than this.
const DEFAULT_MIN: usize = 256 * MIB;

/// The program itself and its fixed buffers.
const PROCESS_BYTES: usize = 100 * MIB;

/// What a replica needs under steady load, without a Raft instance.
const REPLICA_BYTES: usize = 128 << 10;

/// The most that look-ups by key fill without being told to.
const KEY_CACHE_MAX: usize = 2 << 30;
/// The most that the read cache takes without being told to.
const READ_CACHE_MAX: usize = 4 << 30;
/// Enough to keep a network link busy with reads of the remote tier.
const REMOTE_CACHE_MAX: usize = 512 * MIB;
/// The most that transactional ids take without `--memory`: about 1.3 million ids.
const TRANSACTIONS_MAX: usize = 512 * MIB;

/// The parts of a node's memory, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// `--memory`, or its default.
    pub memory: usize,
    /// The bound on the resident size of the process, without its replicas.
    pub resident: usize,
    /// The memory of the machine or the container, if it is known.
    available: Option<usize>,
    /// All memtables of RocksDB.
    pub memtables: usize,
    /// One of them.
    pub memtable: usize,
    /// Bytes accepted and not yet durable.
    pub queue: usize,
    /// The newest batches.
    pub cache: usize,
    /// What leaders' newest batches may take of `read_cache` while that is unused. 0 if `cache_bytes` is configured.
    pub cache_loan: usize,
    /// Requests taken in and awaiting a response.
    pub requests: usize,
    /// What members of groups say about themselves, beside `memory`.
    pub members: usize,
    /// Transactional ids and their open transactions, beside `memory`.
    pub transactions: usize,
    /// The state of idempotent producers, beyond what each replica keeps within its own allowance.
    pub producers: usize,
    /// Encrypted responses that clients have yet to read, beside `memory`.
    pub tls: usize,
    /// Records read for clients that have not taken them yet.
    pub responses: usize,
    /// Blocks of buckets, mostly of their indexes, and of `meta`: each has a cache of this size.
    pub(crate) block_cache: usize,
    /// Blocks of key indexes, beside `memory`: look-ups by key alone fill it.
    pub(crate) key_cache: usize,
    /// Batches that several consumers read, beside `memory`: it grows only while ranges are read repeatedly.
    pub read_cache: usize,
    /// What is read from the remote tier, beside `memory`.
    pub remote_cache: usize,
    /// The Iceberg tables that the node keeps, beside `memory`. 0 without a place for them.
    pub tables: usize,
    /// A bucket on disk: its SST files are as large as a memtable, and a read looks at all of them.
    pub bucket: u64,
}

impl Sizes {
    /// The sizes a node runs with: what is configured, else its share of the memory.
    pub fn of(config: &Config) -> Self {
        Self::on_machine(config, machine_bytes())
    }

    fn on_machine(config: &Config, machine: Option<usize>) -> Self {
        let shares = Self::share_out(config.memory.unwrap_or_else(|| default_memory(machine)));
        let mut sizes = Self { available: machine, ..shares };
        if let Some(machine) = machine.filter(|_| config.memory.is_none()) {
            // A quarter of the machine, as far as it has memory beside the rest.
            let spare = (machine / 4).min(machine.saturating_sub(shares.resident));
            sizes.key_cache = (spare / 2).max(shares.key_cache).min(KEY_CACHE_MAX);
            sizes.read_cache = (spare / 4).max(shares.read_cache).min(READ_CACHE_MAX);
            sizes.transactions = (spare / 4).max(shares.transactions).min(TRANSACTIONS_MAX);
            sizes.producers = (spare / 4).saturating_sub(sizes.transactions).max(shares.producers);
        }
        sizes.key_cache = config.key_cache_bytes.unwrap_or(sizes.key_cache);
        sizes.cache = config.cache_bytes.unwrap_or(sizes.cache);
        sizes.cache_loan = if config.cache_bytes.is_some() { 0 } else { sizes.read_cache };
        sizes.requests = config.produce_bytes_max.unwrap_or(sizes.requests);
        let parts = |of: Self| {
            [of.key_cache, of.read_cache, of.transactions, of.producers, of.cache, of.requests]
        };
        let excess = parts(sizes).into_iter().zip(parts(shares));
        sizes.resident += excess.map(|(size, share)| size.saturating_sub(share)).sum::<usize>();
        if config.keeps_tables() {
            sizes.tables = (sizes.memory / 2).max(32 * MIB);
            sizes.resident += sizes.tables;
        }
        sizes
    }

    /// Three eighths for memtables, a quarter for newest batches, an eighth for requests, a sixteenth each for the queue and for
    /// responses, the rest for blocks.
    fn share_out(memory: usize) -> Self {
        let memtables = (memory / 8 * 3).max(4 * MIB);
        let memtable = (memtables / 2).clamp(MIB, 128 * MIB);
        let queue = (memory / 16).max(4 * MIB);
        let (cache, requests) = (memory / 4, (memory / 8).max(4 * MIB));
        let responses = (memory / 16).max(2 * MIB);
        let taken = memtables + queue + cache + requests + responses;
        let blocks = memory.saturating_sub(taken);
        Self {
            memory,
            resident: PROCESS_BYTES + memory + memory / 2,
            available: None,
            memtables,
            memtable,
            queue,
            cache,
            cache_loan: 0,
            requests,
            members: requests,
            transactions: memory / 8,
            producers: (memory / 8).max(32 * MIB),
            tls: memory / 16,
            responses,
            block_cache: (blocks / 2).max(MIB),
            key_cache: (memory / 8).clamp(MIB, KEY_CACHE_MAX),
            read_cache: (memory / 8).max(2 * MIB),
            remote_cache: (memory / 4).min(REMOTE_CACHE_MAX),
            tables: 0,
            bucket: (64 * memtable as u64).min(4 << 30),
        }
    }

    /// The resident size near which the caches are emptied. It leaves them space beside the replicas, as far as the machine has it.
    pub fn resident_with(&self, replicas: usize) -> usize {
        let usable = self.available.map_or(usize::MAX, |available| available / 8 * 7);
        (self.resident + replicas * REPLICA_BYTES).min(usable).max(self.resident)
    }

    /// Batches that are prefetched for consumers and not yet served.
    pub fn prefetch(&self, cores: usize) -> usize {
        (cores * 4 * MIB).min(self.memory / 16).max(16 * MIB)
    }

    /// The engine's options.
    pub fn engine(&self) -> jangbu_engine::Options {
        jangbu_engine::Options {
            cache_bytes_max: self.cache,
            queue_bytes_max: self.queue,
            bucket_bytes_max: self.bucket,
            memtable_bytes: self.memtable,
            memtables_bytes_max: self.memtables,
            block_cache_bytes: self.block_cache,
            key_cache_bytes: self.key_cache,
            ..jangbu_engine::Options::default()
        }
    }

    /// Tells the sizes, once at the start.
    pub fn log(&self) {
        let mib = |bytes: usize| format!("{} MiB", bytes / MIB);
        jangbu_log::info!(
            memory = mib(self.memory),
            resident_max = mib(self.resident),
            memtables = mib(self.memtables),
            memtable = mib(self.memtable),
            queue = mib(self.queue),
            cache = mib(self.cache),
            requests = mib(self.requests),
            answers = mib(self.responses),
            transactions = mib(self.transactions),
            tls = mib(self.tls),
            blocks = mib(2 * self.block_cache),
            keys = mib(self.key_cache),
            reads = mib(self.read_cache),
            "memory budget"
        );
    }
}

/// One percent of the machine, at least 256 MiB unless that is more than an eighth of it.
fn default_memory(machine: Option<usize>) -> usize {
    let Some(machine) = machine else { return DEFAULT_MIN };
    (machine / 100).clamp(DEFAULT_MIN.min(machine / 8), DEFAULT_MAX).max(Config::MEMORY_MIN)
}

/// The memory of the machine, or of the control group that this process lives in when that is less.
fn machine_bytes() -> Option<usize> {
    let total = fs::read_to_string("/proc/meminfo").ok().and_then(|text| total_bytes(&text));
    cgroup::memory_limit().into_iter().chain(total).min()
}

/// `MemTotal` of `/proc/meminfo`.
fn total_bytes(meminfo: &str) -> Option<usize> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: usize = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_are_no_more_than_the_whole_and_within_the_engines_bounds() {
        for mib in [32, 64, 256, 1024, 16 << 10] {
            let sizes = Sizes::share_out(mib * MIB);
            let parts = sizes.memtables
                + sizes.queue
                + sizes.cache
                + sizes.requests
                + sizes.responses
                + 2 * sizes.block_cache;
            assert!(parts <= sizes.memory, "{mib} MiB: {sizes:?}");
            assert_eq!(sizes.engine().validate(), Ok(()), "{mib} MiB");
        }
    }

    #[test]
    fn a_machine_gives_one_percent_a_small_one_an_eighth() {
        assert_eq!(default_memory(Some(64 << 30)), (64 << 30) / 100);
        assert_eq!(default_memory(Some(8 << 30)), 256 * MIB);
        assert_eq!(default_memory(Some(512 * MIB)), 64 * MIB);
        assert_eq!(default_memory(Some(1 << 40)), 4 << 30);
        assert_eq!(default_memory(None), 256 * MIB);
    }

    #[test]
    fn the_default_bound_fits_the_machine() {
        for mib in [150, 200, 256, 512, 2048, 1 << 20] {
            let sizes = Sizes::on_machine(&Config::default(), Some(mib * MIB));
            assert!(sizes.resident <= mib * MIB, "{mib} MiB: {sizes:?}");
        }
        let config = Config { memory: Some(256 * MIB), ..Config::default() };
        assert_eq!(Sizes::on_machine(&config, Some(64 << 30)).resident, 484 * MIB);
    }

    #[test]
    fn replicas_raise_the_bound_only_within_the_container() {
        let config = Config { memory: Some(64 * MIB), ..Config::default() };
        let bound = |mib| Sizes::on_machine(&config, Some(mib * MIB)).resident_with(800) / MIB;
        assert_eq!([200, 256, 1024].map(bound), [196, 224, 296]);
    }

    #[test]
    fn prefetching_grows_only_with_both_cores_and_memory() {
        let mib = |memory: usize, cores| Sizes::share_out(memory << 20).prefetch(cores) >> 20;
        assert_eq!([mib(64, 32), mib(4096, 2), mib(4096, 16), mib(512, 16)], [16, 16, 64, 32]);
    }

    #[test]
    fn what_is_configured_wins_over_its_share() {
        let config = Config {
            memory: Some(64 * MIB),
            cache_bytes: Some(0),
            produce_bytes_max: Some(3 * MIB),
            ..Config::default()
        };
        let sizes = Sizes::of(&config);
        assert_eq!((sizes.cache, sizes.requests, sizes.queue), (0, 3 * MIB, 4 * MIB));
        assert_eq!(sizes.cache_loan, 0, "a configured size is the limit");
        assert_eq!(sizes.key_cache, 8 * MIB, "an eighth of what is configured");
        let config = Config { key_cache_bytes: Some(MIB), ..config };
        assert_eq!(Sizes::of(&config).key_cache, MIB);
    }

    #[test]
    fn the_total_is_read_from_meminfo() {
        assert_eq!(total_bytes("MemTotal:       2048 kB\nMemFree: 1 kB\n"), Some(2 << 20));
        assert_eq!(total_bytes("MemFree: 1 kB\n"), None);
    }
}

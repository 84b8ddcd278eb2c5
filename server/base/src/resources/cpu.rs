//! How busy the cores are that this process may use, and how its flush threads fare, from `/proc`.
//!
//! Not for simulated nodes: these are the real machine's figures.

use std::fs;
use std::path::PathBuf;

/// CPU time since the boot, in clock ticks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CpuTimes {
    /// The cores in the affinity mask, and their times.
    cores: u64,
    total: u64,
    idle: u64,
    /// Used by this process.
    own: u64,
}

impl CpuTimes {
    /// `None` without `/proc`.
    pub fn read() -> Option<Self> {
        let read = |path| fs::read_to_string(path).ok();
        Self::parse(&read("/proc/stat")?, &read("/proc/self/status")?, &read("/proc/self/stat")?)
    }

    fn parse(machine: &str, status: &str, process: &str) -> Option<Self> {
        let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(first.parse::<u32>().ok()?..=last.parse().ok()?)
        };
        let allowed: Vec<_> = allowed.trim().split(',').filter_map(range).collect();
        // `utime` and `stime` are fields 14 and 15; the second field may contain spaces.
        let own = process.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
        let mut times = Self { own: own.flat_map(str::parse::<u64>).sum(), ..Self::default() };
        for (core, rest) in
            machine.lines().filter_map(|line| line.strip_prefix("cpu")?.split_once(' '))
        {
            if core.parse().is_ok_and(|core: u32| allowed.iter().any(|range| range.contains(&core)))
            {
                // user, nice, system, idle, iowait, irq, softirq, steal
                let ticks: Vec<u64> =
                    rest.split_whitespace().take(8).flat_map(str::parse).collect();
                times.cores += 1;
                times.total += ticks.iter().sum::<u64>();
                times.idle += ticks.get(3)? + ticks.get(4)?;
            }
        }
        Some(times)
    }

    /// The use since `before`: of the cores by any process, or of a quota of `quota_cores` by this one, whichever is higher.
    pub fn busy_percent(self, before: Self, quota_cores: u64) -> u64 {
        let total = self.total.saturating_sub(before.total);
        let any = total.saturating_sub(self.idle.saturating_sub(before.idle));
        let own = self.own.saturating_sub(before.own) * self.cores / quota_cores.max(1);
        (100 * any.max(own) / total.max(1)).min(100)
    }
}

/// RocksDB's flush threads, which live as long as the process.
#[derive(Debug)]
pub struct FlushThreads(Vec<PathBuf>);

impl FlushThreads {
    /// None without `/proc`.
    pub fn find() -> Self {
        let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
        let flushes = |thread: &PathBuf| {
            fs::read(thread.join("comm")).is_ok_and(|name| name.starts_with(b"rocksdb:high"))
        };
        Self(threads.map(|it| it.path()).filter(flushes).map(|it| it.join("schedstat")).collect())
    }

    /// The nanoseconds that they have run, and waited for a core.
    pub fn times(&self) -> [u64; 2] {
        let mut sums = [0; 2];
        for text in self.0.iter().flat_map(fs::read_to_string) {
            let times = text.split_whitespace().flat_map(str::parse::<u64>);
            sums.iter_mut().zip(times).for_each(|(sum, time)| *sum += time);
        }
        sums
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_allowed_cores_count_and_a_quota_is_a_limit_of_its_own() {
        let machine = "cpu  160 0 20 200 20 0 0 0 0 0\ncpu0 100 0 0 0 0 0 0 0 0 0\ncpu1 60 0 30 5 5 0 0 0 9 9\n\
                       cpu2 0 0 0 100 0 0 0 0 0 0\ncpu3 0 0 0 90 10 0 0 0 0 0\nintr 5";
        let process = "7 (a) b) S 1 7 7 0 -1 0 0 0 0 0 50 30 4 4";
        let times = CpuTimes::parse(machine, "Cpus_allowed_list:\t1-2,3\n", process).unwrap();
        assert_eq!([3, 1].map(|quota| times.busy_percent(CpuTimes::default(), quota)), [30, 80]);
        assert!(CpuTimes::read().unwrap().total > 0);
    }
}

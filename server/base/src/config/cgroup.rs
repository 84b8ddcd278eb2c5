//! The memory limit of this process's control group: a container's, or systemd's `MemoryMax=`.
//!
//! A limit applies to everything below it, so the result is the lowest one from the process's own
//! group up to the top of the mounted hierarchy. Both cgroup v1 and v2 are read.

use std::fs;
use std::path::{Component, Path, PathBuf};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

/// A line of `/proc/self/mountinfo` that may have the memory controller.
#[derive(Debug)]
struct Mount {
    version: Version,
    /// The group that appears at `point`.
    root: PathBuf,
    point: PathBuf,
}

/// The lowest limit in bytes, if there is one.
pub(super) fn memory_limit() -> Option<usize> {
    lowest_limit(|path| Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned()))
}

fn lowest_limit(read: impl Fn(&Path) -> Option<String>) -> Option<usize> {
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mounts = read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    // Where a container finds its own group, even if /proc is hidden.
    let mut directories = vec![
        (Version::V2, PathBuf::from("/sys/fs/cgroup")),
        (Version::V1, PathBuf::from("/sys/fs/cgroup/memory")),
    ];
    for mount in mounts.lines().filter_map(Mount::parse) {
        let own = own_group(&groups, mount.version).and_then(|group| mount.relative(group));
        let ancestors = own.into_iter().flat_map(Path::ancestors);
        directories.extend(ancestors.map(|group| (mount.version, mount.point.join(group))));
    }
    directories.iter().filter_map(|(version, group)| group_limit(*version, group, &read)).min()
}

/// The limit of one group. `max`, which is no limit, does not parse.
fn group_limit(
    version: Version,
    group: &Path,
    read: &impl Fn(&Path) -> Option<String>,
) -> Option<usize> {
    let number = |file: &str| -> Option<usize> { read(&group.join(file))?.trim().parse().ok() };
    let limits = match version {
        // Above `memory.high` (systemd's `MemoryHigh=`) the kernel throttles the process.
        Version::V2 => [number("memory.max"), number("memory.high")],
        Version::V1 => {
            // This one covers the ancestors that a container cannot see.
            let stat = read(&group.join("memory.stat")).unwrap_or_default();
            let inherited = stat.lines().find_map(|l| l.strip_prefix("hierarchical_memory_limit "));
            [number("memory.limit_in_bytes"), inherited.and_then(|bytes| bytes.parse().ok())]
        }
    };
    limits.into_iter().flatten().min()
}

/// Finds the process's group in `/proc/self/cgroup`, whose lines are `ID:CONTROLLERS:PATH`.
fn own_group(groups: &str, version: Version) -> Option<&Path> {
    groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let is_match = match version {
            Version::V1 => has_memory(controllers),
            Version::V2 => controllers.is_empty(),
        };
        is_match.then(|| Path::new(path))
    })
}

fn has_memory(controllers: &str) -> bool {
    controllers.split(',').any(|controller| controller == "memory")
}

impl Mount {
    /// Reads `ID PARENT DEVICE ROOT POINT OPTIONS... - TYPE SOURCE OPTIONS`; see proc_pid_mountinfo(5).
    fn parse(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut file_system = file_system.split(' ');
        let version = match file_system.next()? {
            "cgroup2" => Version::V2,
            "cgroup" if has_memory(file_system.nth(1)?) => Version::V1,
            _ => return None,
        };
        let unescape =
            |path: &str| PathBuf::from(path.replace(r"\040", " ").replace(r"\134", r"\"));
        let mut paths = mount.split(' ').skip(3).map(unescape);
        Some(Self { version, root: paths.next()?, point: paths.next()? })
    }

    /// The path of a group below the mount point, unless the group is outside this mount.
    fn relative<'a>(&self, group: &'a Path) -> Option<&'a Path> {
        let relative = group.strip_prefix(&self.root).ok()?;
        relative.components().all(|part| matches!(part, Component::Normal(_))).then_some(relative)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const V2: &str = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
        30 22 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    const SERVICE: &str = "0::/system.slice/jangbu.service\n";

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<usize> {
        let proc = [("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)];
        lowest_limit(|path| {
            let found = proc.iter().chain(files).find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_lowest_limit_of_a_service_and_its_slices_counts() {
        let limit = |service, slice| {
            let files = [
                ("/sys/fs/cgroup/system.slice/jangbu.service/memory.max", service),
                ("/sys/fs/cgroup/system.slice/memory.max", slice),
                ("/sys/fs/cgroup/system.slice/other.service/memory.max", "1\n"),
            ];
            limit(SERVICE, V2, &files)
        };
        assert_eq!(limit("500\n", "max\n"), Some(500));
        assert_eq!(limit("max\n", "300\n"), Some(300));
        assert_eq!(limit("500\n", "300\n"), Some(300));
        assert_eq!(limit("max\n", "max\n"), None);
    }

    #[test]
    fn the_throttling_limit_counts() {
        let files = [("/sys/fs/cgroup/system.slice/jangbu.service/memory.high", "400\n")];
        assert_eq!(limit(SERVICE, V2, &files), Some(400));
    }

    #[test]
    fn a_container_has_its_limit_at_the_mount_point() {
        let files = [("/sys/fs/cgroup/memory.max", "700\n")];
        assert_eq!(limit("0::/\n", V2, &files), Some(700));
        assert_eq!(limit("", "", &files), Some(700));
    }

    #[test]
    fn version_1_is_read_below_the_root_of_its_mount() {
        let groups = "5:cpu:/other\n4:blkio,memory:/a\\x2db/c:d\n0::/\n";
        let mounts = r"40 36 0:36 /a\134x2db /my\040groups rw - cgroup cgroup rw,blkio,memory";
        let own = ("/my groups/c:d/memory.limit_in_bytes", "900\n");
        assert_eq!(limit(groups, mounts, &[own]), Some(900));
        let hidden = ("/my groups/memory.stat", "cache 1\nhierarchical_memory_limit 800\n");
        assert_eq!(limit(groups, mounts, &[own, hidden]), Some(800));
    }

    #[test]
    fn a_group_outside_the_mount_is_not_followed() {
        let files = [("/sys/fs/cgroup/../a/memory.max", "1\n")];
        assert_eq!(limit("0::/../a\n", V2, &files), None);
    }

    proptest! {
        #[test]
        fn malformed_proc_files_give_no_limit(
            groups in "([0-9]:(memory)?:?[/.a é]{0,8}\n?){0,3}",
            mounts in "([/a\\\\04é]{0,4} ){0,6}(- cgroup2?( [a-z,]{0,6}){0,2})?",
        ) {
            prop_assert_eq!(limit(&groups, &mounts, &[]), None);
        }
    }
}

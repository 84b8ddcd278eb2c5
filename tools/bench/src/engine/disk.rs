//! A directory that is measured, with the device and the file system under it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::{Value, json};

#[derive(Debug, Clone)]
pub(super) struct Disk {
    /// As it was given.
    pub dir: PathBuf,
    /// Absolute.
    pub directory: String,
    /// `None` without `/proc`.
    pub mount: Option<Mount>,
    /// Equal for directories on one disk. `st_dev` alone would tell its partitions and the subvolumes of Btrfs apart.
    pub device_id: String,
    pub is_in_memory: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mount {
    /// `MAJOR:MINOR`.
    number: String,
    point: String,
    pub device: String,
    pub file_system: String,
}

impl Disk {
    pub(super) fn under(dir: &Path) -> anyhow::Result<Self> {
        let context = || format!("cannot use {}", dir.display());
        let open = File::open(dir).with_context(context)?;
        let (mount, own) = (Mount::of(&open), open.metadata().with_context(context)?.dev());
        let absolute = std::path::absolute(dir).with_context(context)?;
        Ok(Self {
            dir: dir.to_owned(),
            directory: absolute.components().collect::<PathBuf>().display().to_string(),
            device_id: mount.as_ref().map_or_else(|| own.to_string(), Mount::device_id),
            mount,
            is_in_memory: jangbu_engine::platform::is_in_memory(dir),
        })
    }

    /// Its short name, for headings.
    pub(super) fn name(&self) -> String {
        self.dir.display().to_string()
    }

    pub(super) fn to_json(&self) -> Value {
        let mount = self.mount.as_ref();
        json!({
            "directory": self.directory,
            "device": mount.map(|it| &it.device),
            "file_system": mount.map(|it| &it.file_system),
            "mount_point": mount.map(|it| &it.point),
        })
    }
}

/// A [`Disk::to_json`] in words. Results of 0.5.0 have none.
pub(super) fn describe(disk: &Value) -> Option<String> {
    let directory = disk["directory"].as_str()?;
    Some(match disk["device"].as_str().zip(disk["file_system"].as_str()) {
        Some((device, file_system)) => format!("{directory} ({device}, {file_system})"),
        None => directory.to_owned(),
    })
}

/// The disks below a block device's directory in sysfs: that of a partition, or those of a logical volume or an array.
fn disks_below(device: &Path) -> BTreeSet<PathBuf> {
    let Ok(mut device) = device.canonicalize() else { return BTreeSet::new() };
    if device.join("partition").exists() {
        device.pop();
    }
    let parts = fs::read_dir(device.join("slaves")).into_iter().flatten().flatten();
    let disks: BTreeSet<_> = parts.flat_map(|part| disks_below(&part.path())).collect();
    if disks.is_empty() { BTreeSet::from([device]) } else { disks }
}

impl Mount {
    fn device_id(&self) -> String {
        let mut disks = disks_below(&Path::new("/sys/dev/block").join(&self.number));
        // Btrfs has a number of its own.
        if disks.is_empty()
            && let Ok(source) = fs::canonicalize(&self.device)
            && let Ok(name) = source.strip_prefix("/dev")
        {
            disks = disks_below(&Path::new("/sys/class/block").join(name));
        }
        if disks.is_empty() { self.number.clone() } else { format!("{disks:?}") }
    }

    /// Asks the kernel for the mount's id, since symbolic links and stacked mounts make a path ambiguous.
    fn of(dir: &File) -> Option<Self> {
        let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", dir.as_raw_fd())).ok()?;
        let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim();
        Self::find(&String::from_utf8_lossy(&fs::read("/proc/self/mountinfo").ok()?), id)
    }

    /// A line is `ID PARENT MAJOR:MINOR ROOT POINT OPTIONS... - TYPE SOURCE OPTIONS`; see proc_pid_mountinfo(5).
    fn find(mounts: &str, id: &str) -> Option<Self> {
        let line = mounts.lines().find(|line| line.split(' ').next() == Some(id))?;
        let (mount, source) = line.split_once(" - ")?;
        let field = |fields: &str, at| {
            let escapes = [(r"\040", " "), (r"\011", "\t"), (r"\012", "\n"), (r"\134", r"\")];
            let text = fields.split(' ').nth(at)?.to_owned();
            Some(escapes.iter().fold(text, |text, (from, to)| text.replace(from, to)))
        };
        Some(Self {
            number: field(mount, 2)?,
            point: field(mount, 4)?,
            file_system: field(source, 0)?,
            device: field(source, 1)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Mount, disks_below};
    use crate::engine::scratch::Scratch;

    #[test]
    fn partitions_and_logical_volumes_belong_to_their_disk() {
        let sys = Scratch::under(&std::env::temp_dir()).unwrap();
        for path in ["sda/sda1/partition", "sda/sda2/partition", "sdb/slaves", "dm-0/slaves"] {
            fs::create_dir_all(sys.join(path)).unwrap();
        }
        std::os::unix::fs::symlink("../../sda/sda2", sys.join("dm-0/slaves/sda2")).unwrap();
        let [disk, partition, volume, other] =
            ["sda", "sda/sda1", "dm-0", "sdb"].map(|name| disks_below(&sys.join(name)));
        assert_eq!([&partition, &volume], [&disk; 2]);
        assert_ne!(other, disk);
    }

    #[test]
    fn subvolumes_have_one_device_and_a_mount_point_may_have_spaces() {
        let mounts = "31 1 0:35 /@ / rw shared:1 - btrfs /dev/sda2 rw\n\
                      3 31 0:35 /@data /mnt/a\\040-\\040b rw - btrfs /dev/sda2 rw\n";
        let [root, other] = ["31", "3"].map(|id| Mount::find(mounts, id).unwrap());
        assert_eq!(root.number, other.number);
        assert_eq!(other.point, "/mnt/a - b");
        assert_eq!((&*other.device, &*other.file_system), ("/dev/sda2", "btrfs"));
        assert_eq!(Mount::find(mounts, "1"), None);
    }
}

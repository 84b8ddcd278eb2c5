//! Hands what root has written into a service's directory to that directory's owner, as after `sudo jangbu restore`.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use anyhow::Context;
use jangbu_cli::{ClusterCommand, Command, InspectCommand};

const ROOT: u32 = 0;

/// A directory that a command is about to write, and who owns it or its nearest existing ancestor.
pub(crate) struct Owned {
    dir: PathBuf,
    owner: Metadata,
}

impl Owned {
    /// The directories of `command` that belong to another user than root, if this process is root.
    pub(crate) fn written_by(command: &Command) -> Vec<Self> {
        let dirs: Vec<&Path> = match command {
            _ if !rustix::process::geteuid().is_root() => Vec::new(),
            Command::Restore(args) => {
                let store = args.object_store.as_deref().and_then(|it| it.strip_prefix("file://"));
                store.map(Path::new).into_iter().chain([&*args.data]).collect()
            }
            Command::Cluster(ClusterCommand::Recover(args)) => vec![&args.data],
            Command::Inspect(InspectCommand::Repair(args)) => vec![&args.dir],
            _ => Vec::new(),
        };
        dirs.into_iter().filter_map(Self::find).collect()
    }

    fn find(dir: &Path) -> Option<Self> {
        let mut dir = std::path::absolute(dir).ok()?;
        // The missing parents are handed over too.
        while dir.parent().is_some_and(|parent| !parent.exists()) {
            dir.pop();
        }
        let dir = dir.canonicalize().unwrap_or(dir);
        let owner = dir.ancestors().find_map(|existing| existing.metadata().ok())?;
        (owner.uid() != ROOT).then_some(Self { dir, owner })
    }

    pub(crate) fn hand_over(&self) -> anyhow::Result<()> {
        let (dir, user) = (self.dir.display(), self.owner.uid());
        self.walk(&self.dir)
            .with_context(|| format!("cannot give the files in {dir} to user {user}"))
    }

    /// Follows no symbolic link.
    fn walk(&self, path: &Path) -> io::Result<()> {
        let found = match fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            found => found?,
        };
        if path.ends_with("lost+found") || path.ends_with("link-credentials") {
            return Ok(());
        }
        if found.is_dir() {
            fs::read_dir(path)?.try_for_each(|entry| self.walk(&entry?.path()))?;
        }
        if found.uid() == ROOT {
            lchown(path, Some(self.owner.uid()), Some(self.owner.gid()))?;
        }
        Ok(())
    }
}

//! Creates the data directory, and keeps the machine's other accounts out of it.
//!
//! Invariants:
//! - Only the permissions of others are removed, and only from what this process owns. A group keeps its access.
//! - A mode that cannot be changed stops nothing: some file systems have no modes.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use jangbu_base::platform;

const OTHERS: u32 = 0o007;
/// Marks a directory of root's that all accounts share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Creates `dir` if it is missing, and removes the access of others.
pub(super) fn create_private(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    if let Err(error) = restrict(dir, platform::user_id()) {
        let dir = dir.display();
        jangbu_log::warn!(%error, "cannot remove the access of other accounts from {dir}");
    }
    Ok(())
}

/// In the directory of another owner, such as the root of a volume, the entries of `user` are restricted instead.
fn restrict(dir: &Path, user: u32) -> io::Result<()> {
    let found = fs::metadata(dir)?;
    let is_shared = found.mode() & STICKY != 0 && found.uid() == 0;
    if is_shared || found.mode() & OTHERS == 0 {
        return Ok(());
    }
    if found.uid() == user {
        return remove_others(dir, &found);
    }
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let found = entry.metadata()?;
        if found.uid() == user && !found.is_symlink() {
            remove_others(&entry.path(), &found)?;
        }
    }
    Ok(())
}

fn remove_others(path: &Path, found: &Metadata) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(found.mode() & 0o7777 & !OTHERS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    #[test]
    fn others_lose_their_access_and_the_group_keeps_its_own() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("parent/data");
        create_private(&dir).unwrap();
        assert_eq!(mode(&dir) & OTHERS, 0);
        for (before, after) in [(0o755, 0o750), (0o777, 0o770), (0o701, 0o700), (0o750, 0o750)] {
            fs::set_permissions(&dir, Permissions::from_mode(before)).unwrap();
            create_private(&dir).unwrap();
            assert_eq!(mode(&dir), after, "{before:o}");
        }
    }

    #[test]
    fn what_another_account_owns_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).unwrap();
        restrict(dir.path(), platform::user_id().wrapping_add(1)).unwrap();
        assert_eq!(mode(dir.path()), 0o755);
    }
}

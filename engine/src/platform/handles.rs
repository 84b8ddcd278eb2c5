//! Paths that lead through the handle of an open directory, and the users' paths that messages show in their place.
//!
//! Invariant: a process has one such path for a directory, because RocksDB recognises its own lock by the path.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use jangbu_panics::sync::Mutex;

use super::system::handle_path;

/// By the path through the handle. An entry stays for the errors that outlive its handle, so there is at most one for each
/// descriptor number.
static HANDLES: Mutex<BTreeMap<PathBuf, Entry>> = Mutex::new(BTreeMap::new());

struct Entry {
    handle: Weak<File>,
    identity: (u64, u64),
    /// The user's path.
    name: PathBuf,
}

/// The device and the inode, which tell files apart while both are open.
pub(crate) fn identity(found: io::Result<Metadata>) -> Option<(u64, u64)> {
    found.ok().map(|found| (found.dev(), found.ino()))
}

/// The process's handle of the directory `dir`, and a path that is valid while that handle lives. Where the system has no paths
/// through a handle, that is `name`.
pub(crate) fn share(dir: File, name: &Path) -> (Arc<File>, PathBuf) {
    let own = identity(dir.metadata());
    let leads_here = |path: &PathBuf| identity(path.join(".").metadata()) == own;
    let (Some(identity), Some(path)) = (own, handle_path(&dir).filter(leads_here)) else {
        return (Arc::new(dir), name.to_owned());
    };
    let mut handles = HANDLES.lock();
    let mut same = handles.iter().filter(|(_, entry)| entry.identity == identity);
    let open = same.find_map(|(path, entry)| Some((entry.handle.upgrade()?, path.clone())));
    let (handle, path) = open.unwrap_or_else(|| (Arc::new(dir), path));
    let entry = Entry { handle: Arc::downgrade(&handle), identity, name: name.to_owned() };
    handles.insert(path.clone(), entry);
    (handle, path)
}

/// Keeps a path from ever being given out again.
pub(crate) fn retire(path: &Path) {
    if let Some(entry) = HANDLES.lock().get_mut(path) {
        std::mem::forget(std::mem::take(&mut entry.handle).upgrade());
    }
}

/// `text`, with the users' paths in place of those through a handle.
pub(crate) fn shown(text: impl Display) -> String {
    let text = text.to_string();
    // Descending, so that descriptor 12 is replaced before descriptor 1.
    HANDLES.lock().iter().rev().fold(text, |text, (path, entry)| {
        text.replace(&*path.to_string_lossy(), &entry.name.to_string_lossy())
    })
}

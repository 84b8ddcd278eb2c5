//! A store in a directory: what the library's `LocalFileSystem` lacks.
//!
//! Invariant: only [`Store::create_directory`] creates the directory of a prefix. While it is absent, as under an empty mount
//! point, every request fails as in an outage.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use jangbu_base::platform::spawn_blocking;
use jangbu_boxed::boxed;
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;

use super::Store;
use super::client::{Backend, Client, Op, Work, failure};
use crate::{Result, names};

/// A staging file that has not changed for this long has no writer.
const STAGING_AGE: Duration = Duration::from_secs(3600);

pub(super) fn client() -> Result<Client> {
    let objects = Arc::new(LocalFileSystem::new().with_fsync(true));
    Client::new("file://".to_owned(), Backend::Directory(objects)).with_threads()
}

impl Store {
    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.client.backend, Backend::Directory(_))
    }

    /// Whether this prefix is a directory below `dir`, once symbolic links are resolved.
    #[boxed]
    pub async fn is_inside(&self, dir: &Path) -> Result<bool> {
        if !self.is_directory() {
            return Ok(false);
        }
        let (own, dir) = (local(&self.prefix), dir.to_owned());
        let compare = move || io::Result::Ok(own.canonicalize()?.starts_with(dir.canonicalize()?));
        let work = async move { spawn_blocking(compare).await?.map_err(failure) };
        self.finish(Op::List, "", &Arc::default(), work.boxed()).await
    }

    /// Compares bare file names, which is many times faster than the library's listing.
    pub(super) async fn file_names_after(&self, dir: &str, name: &str) -> Result<Vec<String>> {
        let after = name.rsplit('/').next().unwrap_or_default();
        let listing = self.request(Op::List, dir, 0, |call| {
            let (path, after) = (local(&call.path), after.to_owned());
            async move { spawn_blocking(move || file_names(&path, &after)).await?.map_err(failure) }
        });
        Ok(listing.await?.into_iter().map(|found| format!("{dir}/{found}")).collect())
    }

    /// Creates the directory of this prefix. Other stores need none.
    #[boxed]
    pub async fn create_directory(&self) -> Result<()> {
        let is_private = self.is_private;
        self.change_directory(move |dir| {
            let missing: Vec<_> = dir.ancestors().take_while(|dir| !dir.exists()).collect();
            missing.into_iter().rev().try_for_each(|dir| create(dir, is_private))
        })
        .await
    }

    /// Deletes the partial files that crashes have left in a cluster's directory. Listings omit them.
    #[boxed]
    pub async fn sweep_staging(&self) -> Result<()> {
        self.change_directory(|dir| {
            let dirs = [names::DATA, names::MANIFESTS, names::MARKERS, names::POINTS]
                .map(|name| dir.join(name));
            dirs.iter().filter(|dir| dir.exists()).try_for_each(|dir| sweep(dir))
        })
        .await
    }

    async fn change_directory(
        &self,
        change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<()> {
        if !self.is_directory() {
            return Ok(());
        }
        let work = blocking(local(&self.prefix), change).boxed();
        self.finish(Op::Put, "", &Arc::default(), work).await
    }
}

/// Runs a request for `key` if the directory of `prefix` is there both before and after it.
pub(super) async fn guard<T>(
    prefix: Arc<Key>,
    is_private: bool,
    op: Op,
    key: Key,
    work: Work<T>,
) -> object_store::Result<T> {
    blocking(local(&prefix), require).await?;
    if op == Op::Put && local(&key).parent() != Some(local(&prefix).as_path()) {
        let make = move |file: &Path| file.parent().map_or(Ok(()), |dir| create(dir, is_private));
        blocking(local(&key), make).await?;
    }
    let result = work.await;
    if op == Op::Put && is_private && result.is_ok() {
        // The directory protects the file too, and some mounts have no modes.
        let restrict = |file: &Path| fs::set_permissions(file, Permissions::from_mode(0o600));
        let _ = blocking(local(&key), restrict).await;
    }
    if op != Op::Get || result.is_err() {
        blocking(local(&prefix), require).await?;
    }
    result
}

fn local(key: &Key) -> PathBuf {
    format!("/{key}").into()
}

async fn blocking(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
) -> object_store::Result<()> {
    spawn_blocking(move || work(&path)).await?.map_err(failure)
}

fn file_names(dir: &Path, after: &str) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.extend(entry?.file_name().into_string().ok().filter(|name| name.as_str() > after));
    }
    Ok(names)
}

fn require(dir: &Path) -> io::Result<()> {
    let problem = match fs::metadata(dir) {
        Ok(found) if found.is_dir() => return Ok(()),
        Ok(_) => "is not a directory",
        Err(error) if error.kind() == ErrorKind::NotFound => {
            "does not exist; check the path and its mount, or create it to start empty"
        }
        Err(error) => return Err(error),
    };
    Err(io::Error::other(format!("{} {problem}", dir.display())))
}

fn create(dir: &Path, is_private: bool) -> io::Result<()> {
    match DirBuilder::new().mode(if is_private { 0o700 } else { 0o777 }).create(dir) {
        Ok(()) => File::open(dir.parent().unwrap_or(dir))?.sync_all(),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(io::Error::other(format!("cannot create {}: {error}", dir.display()))),
    }
}

/// The library writes `NAME#NUMBER`, and links it to `NAME` once it is synced.
fn sweep(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let parts = name.to_str().and_then(|name| name.split_once('#'));
        if parts.is_some_and(|(_, number)| number.parse::<u32>().is_ok())
            && let Ok(modified) = entry.metadata().and_then(|file| file.modified())
            && modified.elapsed().is_ok_and(|age| age >= STAGING_AGE)
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

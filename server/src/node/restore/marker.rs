//! The file that marks an unfinished restore. It holds the node id and the plan.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use super::{Error, Request, failed};

const FILE: &str = "jangbu-restoring";

/// Refuses to start a node on an unfinished directory.
pub(in crate::node) fn check(dir: &Path) -> Result<(), String> {
    if !dir.join(FILE).exists() {
        return Ok(());
    }
    let dir = dir.display();
    Err(format!("the restore of {dir} is unfinished; run the same `jangbu restore` to resume it"))
}

/// The plan of an interrupted run; `None` if the directory is empty or absent.
pub(super) fn read(request: &Request) -> Result<Option<String>, Error> {
    let dir = &request.node.data;
    let text = match fs::read_to_string(dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        text => text.map_err(unusable(dir))?,
    };
    // Without its line end, the file is all that was written.
    let Some((node, plan)) = text.strip_suffix('\n').and_then(|line| line.split_once(' ')) else {
        let mut names =
            fs::read_dir(dir).into_iter().flatten().flatten().map(|one| one.file_name());
        let is_empty = names.all(|name| name == FILE || name == "lost+found");
        return if is_empty { Ok(None) } else { Err(Error::NotEmpty(dir.clone())) };
    };
    if node.parse() != Ok(request.node_id()) || request.plan.as_ref().is_some_and(|p| p != plan) {
        return Err(other_restore(dir));
    }
    Ok(Some(plan.to_owned()))
}

pub(super) fn other_restore(dir: &Path) -> Error {
    failed(format!(
        "{} holds an unfinished restore with other arguments; repeat that command, or use a new directory",
        dir.display()
    ))
}

pub(super) fn write(request: &Request, plan: &str) -> Result<(), Error> {
    let dir = &request.node.data;
    let write = || {
        crate::node::directory::create_private(dir)?;
        let mut file = File::create(dir.join(FILE))?;
        file.write_all(format!("{} {plan}\n", request.node_id()).as_bytes())?;
        file.sync_all()?;
        File::open(dir)?.sync_all()
    };
    match read(request)? {
        Some(begun) if begun == plan => Ok(()),
        Some(_) => Err(other_restore(dir)),
        None => write().map_err(unusable(dir)),
    }
}

pub(super) fn remove(dir: &Path) -> Result<(), Error> {
    fs::remove_file(dir.join(FILE))
        .and_then(|()| File::open(dir)?.sync_all())
        .map_err(unusable(dir))
}

fn unusable(dir: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| failed(format!("the data directory {} cannot be used: {error}", dir.display()))
}

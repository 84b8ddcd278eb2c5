//! Finds the `jangbu` binary.

use std::env;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::{Error, Result};

/// What to do about a binary that is missing or does not run.
pub(super) const ADVICE: &str = "install jangbu on PATH, or give the binary's path in \
     JANGBU_BINARY or to TestClusterBuilder::with_binary";

/// The configured binary, else `JANGBU_BINARY`, else the first on `PATH` or in Cargo's `bin` directory.
///
/// An explicit path is not checked here: a wrong one must fail at the start, not select another binary.
pub(super) fn find(configured: Option<&Path>) -> Result<PathBuf> {
    let explicit = configured.map(Path::to_owned).or_else(|| variable("JANGBU_BINARY"));
    explicit.or_else(installed).ok_or_else(|| {
        Error::Invalid(format!("jangbu is neither on PATH nor in ~/.cargo/bin; {ADVICE}"))
    })
}

fn installed() -> Option<PathBuf> {
    let path = variable("PATH");
    let cargo_home = variable("CARGO_HOME").or_else(|| Some(env::home_dir()?.join(".cargo")));
    let dirs = path.iter().flat_map(env::split_paths).chain(cargo_home.map(|it| it.join("bin")));
    dirs.map(|dir| dir.join("jangbu")).find(|file| is_executable(file))
}

fn variable(name: &str) -> Option<PathBuf> {
    env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
}

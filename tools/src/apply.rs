//! Connects `jangbu-clusters` with the server: its registry's checks, and `serve --apply`.

pub(crate) mod startup;

pub(crate) use jangbu_clusters::apply::{export, run};
use jangbu_clusters::registry_checks::{self, Checks};
use jangbu_server::registry_checks::{check_config, check_version};

/// Lends the registry's checks to `apply`, `cluster export` and `schema`.
pub(crate) fn install_registry_checks() {
    registry_checks::install(Checks { check_version, check_config });
}

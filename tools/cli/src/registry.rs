//! The flag that names a schema registry.

use clap::Args;

/// The flag that names a registry.
#[derive(Debug, Clone, Default, Args)]
pub struct RegistryArgs {
    /// Comma-separated schema registry URLs (http or https, optionally with USER:PASSWORD@) [env: JANGBU_REGISTRY=]
    /// [default: that of the named cluster, otherwise the one that the brokers serve]
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
}

//! The flags of `jangbu serve` that say where the brokers keep Iceberg tables. No flag takes a secret.

use std::path::PathBuf;

use clap::Args;
use jangbu_base::config::Config;

const HEADING: &str = "Iceberg tables";

#[derive(Debug, Clone, Args)]
pub struct NodeTableArgs {
    /// Keep the Iceberg table of each topic with jangbu.table at URL/TOPIC, with the keys of the object store; all nodes must share it
    #[arg(long, env = "JANGBU_TABLE_STORE", hide_env_values = true, value_name = "URL", help_heading = HEADING)]
    table_store: Option<String>,
    /// Keep those tables in this Iceberg REST catalog instead
    #[arg(long, env = "JANGBU_TABLE_CATALOG", hide_env_values = true, value_name = "URL", help_heading = HEADING)]
    table_catalog: Option<String>,
    /// Warehouse to ask that catalog for
    #[arg(long, env = "JANGBU_TABLE_CATALOG_WAREHOUSE", value_name = "NAME", help_heading = HEADING)]
    table_catalog_warehouse: Option<String>,
    /// Namespace of the tables in that catalog [default: jangbu]
    #[arg(long, env = "JANGBU_TABLE_CATALOG_NAMESPACE", value_name = "NAME", help_heading = HEADING)]
    table_catalog_namespace: Option<String>,
    /// File with a bearer token for that catalog
    #[arg(long, env = "JANGBU_TABLE_CATALOG_TOKEN_FILE", hide_env_values = true, value_name = "FILE", help_heading = HEADING)]
    table_catalog_token_file: Option<PathBuf>,
    /// OAuth2 client ID for that catalog
    #[arg(long, env = "JANGBU_TABLE_CATALOG_CLIENT_ID", value_name = "ID", help_heading = HEADING)]
    table_catalog_client_id: Option<String>,
    /// File with the OAuth2 client secret
    #[arg(long, env = "JANGBU_TABLE_CATALOG_CLIENT_SECRET_FILE", hide_env_values = true, value_name = "FILE", help_heading = HEADING)]
    table_catalog_client_secret_file: Option<PathBuf>,
    /// OAuth2 token endpoint [default: the catalog's]
    #[arg(long, env = "JANGBU_TABLE_CATALOG_TOKEN_URL", hide_env_values = true, value_name = "URL", help_heading = HEADING)]
    table_catalog_token_url: Option<String>,
    /// OAuth2 scope to request
    #[arg(long, env = "JANGBU_TABLE_CATALOG_SCOPE", value_name = "SCOPE", help_heading = HEADING)]
    table_catalog_scope: Option<String>,
    /// Sign catalog requests for this AWS service, such as glue or s3tables, in the region of the object store
    #[arg(long, env = "JANGBU_TABLE_CATALOG_SIGV4", value_name = "SERVICE", help_heading = HEADING)]
    table_catalog_sigv4: Option<String>,
}

impl NodeTableArgs {
    pub fn apply(&self, config: &mut Config) {
        set(&mut config.table_store, self.table_store.as_ref());
        set(&mut config.table_catalog, self.table_catalog.as_ref());
        set(&mut config.table_catalog_warehouse, self.table_catalog_warehouse.as_ref());
        set(&mut config.table_catalog_namespace, self.table_catalog_namespace.as_ref());
        set(&mut config.table_catalog_token_file, self.table_catalog_token_file.as_ref());
        set(&mut config.table_catalog_client_id, self.table_catalog_client_id.as_ref());
        set(
            &mut config.table_catalog_client_secret_file,
            self.table_catalog_client_secret_file.as_ref(),
        );
        set(&mut config.table_catalog_token_url, self.table_catalog_token_url.as_ref());
        set(&mut config.table_catalog_scope, self.table_catalog_scope.as_ref());
        set(&mut config.table_catalog_sigv4, self.table_catalog_sigv4.as_ref());
    }
}

fn set<T: Clone>(setting: &mut Option<T>, flag: Option<&T>) {
    *setting = flag.cloned().or(setting.take());
}

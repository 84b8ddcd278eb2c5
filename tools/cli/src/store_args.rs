//! The flags and variables that say how to reach an object store, for every command that opens one.
//!
//! Precedence: flag, `JANGBU_*` variable, config file, the provider's variable. No flag takes a secret.

use std::path::PathBuf;

use clap::Args;
use clap::builder::BoolishValueParser;
use jangbu_base::config::{Config, parse_duration_ms};
use jangbu_terminal::secret;

const HEADING: &str = "Object store";

// How to reach the server of a bucket.
#[derive(Debug, Clone, Default, Args)]
pub struct StoreArgs {
    /// URL of a compatible server [default: the provider's, or for S3 AWS_ENDPOINT_URL]
    #[arg(long, env = "JANGBU_OBJECT_STORE_ENDPOINT", hide_env_values = true, value_name = "URL", help_heading = HEADING)]
    object_store_endpoint: Option<String>,
    /// Region of the S3 bucket [default: AWS_REGION, or us-east-1]
    #[arg(long, env = "JANGBU_OBJECT_STORE_REGION", value_name = "REGION", help_heading = HEADING)]
    object_store_region: Option<String>,
    /// PEM certificates to trust for the server, besides the system's [default: AWS_CA_BUNDLE]
    #[arg(long, env = "JANGBU_OBJECT_STORE_CA", value_name = "FILE", help_heading = HEADING)]
    object_store_ca: Option<PathBuf>,
    /// S3 access key ID, or Azure storage account [default: AWS_ACCESS_KEY_ID or AZURE_STORAGE_ACCOUNT]
    #[arg(long, env = "JANGBU_OBJECT_STORE_ACCESS_KEY_ID", hide_env_values = true, value_name = "ID", help_heading = HEADING)]
    object_store_access_key_id: Option<String>,
    /// File with the S3 secret key or AWS credentials, the Google service account key, or the Azure account key or SAS token
    /// [default: AWS_SECRET_ACCESS_KEY, GOOGLE_APPLICATION_CREDENTIALS or AZURE_STORAGE_KEY]
    #[arg(long, env = "JANGBU_OBJECT_STORE_SECRET_KEY_FILE", hide_env_values = true, value_name = "FILE", help_heading = HEADING)]
    object_store_secret_key_file: Option<PathBuf>,
    /// Without keys, use the role of the instance, container or Kubernetes service account
    #[arg(long, env = "JANGBU_OBJECT_STORE_INSTANCE_CREDENTIALS", value_name = "BOOL", help_heading = HEADING)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    object_store_instance_credentials: Option<bool>,
}

impl StoreArgs {
    /// The validated settings for the store at `url`.
    pub fn config(&self, url: &str) -> anyhow::Result<Config> {
        let mut config = Config { object_store: Some(url.to_owned()), ..Config::default() };
        self.apply(&mut config);
        config.validate_object_store()?;
        Ok(config)
    }

    /// Overrides `config` with the flags, and completes it from the variables of the store's provider.
    pub fn apply(&self, config: &mut Config) {
        self.apply_with(config, secret::variable);
    }

    fn apply_with(&self, to: &mut Config, variable: impl Fn(&str) -> Option<String>) {
        let scheme = to.provider_scheme().to_owned();
        // No provider gets the keys of another.
        let variable = |name: &str| {
            let prefix = match scheme.as_str() {
                "gs" => "GOOGLE_",
                "az" => "AZURE_",
                _ => "AWS_",
            };
            name.starts_with(prefix).then(|| variable(name)).flatten()
        };
        let first = |names: &[&str]| names.iter().find_map(|name| variable(name));
        let set = |value: &mut Option<String>, flag: &Option<String>, names: &[&str]| {
            let given = flag.clone().filter(|flag| !flag.is_empty()).or(value.take());
            *value = given.or_else(|| first(names));
        };
        let endpoints = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
        set(&mut to.object_store_endpoint, &self.object_store_endpoint, &endpoints);
        let regions = ["AWS_REGION", "AWS_DEFAULT_REGION"];
        set(&mut to.object_store_region, &self.object_store_region, &regions);
        let ids = ["AWS_ACCESS_KEY_ID", "AZURE_STORAGE_ACCOUNT"];
        set(&mut to.object_store_access_key_id, &self.object_store_access_key_id, &ids);
        let ca = self.object_store_ca.clone().or(to.object_store_ca.take());
        to.object_store_ca = ca.or_else(|| variable("AWS_CA_BUNDLE").map(Into::into));
        let file =
            self.object_store_secret_key_file.clone().or(to.object_store_secret_key_file.take());
        to.object_store_secret_key_file =
            file.or_else(|| variable("GOOGLE_APPLICATION_CREDENTIALS").map(Into::into));
        if to.object_store_secret_key_file.is_none() {
            to.object_store_secret_key =
                first(&["AWS_SECRET_ACCESS_KEY", "AZURE_STORAGE_KEY"]).map(Into::into);
        }
        // A token is valid only with the key that it was issued for.
        if to.object_store_access_key_id == variable(ids[0]) {
            to.object_store_session_token = variable("AWS_SESSION_TOKEN").map(Into::into);
        }
        if let Some(is_allowed) = self.object_store_instance_credentials {
            to.object_store_instance_credentials = is_allowed;
        }
    }
}

// The store of `jangbu serve`.
#[derive(Debug, Clone, Args)]
pub struct NodeStoreArgs {
    /// Back up continuously to file:///DIRECTORY, or to s3://, gs:// or az:// with BUCKET/PREFIX, and allow tiered storage; all nodes must share it
    #[arg(long, env = "JANGBU_OBJECT_STORE", hide_env_values = true, value_name = "URL", help_heading = HEADING)]
    object_store: Option<String>,
    #[command(flatten)]
    access: StoreArgs,
    /// Time between restore points [default: 30s]
    #[arg(long, env = "JANGBU_BACKUP_INTERVAL", value_name = "DURATION", value_parser = parse_duration_ms, help_heading = HEADING)]
    backup_interval: Option<u64>,
    /// Keep restore points for this long [default: 7d]
    #[arg(long, env = "JANGBU_BACKUP_RETENTION", value_name = "DURATION", value_parser = parse_duration_ms, help_heading = HEADING)]
    backup_retention: Option<u64>,
    /// Thin points older than 7 days to one an hour, and from this age on to one a day [default: keep all]
    #[arg(long, env = "JANGBU_BACKUP_KEEP_HOURLY", value_name = "DURATION", value_parser = parse_duration_ms, help_heading = HEADING)]
    backup_keep_hourly: Option<u64>,
}

impl NodeStoreArgs {
    pub fn apply(&self, config: &mut Config) {
        config.object_store = self.object_store.clone().or(config.object_store.take());
        config.backup_interval_ms = self.backup_interval.unwrap_or(config.backup_interval_ms);
        config.backup_retention_ms = self.backup_retention.unwrap_or(config.backup_retention_ms);
        config.backup_keep_hourly_ms =
            self.backup_keep_hourly.unwrap_or(config.backup_keep_hourly_ms);
        self.access.apply(config);
    }
}

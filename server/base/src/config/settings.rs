//! Every setting of a node, with its default.
//!
//! Invariants:
//! - Each field that serde reads is a key of the config file, has the variable `JANGBU_<KEY>`, and is listed in the reference.
//! - No key holds a secret, and `Debug` prints neither a secret nor a URL that may contain one.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::Deserialize;

use super::http::HealthEvaluator;
use super::security::{HttpAuth, PeerAuthMode, Secret};
use super::{DAY_MS, address, file, units};

/// A node's settings. In a file, a size or a duration is a number of bytes or milliseconds, or a string with a unit as
/// the flags take it.
#[derive(Clone, Deserialize)]
#[cfg_attr(test, derive(PartialEq))]
#[cfg_attr(
    test,
    allow(unpredictable_function_pointer_comparisons, reason = "no file sets a function")
)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Where the data lies. Default `./jangbu-data`.
    pub data: PathBuf,
    /// Kafka listeners as `[NAME://][HOST]:PORT`, at most 16. Default: `127.0.0.1:9092`, as PLAINTEXT.
    #[serde(deserialize_with = "file::listeners")]
    pub listen: Vec<String>,
    /// Advertised addresses as `[NAME://]HOST:PORT`. Default: the listen addresses.
    #[serde(deserialize_with = "file::commas")]
    pub advertise: Vec<String>,
    /// The HTTP port: `/healthz`, `/readyz`, `/metrics`. Default `127.0.0.1:9600`.
    #[serde(deserialize_with = "address::listen")]
    pub http: SocketAddr,
    /// This node's id, 0 or more. Never changes for a data directory. Default: the data directory's, 1 for a new one; with
    /// `join` the cluster gives it.
    pub node: Option<i32>,
    /// The nodes that form a cluster, `1@HOST:PORT,2@HOST:PORT,...`: their ids, and where they listen for each other. The
    /// same on every node. Default: a cluster of one.
    pub cluster: Option<String>,
    /// `HOST:PORT` where any node of a cluster listens for other nodes: this one joins it and gets its id there.
    pub join: Option<String>,
    /// Where other nodes connect. Default: with `cluster` this node's entry there; with `join` port 9093 beside
    /// `listen`; else no other node can connect.
    #[serde(deserialize_with = "address::optional_listen")]
    pub peer_listen: Option<SocketAddr>,
    /// The `HOST:PORT` other nodes are told to connect to. Default: with `cluster` this node's entry there, else where
    /// it listens for them.
    pub peer_advertise: Option<String>,
    /// The rack or zone of this node; replicas are spread over racks. Default: none.
    pub rack: String,
    /// Connections accepted at the same time; more are closed at once. Default 20,000.
    pub connections_max: usize,
    /// A connection over which nothing was asked for so long is closed, in ms; 1 ms to 1 day. Default 600,000 as in Kafka
    /// (`connections.max.idle.ms`).
    #[serde(deserialize_with = "units::duration_ms")]
    pub connection_idle_ms: u64,
    /// Largest request in bytes. Default 100 MiB as in Kafka (`socket.request.max.bytes`).
    #[serde(deserialize_with = "units::bytes")]
    pub request_bytes_max: usize,
    /// Memory for memtables, queue, newest batches, requests and blocks, in bytes, at least 32 MiB. Default:
    /// one percent of the machine, at least 256 MiB unless that is more than an eighth of it.
    #[serde(deserialize_with = "units::optional_bytes")]
    pub memory: Option<usize>,
    /// Bytes of produce requests taken in and awaiting a response, over all connections; above it
    /// connections are not read from. Default: an eighth of `memory`.
    #[serde(deserialize_with = "units::optional_bytes")]
    pub produce_bytes_max: Option<usize>,
    /// How long a request above 16 KiB may take to arrive, in ms, beside one second for each MiB; the
    /// connection is closed then. Until it has arrived it counts against `produce_bytes_max`. In the
    /// same time, at most 5 s, a client must take a mebibyte of a response while others wait for its memory.
    /// Default 30,000.
    #[serde(deserialize_with = "units::duration_ms")]
    pub request_arrival_ms: u64,
    /// Time without writes after which a node releases memory, in ms; 1 ms to 1 day. Default 60,000.
    #[serde(deserialize_with = "units::duration_ms")]
    pub idle_ms: u64,
    /// Partitions of a topic that is created without saying how many. Default 1.
    pub num_partitions: u32,
    /// Replicas of topics that are created without saying how many, capped at the number of brokers that are not
    /// draining. Default 3.
    pub default_replication_factor: u32,
    /// Whether producing to, or asking for, a missing topic creates it. Default true as in Kafka.
    pub auto_create_topics: bool,
    /// Memory for recently written batches, in bytes. Default: a quarter of `memory`.
    #[serde(deserialize_with = "units::optional_bytes")]
    pub cache_bytes: Option<usize>,
    /// Memory for what look-ups by key have read of key indexes, beside `memory`, in bytes. Default: an eighth of `memory` if
    /// that is configured, else an eighth of the machine's; at most 2 GiB.
    #[serde(deserialize_with = "units::optional_bytes")]
    pub key_cache_bytes: Option<usize>,
    /// How often retention is applied and space given back, in ms. Default 30,000.
    #[serde(deserialize_with = "units::duration_ms")]
    pub retention_check_ms: u64,
    /// Bytes of the file system that stay free: below it new records are refused until space is freed.
    /// Default: 5 %, at most 5 GiB, and at least what the engine may still have to write.
    #[serde(deserialize_with = "units::optional_bytes")]
    pub disk_reserve_bytes: Option<u64>,
    /// A broker that stays dead for this long has its replicas rebuilt on others, in ms; 0 rebuilds nothing. The same on
    /// every node, since any of them may come to lead the metadata. Default 600,000.
    #[serde(deserialize_with = "units::duration_ms")]
    pub heal_after_ms: u64,
    /// A replica that has not caught up with its leader for this long is not in sync, in ms. Default 30,000 as in Kafka.
    #[serde(deserialize_with = "units::duration_ms")]
    pub replica_lag_max_ms: u64,
    /// Bytes a second that this node sends, as a leader, to replicas that are being added, over all partitions. Replicas
    /// that vote are sent what they lack at full speed. Default 64 MiB.
    #[serde(deserialize_with = "units::bytes")]
    pub catch_up_rate_bytes: u64,
    /// Start although acknowledged records are missing from the data directory. Not a key of the file: it is
    /// for one start.
    #[serde(skip)]
    pub accept_loss: bool,

    /// `NAME:PROTOCOL` for each listener that is not named after its protocol.
    #[serde(deserialize_with = "file::commas", alias = "listener_security_protocol_map")]
    pub listener_protocol: Vec<String>,
    /// Certificate chain (PEM or PKCS#12) of the Kafka and HTTP ports.
    pub tls_cert: Option<PathBuf>,
    /// Private key. Default: the key in `tls_cert`.
    pub tls_key: Option<PathBuf>,
    /// File with the password of the key or PKCS#12 key store.
    pub tls_key_password_file: Option<PathBuf>,
    /// CAs that sign client certificates, and pinned client certificates (PEM or PKCS#12).
    pub tls_ca: Option<PathBuf>,
    /// File with the password of a PKCS#12 trust store.
    pub tls_ca_password_file: Option<PathBuf>,
    /// CAs that clients trust; a renewed certificate must still verify against them. Default: `tls_ca` and the system's.
    pub tls_issuer_ca: Option<PathBuf>,
    /// `[NAME:]none|requested|required`. Without a name it applies to SSL listeners; `HTTP` names the HTTP port.
    #[serde(deserialize_with = "file::commas")]
    pub tls_client_auth: Vec<String>,
    /// Maps certificate subjects to user names, as Kafka's `ssl.principal.mapping.rules`. Default: the whole subject.
    pub tls_principal_rules: Option<String>,
    /// Enabled SASL mechanisms. Default: PLAIN and both SCRAM mechanisms, and OAUTHBEARER if `oauth_jwks` is set.
    #[serde(deserialize_with = "file::commas")]
    pub sasl_mechanisms: Vec<String>,
    /// Maximum lifetime of a SASL session in ms, as Kafka's `connections.max.reauth.ms`. Default 0: no limit.
    #[serde(deserialize_with = "units::duration_ms")]
    pub sasl_reauth_ms: u64,
    /// File or URL of the JSON Web Key Set that verifies bearer tokens.
    pub oauth_jwks: Option<String>,
    /// The required `iss` claim.
    pub oauth_issuer: Option<String>,
    /// The `aud` claim must contain one of these. In a token without one, `client_id` takes its place.
    #[serde(deserialize_with = "file::commas")]
    pub oauth_audience: Vec<String>,
    /// Whether a token without an `aud` claim is accepted. Default false.
    pub oauth_allow_no_audience: bool,
    /// The claim that holds the user name. Default `sub`.
    pub oauth_principal_claim: Option<String>,
    /// The claim whose values match `Group:` ACLs; dots select a nested one. Default: `oidc_groups_claim`, else the cluster's.
    pub oauth_groups_claim: Option<String>,
    /// Certificates of the CAs that verify the `oauth_jwks` server. Default: the system's.
    pub oauth_ca: Option<PathBuf>,
    /// File with the password of the key set server's PKCS#12 trust store.
    pub oauth_ca_password_file: Option<PathBuf>,
    /// The issuer URL of the OpenID Connect provider for the console's single sign-on.
    pub oidc_issuer: Option<String>,
    /// The console's client id at that provider.
    pub oidc_client_id: Option<String>,
    /// File with its client secret. Default: none, for a public client.
    pub oidc_client_secret_file: Option<PathBuf>,
    /// The scopes to request besides `openid`. Default: `profile` and `email`.
    #[serde(deserialize_with = "file::commas")]
    pub oidc_scopes: Vec<String>,
    /// The claim of the ID token or UserInfo that holds the user name. Default `sub`.
    pub oidc_principal_claim: Option<String>,
    /// The claim of the ID token and UserInfo whose values match `Group:` ACLs. Default: `oauth_groups_claim`, else the cluster's.
    pub oidc_groups_claim: Option<String>,
    /// Whether only the ID token is read, for a provider whose UserInfo refuses its access tokens. Default false.
    pub oidc_skip_userinfo: bool,
    /// Certificates of the CAs that verify the provider. Default: the system's.
    pub oidc_ca: Option<PathBuf>,
    /// The first user as `name:password`. Not a key of the config file.
    #[serde(skip)]
    pub bootstrap_user: Option<Secret>,
    /// A file that holds the first user as `name:password`.
    pub bootstrap_user_file: Option<PathBuf>,
    /// Whether ACLs are enforced. The cluster records it, and then refuses nodes without it. Default false.
    pub authorize: bool,
    /// Whether starting this node ends the cluster's enforcement of ACLs. Default false.
    pub disable_acls: bool,
    /// Principals that ACLs do not restrict, each as `User:name`.
    #[serde(deserialize_with = "file::semicolons")]
    pub super_users: Vec<String>,
    /// Whether a resource without any ACL is open to everyone. Default false.
    pub allow_everyone_if_no_acl: bool,
    /// Whether the HTTP port uses TLS, with `tls_cert`. Default false.
    pub http_tls: bool,
    /// Whether HTTP requests need credentials.
    pub http_auth: HttpAuth,
    /// Certificate chain (PEM or PKCS#12) with which this node authenticates to other nodes.
    pub peer_cert: Option<PathBuf>,
    /// Private key. Default: the key in `peer_cert`.
    pub peer_key: Option<PathBuf>,
    /// File with the password of the peer key or PKCS#12 key store.
    pub peer_key_password_file: Option<PathBuf>,
    /// Certificates of the CAs that sign node certificates.
    pub peer_ca: Option<PathBuf>,
    /// File with the password of the peers' PKCS#12 trust store.
    pub peer_ca_password_file: Option<PathBuf>,
    /// A node's certificate must be valid for one of these names. Default: any certificate of `peer_ca`.
    #[serde(deserialize_with = "file::commas")]
    pub peer_names: Vec<String>,
    /// The secret that all nodes share, instead of certificates. Not a key of the config file.
    #[serde(skip)]
    pub peer_secret: Option<Secret>,
    /// A file with one shared secret per line; all are accepted and the first is used.
    pub peer_secret_file: Option<PathBuf>,
    /// Whether other nodes must authenticate. Default: required once peer credentials are set.
    pub peer_auth: Option<PeerAuthMode>,
    /// The directory of the files that cluster links may name as their credentials. Default: `link-credentials` in the data
    /// directory.
    pub link_credentials_dir: Option<PathBuf>,

    /// What the console calls this cluster, also before the login: at most 64 characters. Default: none, which shows the
    /// cluster id. It is not stored, so that no copy of the data inherits it.
    pub cluster_name: String,
    /// Refuse every write through the HTTP API, and browser writes to the schema registry.
    pub console_read_only: bool,
    /// Serve no console pages. The API stays.
    pub no_console: bool,
    /// Serve neither the API nor the console.
    pub no_http_api: bool,
    /// Further names under which browsers may reach this node: `NAME`, `*.SUFFIX`, an origin such as
    /// `https://NAME` for a reverse proxy, or `*` for any name.
    #[serde(deserialize_with = "file::commas")]
    pub http_allowed_hosts: Vec<String>,
    /// A path such as `/kafka` under which every route is also served, for a reverse proxy that does not strip it.
    pub http_path_prefix: String,
    /// A further port that serves only the schema registry, at its root. Default: none.
    #[serde(deserialize_with = "address::optional_listen")]
    pub registry_listen: Option<SocketAddr>,
    /// The health rules, which the client crate holds. Without them, the cluster's health is reported as `unknown`.
    #[serde(skip)]
    pub health_evaluator: Option<HealthEvaluator>,

    /// Whether this node accepts requests that delete a topic; set it on every node. Default true as in Kafka
    /// (`delete.topic.enable`).
    pub delete_topic_enable: bool,
    /// Records that were deleted, expired or compacted away are in no file of this node after this long, in ms; between
    /// 1 s and 3,650 days. A shorter deadline rewrites retained data more often. Default 7 days.
    #[serde(deserialize_with = "units::duration_ms")]
    pub erase_deadline_ms: u64,
    /// Keeps the cluster's metadata version and storage format after an upgrade, so that the previous release can still
    /// run, until `jangbu cluster finalize`. Default false.
    pub hold_version: bool,

    /// `file:///DIRECTORY`, or `s3://`, `gs://` or `az://` with `BUCKET[/PREFIX]`. Default: none, so there is no backup and no tiered storage.
    pub object_store: Option<String>,
    /// The URL of a compatible server. Default: the provider's.
    pub object_store_endpoint: Option<String>,
    /// The S3 bucket's region. Default `us-east-1`.
    pub object_store_region: Option<String>,
    /// PEM certificates to trust for the endpoint, besides the system's.
    pub object_store_ca: Option<PathBuf>,
    /// The S3 access key ID, or the Azure storage account.
    pub object_store_access_key_id: Option<String>,
    /// A file with the S3 secret key or AWS credentials, the Google service account key, or the Azure account key or SAS token.
    pub object_store_secret_key_file: Option<PathBuf>,
    /// The secret access key itself, which takes precedence over the file. Not a key of the config file.
    #[serde(skip)]
    pub object_store_secret_key: Option<Secret>,
    /// The session token of temporary keys. Not a key of the config file.
    #[serde(skip)]
    pub object_store_session_token: Option<Secret>,
    /// Without keys, use the role of the instance, container or Kubernetes service account. Default false.
    pub object_store_instance_credentials: bool,
    /// The time between restore points, in ms; between 100 ms and 1 day. Default 30,000.
    #[serde(deserialize_with = "units::duration_ms")]
    pub backup_interval_ms: u64,
    /// How long restore points are kept, in ms; between 1 s and 3,650 days. Default 7 days.
    #[serde(deserialize_with = "units::duration_ms")]
    pub backup_retention_ms: u64,
    /// Thins the points older than 7 days to one an hour, and from this age on to one a day, in ms; 0 or at least 7 days. Default 0, which keeps all.
    #[serde(deserialize_with = "units::duration_ms")]
    pub backup_keep_hourly_ms: u64,

    /// Where the brokers keep Iceberg tables, each at `URL/TOPIC`: a URL like `object_store`, whose keys and endpoint it uses. Default: none.
    pub table_store: Option<String>,
    /// An Iceberg REST catalog that holds the tables instead. Default: none.
    pub table_catalog: Option<String>,
    /// The warehouse to ask the catalog for. Default: the catalog's.
    pub table_catalog_warehouse: Option<String>,
    /// The namespace of the tables in the catalog. Default `jangbu`.
    pub table_catalog_namespace: Option<String>,
    /// A file with a bearer token for the catalog.
    pub table_catalog_token_file: Option<PathBuf>,
    /// The OAuth2 client id for the catalog.
    pub table_catalog_client_id: Option<String>,
    /// A file with its client secret.
    pub table_catalog_client_secret_file: Option<PathBuf>,
    /// The OAuth2 token endpoint. Default: the catalog's.
    pub table_catalog_token_url: Option<String>,
    /// The OAuth2 scope to request.
    pub table_catalog_scope: Option<String>,
    /// The AWS service for which requests to the catalog are signed, in `object_store_region`.
    pub table_catalog_sigv4: Option<String>,

    /// Whether `jangbu serve` translates the `KAFKA_*` variables of the Apache, Confluent and Bitnami images. Default: only in
    /// the container image, with a new data directory or one that has translated before.
    pub kafka_variables: Option<bool>,
    /// The `KAFKA_*` variables, and the paths of Kafka's volumes and config files, that the node starts without.
    #[serde(deserialize_with = "file::commas")]
    pub kafka_ignore: Vec<String>,
    /// Static values of dynamic broker configs, by name.
    #[serde(skip)]
    pub broker_configs: BTreeMap<String, String>,
    /// Whether `/readyz` fails until `Local::release_readiness`.
    #[serde(skip)]
    pub holds_readiness: bool,
}

impl Default for Config {
    #[expect(clippy::too_many_lines, reason = "one line for each setting")]
    fn default() -> Self {
        Self {
            data: PathBuf::from("./jangbu-data"),
            listen: Vec::new(),
            advertise: Vec::new(),
            http: SocketAddr::from(([127, 0, 0, 1], 9600)),
            node: None,
            cluster: None,
            join: None,
            peer_listen: None,
            peer_advertise: None,
            rack: String::new(),
            connections_max: 20_000,
            connection_idle_ms: 600_000,
            request_bytes_max: 100 << 20,
            memory: None,
            produce_bytes_max: None,
            request_arrival_ms: 30_000,
            idle_ms: 60_000,
            num_partitions: 1,
            default_replication_factor: 3,
            auto_create_topics: true,
            cache_bytes: None,
            key_cache_bytes: None,
            retention_check_ms: 30_000,
            disk_reserve_bytes: None,
            heal_after_ms: 600_000,
            replica_lag_max_ms: 30_000,
            catch_up_rate_bytes: 64 << 20,
            accept_loss: false,
            listener_protocol: Vec::new(),
            tls_cert: None,
            tls_key: None,
            tls_key_password_file: None,
            tls_ca: None,
            tls_ca_password_file: None,
            tls_issuer_ca: None,
            tls_client_auth: Vec::new(),
            tls_principal_rules: None,
            sasl_mechanisms: Vec::new(),
            sasl_reauth_ms: 0,
            oauth_jwks: None,
            oauth_issuer: None,
            oauth_audience: Vec::new(),
            oauth_allow_no_audience: false,
            oauth_principal_claim: None,
            oauth_groups_claim: None,
            oauth_ca: None,
            oauth_ca_password_file: None,
            oidc_issuer: None,
            oidc_client_id: None,
            oidc_client_secret_file: None,
            oidc_scopes: Vec::new(),
            oidc_principal_claim: None,
            oidc_groups_claim: None,
            oidc_skip_userinfo: false,
            oidc_ca: None,
            bootstrap_user: None,
            bootstrap_user_file: None,
            authorize: false,
            disable_acls: false,
            super_users: Vec::new(),
            allow_everyone_if_no_acl: false,
            http_tls: false,
            http_auth: HttpAuth::Auto,
            peer_cert: None,
            peer_key: None,
            peer_key_password_file: None,
            peer_ca: None,
            peer_ca_password_file: None,
            peer_names: Vec::new(),
            peer_secret: None,
            peer_secret_file: None,
            peer_auth: None,
            link_credentials_dir: None,
            cluster_name: String::new(),
            console_read_only: false,
            no_console: false,
            no_http_api: false,
            http_allowed_hosts: Vec::new(),
            http_path_prefix: String::new(),
            registry_listen: None,
            health_evaluator: None,
            delete_topic_enable: true,
            erase_deadline_ms: 7 * DAY_MS,
            hold_version: false,
            object_store: None,
            object_store_endpoint: None,
            object_store_region: None,
            object_store_ca: None,
            object_store_access_key_id: None,
            object_store_secret_key_file: None,
            object_store_secret_key: None,
            object_store_session_token: None,
            object_store_instance_credentials: false,
            backup_interval_ms: 30_000,
            backup_retention_ms: 7 * DAY_MS,
            backup_keep_hourly_ms: 0,
            table_store: None,
            table_catalog: None,
            table_catalog_warehouse: None,
            table_catalog_namespace: None,
            table_catalog_token_file: None,
            table_catalog_client_id: None,
            table_catalog_client_secret_file: None,
            table_catalog_token_url: None,
            table_catalog_scope: None,
            table_catalog_sigv4: None,
            kafka_variables: None,
            kafka_ignore: Vec::new(),
            broker_configs: BTreeMap::new(),
            holds_readiness: false,
        }
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("data", &self.data)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

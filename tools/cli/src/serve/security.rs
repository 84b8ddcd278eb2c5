//! The security arguments of `jangbu serve`. No flag takes a secret, because command lines are visible to other users.

use std::path::PathBuf;

use clap::Args;
use clap::builder::BoolishValueParser;
use jangbu_base::config::parse_duration_ms;
use jangbu_base::config::security::{HttpAuth, PeerAuthMode};

/// TLS, SASL, ACLs and node authentication. Lists are repeatable and take commas.
#[derive(Debug, Args)]
#[command(next_help_heading = "Security")]
pub struct NodeSecurityArgs {
    /// Protocol of a listener with a name of your choice: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL
    #[arg(
        long,
        alias = "listener-security-protocol-map",
        env = "JANGBU_LISTENER_PROTOCOL",
        value_name = "NAME:PROTOCOL"
    )]
    pub listener_protocol: Vec<String>,
    /// Certificate chain (PEM or PKCS#12) of the Kafka and HTTP ports; reloaded when it changes
    #[arg(long, env = "JANGBU_TLS_CERT", value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// Private key [default: the key in --tls-cert]
    #[arg(long, env = "JANGBU_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// File with the password of the key or PKCS#12 key store
    #[arg(long, env = "JANGBU_TLS_KEY_PASSWORD_FILE", value_name = "FILE")]
    pub tls_key_password_file: Option<PathBuf>,
    /// CAs that sign client certificates, and pinned client certificates (PEM or PKCS#12)
    #[arg(long, env = "JANGBU_TLS_CA", value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
    /// File with the password of a PKCS#12 trust store
    #[arg(long, env = "JANGBU_TLS_CA_PASSWORD_FILE", value_name = "FILE")]
    pub tls_ca_password_file: Option<PathBuf>,
    /// CAs that clients trust; a renewed certificate must still verify against them [default: --tls-ca and the system's]
    #[arg(long, env = "JANGBU_TLS_ISSUER_CA", value_name = "FILE")]
    pub tls_issuer_ca: Option<PathBuf>,
    /// Client certificates: none, requested or required. Without a listener name it applies to SSL listeners; the name
    /// HTTP is the HTTP port [default: none]
    #[arg(long, env = "JANGBU_TLS_CLIENT_AUTH", value_name = "[NAME:]MODE")]
    pub tls_client_auth: Vec<String>,
    /// Rules that map certificate subjects to user names, as Kafka's ssl.principal.mapping.rules [default: the subject]
    #[arg(long, env = "JANGBU_TLS_PRINCIPAL_RULES", value_name = "RULES")]
    pub tls_principal_rules: Option<String>,
    /// Enabled SASL mechanisms [default: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512, and OAUTHBEARER with --oauth-jwks]
    #[arg(long, env = "JANGBU_SASL_MECHANISMS", value_name = "NAME,...")]
    pub sasl_mechanisms: Vec<String>,
    /// Make SASL clients authenticate again after this long, for example 1h; 0 disables this [default: 0]
    #[arg(long, env = "JANGBU_SASL_REAUTH", value_name = "DURATION", value_parser = parse_duration_ms)]
    pub sasl_reauth: Option<u64>,
    /// JSON Web Key Set that verifies bearer tokens
    #[arg(long, env = "JANGBU_OAUTH_JWKS", hide_env_values = true, value_name = "FILE|URL")]
    pub oauth_jwks: Option<String>,
    /// Required issuer of bearer tokens
    #[arg(long, env = "JANGBU_OAUTH_ISSUER", value_name = "ISSUER")]
    pub oauth_issuer: Option<String>,
    /// Accepted audiences of bearer tokens; for a token without an audience, accepted values of its client_id
    #[arg(long, env = "JANGBU_OAUTH_AUDIENCE", value_name = "AUDIENCE,...")]
    pub oauth_audience: Vec<String>,
    /// Accept bearer tokens without an audience; one that names an audience must still match --oauth-audience
    #[arg(
        long,
        env = "JANGBU_OAUTH_ALLOW_NO_AUDIENCE",
        value_name = "BOOL",
        hide_possible_values = true
    )]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new())]
    pub oauth_allow_no_audience: Option<bool>,
    /// Claim that holds the user name [default: sub]
    #[arg(long, env = "JANGBU_OAUTH_PRINCIPAL_CLAIM", value_name = "CLAIM")]
    pub oauth_principal_claim: Option<String>,
    /// Claim whose values match Group: ACLs, such as groups or realm_access.roles [default: --oidc-groups-claim, else none]
    #[arg(long, env = "JANGBU_OAUTH_GROUPS_CLAIM", value_name = "CLAIM")]
    pub oauth_groups_claim: Option<String>,
    /// Certificates of the CAs that verify the --oauth-jwks server [default: the system's]
    #[arg(long, env = "JANGBU_OAUTH_CA", value_name = "FILE")]
    pub oauth_ca: Option<PathBuf>,
    /// File with the password of the key set server's PKCS#12 trust store
    #[arg(long, env = "JANGBU_OAUTH_CA_PASSWORD_FILE", value_name = "FILE")]
    pub oauth_ca_password_file: Option<PathBuf>,
    /// Issuer URL of an OpenID Connect provider, for single sign-on to the console; needs --authorize
    #[arg(long, env = "JANGBU_OIDC_ISSUER", value_name = "URL")]
    pub oidc_issuer: Option<String>,
    /// Client id of the console at that provider
    #[arg(long, env = "JANGBU_OIDC_CLIENT_ID", value_name = "ID")]
    pub oidc_client_id: Option<String>,
    /// File with its client secret; read for each sign-on [default: none, for a public client]
    #[arg(long, env = "JANGBU_OIDC_CLIENT_SECRET_FILE", value_name = "FILE")]
    pub oidc_client_secret_file: Option<PathBuf>,
    /// Scopes to request besides openid [default: profile,email]
    #[arg(long, env = "JANGBU_OIDC_SCOPES", value_name = "SCOPE,...")]
    pub oidc_scopes: Vec<String>,
    /// Claim of the ID token or UserInfo that holds the user name [default: sub]
    #[arg(long, env = "JANGBU_OIDC_PRINCIPAL_CLAIM", value_name = "CLAIM")]
    pub oidc_principal_claim: Option<String>,
    /// Claim of the ID token and UserInfo whose values match Group: ACLs [default: --oauth-groups-claim, else none]
    #[arg(long, env = "JANGBU_OIDC_GROUPS_CLAIM", value_name = "CLAIM")]
    pub oidc_groups_claim: Option<String>,
    /// Read only the ID token, for a provider whose UserInfo endpoint refuses its access tokens
    #[arg(
        long,
        env = "JANGBU_OIDC_SKIP_USERINFO",
        value_name = "BOOL",
        hide_possible_values = true
    )]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new())]
    pub oidc_skip_userinfo: Option<bool>,
    /// Certificates of the CAs that verify the provider [default: the system's]
    #[arg(long, env = "JANGBU_OIDC_CA", value_name = "FILE")]
    pub oidc_ca: Option<PathBuf>,
    /// File with NAME:PASSWORD of a super user to create if the cluster has no user or no administrator; or set JANGBU_BOOTSTRAP_USER
    #[arg(long, env = "JANGBU_BOOTSTRAP_USER_FILE", value_name = "FILE")]
    pub bootstrap_user_file: Option<PathBuf>,
    /// Enforce ACLs; what no ACL allows is denied
    #[arg(long, env = "JANGBU_AUTHORIZE", value_name = "BOOL", hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new())]
    pub authorize: Option<bool>,
    /// End the enforcement of ACLs in the whole cluster, which gives every client full access
    #[arg(long, env = "JANGBU_DISABLE_ACLS", value_name = "BOOL", hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new())]
    pub disable_acls: Option<bool>,
    /// Principals that ACLs do not restrict, separated by semicolons
    #[arg(long, env = "JANGBU_SUPER_USERS", value_name = "User:NAME;...")]
    pub super_users: Vec<String>,
    /// Allow everyone to use a resource that has no ACL
    #[arg(
        long,
        env = "JANGBU_ALLOW_EVERYONE_IF_NO_ACL",
        value_name = "BOOL",
        hide_possible_values = true
    )]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new())]
    pub allow_everyone_if_no_acl: Option<bool>,
    /// Use TLS on the HTTP port, with --tls-cert
    #[arg(long, env = "JANGBU_HTTP_TLS", value_name = "BOOL", hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new())]
    pub http_tls: Option<bool>,
    /// Whether HTTP requests need credentials: required, optional, or auto, which requires them if any Kafka listener
    /// does [default: auto]
    #[arg(long, env = "JANGBU_HTTP_AUTH", value_name = "MODE", value_parser = str::parse::<HttpAuth>)]
    pub http_auth: Option<HttpAuth>,
    /// Certificate chain (PEM or PKCS#12) with which this node authenticates to other nodes
    #[arg(long, env = "JANGBU_PEER_CERT", value_name = "FILE")]
    pub peer_cert: Option<PathBuf>,
    /// Private key [default: the key in --peer-cert]
    #[arg(long, env = "JANGBU_PEER_KEY", value_name = "FILE")]
    pub peer_key: Option<PathBuf>,
    /// File with the password of the peer key or PKCS#12 key store
    #[arg(long, env = "JANGBU_PEER_KEY_PASSWORD_FILE", value_name = "FILE")]
    pub peer_key_password_file: Option<PathBuf>,
    /// Certificates of the CAs that sign node certificates
    #[arg(long, env = "JANGBU_PEER_CA", value_name = "FILE")]
    pub peer_ca: Option<PathBuf>,
    /// File with the password of the peers' PKCS#12 trust store
    #[arg(long, env = "JANGBU_PEER_CA_PASSWORD_FILE", value_name = "FILE")]
    pub peer_ca_password_file: Option<PathBuf>,
    /// Accept only node certificates for one of these names [default: any certificate of --peer-ca]
    #[arg(long, env = "JANGBU_PEER_NAMES", value_name = "NAME,...")]
    pub peer_names: Vec<String>,
    /// File with a secret that all nodes share, instead of certificates; or set JANGBU_PEER_SECRET
    #[arg(long, env = "JANGBU_PEER_SECRET_FILE", value_name = "FILE")]
    pub peer_secret_file: Option<PathBuf>,
    /// Directory of the files that `jangbu link create --credentials` may name [default: DATA/link-credentials]
    #[arg(long, env = "JANGBU_LINK_CREDENTIALS_DIR", value_name = "DIR")]
    pub link_credentials_dir: Option<PathBuf>,
    /// Whether other nodes must authenticate: required, or optional during a rolling change and to allow an open peer
    /// port on a secured node [default: required with peer credentials]
    #[arg(long, env = "JANGBU_PEER_AUTH", value_name = "MODE", value_parser = str::parse::<PeerAuthMode>)]
    pub peer_auth: Option<PeerAuthMode>,
}

//! The TLS and SASL flags of every client command.
//!
//! Not here: their variables and how they combine with a named cluster (`tools/connection/src/clusters/overrides.rs`).

use std::path::PathBuf;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use jangbu_external::settings::SaslMechanism;

const HEADING: &str = "TLS and SASL";

// The ids have a prefix, so that commands can have arguments of their own with these names.
#[derive(Debug, Clone, Default, Args)]
pub struct ClientSecurityArgs {
    /// Connect with TLS; implied by --tls-ca and --tls-cert [env: JANGBU_CLIENT_TLS=]
    #[arg(id = "client_tls", long = "tls", help_heading = HEADING)]
    pub tls: bool,
    /// PEM, PKCS#12 or JKS file with the certificates to trust [env: JANGBU_CLIENT_TLS_CA=] [default: the system's]
    #[arg(id = "client_tls_ca", long = "tls-ca", value_name = "FILE", help_heading = HEADING)]
    pub tls_ca: Option<PathBuf>,
    /// File with the password of a trust store [default: the value of JANGBU_CLIENT_TLS_CA_PASSWORD]
    #[arg(id = "client_tls_ca_password_file", long = "tls-ca-password-file", value_name = "FILE")]
    #[arg(help_heading = HEADING)]
    pub tls_ca_password_file: Option<PathBuf>,
    /// PEM, PKCS#12 or JKS file with the client's certificate chain [env: JANGBU_CLIENT_TLS_CERT=]
    #[arg(id = "client_tls_cert", long = "tls-cert", value_name = "FILE", help_heading = HEADING)]
    pub tls_cert: Option<PathBuf>,
    /// File with the client's private key [env: JANGBU_CLIENT_TLS_KEY=] [default: the certificate's file]
    #[arg(id = "client_tls_key", long = "tls-key", value_name = "FILE", help_heading = HEADING)]
    pub tls_key: Option<PathBuf>,
    /// File with the password of the key or key store [default: the value of JANGBU_CLIENT_TLS_KEY_PASSWORD]
    #[arg(
        id = "client_tls_key_password_file",
        long = "tls-key-password-file",
        value_name = "FILE"
    )]
    #[arg(help_heading = HEADING)]
    pub tls_key_password_file: Option<PathBuf>,
    /// Log in as this user [env: JANGBU_USER=]
    #[arg(id = "client_user", long = "user", value_name = "NAME", help_heading = HEADING)]
    pub user: Option<String>,
    /// File with the user's password [default: the value of JANGBU_PASSWORD, otherwise a prompt]
    #[arg(id = "client_password_file", long = "password-file", value_name = "FILE")]
    #[arg(help_heading = HEADING)]
    pub password_file: Option<PathBuf>,
    /// SASL mechanism [default: SCRAM-SHA-512, or OAUTHBEARER with a token]
    #[arg(id = "client_sasl_mechanism", long = "sasl-mechanism", value_name = "NAME")]
    #[arg(value_parser = mechanism(), ignore_case = true, help_heading = HEADING)]
    pub sasl_mechanism: Option<SaslMechanism>,
    /// Log in with the OAuth token in this file, which is read again for each login [default: the value of JANGBU_TOKEN]
    #[arg(id = "client_token_file", long = "token-file", value_name = "FILE")]
    #[arg(conflicts_with_all = ["client_user", "client_password_file"], help_heading = HEADING)]
    pub token_file: Option<PathBuf>,
    /// Take the brokers and the TLS and SASL settings from a Kafka client.properties file; other flags override it
    #[arg(id = "client_command_config", long = "command-config", value_name = "FILE")]
    #[arg(short = 'F', help_heading = HEADING)]
    pub command_config: Option<PathBuf>,
}

fn mechanism() -> impl TypedValueParser<Value = SaslMechanism> {
    let names = SaslMechanism::ALL.map(SaslMechanism::name);
    PossibleValuesParser::new(names).try_map(|name| SaslMechanism::parse(&name))
}

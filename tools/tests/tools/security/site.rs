//! A node with a listener of each protocol, and a directory with its CA and the files of its clients.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;
use tempfile::TempDir;

use crate::harness::{Node, Serve, jangbu};

pub(super) const PASSWORD: &str = "hunter2 p\u{e4}ss;word";

/// The node is killed when it is dropped.
pub(super) struct Site {
    node: Node,
    pub(super) dir: TempDir,
}

/// A finished command.
pub(super) struct Ran {
    code: Option<i32>,
    /// Standard output, then standard error.
    text: String,
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Writes `CA.pem`, and `NAME.pem` and `NAME.key` for each name.
fn write_certificates(dir: &Path, ca: &str, names: &[&str]) {
    let mut authority = params(ca);
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    fs::write(dir.join(format!("{ca}.pem")), issuer.pem()).unwrap();
    for name in names {
        let key = KeyPair::generate().unwrap();
        let cert = params(name).signed_by(&key, &issuer).unwrap();
        fs::write(dir.join(format!("{name}.pem")), cert.pem()).unwrap();
        fs::write(dir.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    }
}

/// Writes `jwks.json`, and `token` for the user `robot`.
fn write_token(dir: &Path) {
    let key = Ed25519KeyPair::generate().unwrap();
    let x = URL_SAFE_NO_PAD.encode(key.public_key());
    let jwk = json!({ "kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "kid": "1", "x": x });
    fs::write(dir.join("jwks.json"), json!({ "keys": [jwk] }).to_string()).unwrap();
    let claims =
        json!({ "iss": "issuer", "aud": "kafka", "sub": "robot", "exp": 9_000_000_000_u64 });
    let parts = [json!({ "alg": "EdDSA", "kid": "1" }), claims];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()));
    fs::write(dir.join("token"), format!("{signed}.{signature}\n")).unwrap();
}

fn command(dir: &Path, line: &str) -> Command {
    let mut command = jangbu();
    command.args(line.split_whitespace()).current_dir(dir);
    command.env("JANGBU_CLUSTERS", dir.join("config/clusters.toml"));
    command
}

impl Site {
    /// `admin`, `robot` and the certificate `client` are super users. No one else may do anything.
    pub(super) fn start() -> Self {
        let dir = TempDir::new().unwrap();
        write_certificates(dir.path(), "ca", &["node", "client"]);
        write_certificates(dir.path(), "other-ca", &["stranger"]);
        write_token(dir.path());
        fs::write(dir.path().join("password"), format!("{PASSWORD}\r\n")).unwrap();
        let line = "--data data --http-tls --http-auth required \
            --listen SASL_SSL://127.0.0.1:0 --listen SASL_PLAINTEXT://127.0.0.1:0 --listen SSL://127.0.0.1:0 \
            --listen PLAINTEXT://127.0.0.1:0 --tls-cert node.pem --tls-key node.key --tls-ca ca.pem \
            --tls-client-auth required,SASL_SSL:none --oauth-jwks jwks.json --oauth-issuer issuer --oauth-audience kafka \
            --authorize --super-users User:robot;User:CN=client";
        let serve = Serve::through(command(dir.path(), "")).small().line(line);
        Self { node: serve.env("JANGBU_BOOTSTRAP_USER", &format!("admin:{PASSWORD}")).start(), dir }
    }

    pub(super) fn address(&self, listener: &str) -> &str {
        let mut listeners = self.node.banner["listeners"].as_array().unwrap().iter();
        listeners.find(|each| each["name"] == listener).unwrap()["address"].as_str().unwrap()
    }

    pub(super) fn http(&self) -> &str {
        self.node.http()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path("config")).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    /// Makes the admin's login over SASL_SSL the default cluster `secure`.
    pub(super) fn write_profile(&self) {
        let (brokers, http) = (self.address("SASL_SSL"), self.http());
        let profile = format!(
            "default = 'secure'\n[clusters.secure] # kept\nbrokers = '{brokers}'\nhttp = '{http}'\n\
             tls_ca = '../ca.pem'\nuser = 'admin'\npassword_file = '../password'"
        );
        self.write("config/clusters.toml", &profile);
    }

    pub(super) fn run(&self, line: &str) -> Ran {
        self.run_with(line, &[])
    }

    /// Runs a command in the site's directory. No command may print the password.
    pub(super) fn run_with(&self, line: &str, variables: &[(&str, &str)]) -> Ran {
        let output =
            command(self.dir.path(), line).envs(variables.iter().copied()).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!text.contains("hunter2"), "{line}: {text}");
        Ran { code: output.status.code(), text }
    }
}

impl Ran {
    #[track_caller]
    pub(super) fn prints(&self, expected: &str) {
        self.ends(0, expected);
    }

    #[track_caller]
    pub(super) fn ends(&self, code: i32, expected: &str) {
        assert_eq!(self.code, Some(code), "{}", self.text);
        assert!(self.text.contains(expected), "no {expected:?} in {}", self.text);
    }
}

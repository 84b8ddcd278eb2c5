//! Certificates and connected sockets for the unit tests of TLS and of its users.

use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair,
};
use tempfile::TempDir;

use crate::config::Config;
use crate::platform::net::{TcpListener, TcpStream};

/// A CA, and a directory for files.
pub(crate) struct Ca {
    pub(crate) issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
}

/// `name` is the common name and the only subject alternative name.
pub(crate) fn params(name: &str) -> CertificateParams {
    let mut distinguished_name = DistinguishedName::new();
    distinguished_name.push(DnType::CommonName, name);
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name = distinguished_name;
    params
}

impl Ca {
    /// A root CA, or an intermediate one below `parent`.
    pub(crate) fn new(name: &str, parent: Option<&Self>) -> Self {
        let (mut params, key) = (params(name), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = match parent {
            Some(parent) => CertifiedIssuer::signed_by(params, key, &parent.issuer),
            None => CertifiedIssuer::self_signed(params, key),
        };
        Self { issuer: issuer.unwrap(), dir: tempfile::tempdir().unwrap() }
    }

    /// A certificate and its key, in PEM.
    pub(crate) fn issue(&self, params: &CertificateParams) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Option<PathBuf> {
        let path = self.dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        Some(path)
    }

    /// The file of the CA certificate.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        self.write("ca.pem", self.issuer.pem())
    }

    /// The settings of a node that has a certificate of this CA and trusts it.
    pub(crate) fn node(&self, name: &str) -> Config {
        let (cert, key) = self.issue(&params(name));
        let peer_cert = self.write(name, cert + &key);
        Config { peer_cert, peer_ca: self.file(), ..Config::default() }
    }
}

/// The settings of a node with a shared secret.
pub(crate) fn with_secret(secret: &str) -> Config {
    Config { peer_secret: Some(secret.into()), ..Config::default() }
}

/// The client's and the server's end of a connection.
pub(crate) async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (client, listener.accept().await.unwrap().0)
}

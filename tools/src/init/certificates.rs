//! A private CA and its server certificates, with ECDSA P-256 keys.
//!
//! They carry the key identifiers and key usages that strict verifiers, such as Python's, require.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, Error,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};
use time::{Duration, OffsetDateTime};

const CA_DAYS: u16 = 3653;
/// Validity begins this much in the past, for hosts whose clock is behind.
const CLOCK_SKEW: Duration = Duration::hours(1);

/// A certificate and its PKCS#8 key, in PEM.
pub(super) struct Pair {
    pub(super) certificate: String,
    pub(super) key: String,
}

pub(super) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    /// `name` should be unique, so that a trust store can hold the CAs of several clusters.
    pub(super) fn new(name: &str) -> Result<Self, Error> {
        let mut params = params(name, Vec::new(), CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        CertifiedIssuer::self_signed(params, KeyPair::generate()?).map(Self)
    }

    pub(super) fn pair(&self) -> Pair {
        Pair { certificate: self.0.pem(), key: self.0.key().serialize_pem() }
    }

    /// A certificate for servers only. It also covers loopback, for probes on the node's host.
    pub(super) fn issue(&self, name: &str, host: &str, days: u16) -> Result<Pair, Error> {
        let loopback = ["localhost", "127.0.0.1"].into_iter().filter(|other| *other != host);
        let hosts = [host].into_iter().chain(loopback).map(str::to_owned).collect();
        let mut params = params(name, hosts, days)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok(Pair { certificate: params.signed_by(&key, &self.0)?.pem(), key: key.serialize_pem() })
    }
}

fn params(name: &str, hosts: Vec<String>, days: u16) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = OffsetDateTime::now_utc() - CLOCK_SKEW;
    params.not_after = params.not_before + Duration::days(days.into());
    Ok(params)
}

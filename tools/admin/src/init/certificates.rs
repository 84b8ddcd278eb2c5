//! A private CA and its server certificates, with ECDSA P-256 keys.
//!
//! They carry the key identifiers and key usages that strict verifiers, such as Python's, require.

use std::collections::HashSet;

use anyhow::{Context, ensure};
use jangbu_wire::keystore;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData,
};
use time::{Duration, OffsetDateTime};
use x509_cert::Certificate;
use x509_cert::der::{DateTime, Decode, Encode};
use x509_cert::ext::pkix::SubjectKeyIdentifier;

const CA_DAYS: u16 = 3653;
/// Validity begins this much in the past, for hosts whose clock is behind.
const CLOCK_SKEW: Duration = Duration::hours(1);

/// A certificate and its PKCS#8 key, in PEM.
#[expect(missing_debug_implementations, reason = "it holds a key")]
pub struct Pair {
    /// Public.
    pub certificate: String,
    /// Secret.
    pub key: String,
}

pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// In DER.
    certificate: Vec<u8>,
    expiry: OffsetDateTime,
}

impl Authority {
    /// `name` should be unique, so that a trust store can hold the CAs of several clusters.
    pub(super) fn new(name: &str) -> Result<(Self, Pair), Error> {
        let mut params = params(name, Vec::new(), CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let (key, expiry) = (KeyPair::generate()?, params.not_after);
        let signed = params.self_signed(&key)?;
        let pair = Pair { certificate: signed.pem(), key: key.serialize_pem() };
        let certificate = signed.der().to_vec();
        Ok((Self { issuer: Issuer::new(params, key), certificate, expiry }, pair))
    }

    /// An existing CA: the one of `certificates` that has this key.
    pub(super) fn open(certificates: &[Vec<u8>], key: KeyPair) -> anyhow::Result<Self> {
        let chain = keystore::chain(certificates, &key.subject_public_key_info())?;
        let certificate = chain.context("its key does not match its certificate")?.remove(0);
        let end = expiry(&certificate)?;
        let expiry = OffsetDateTime::UNIX_EPOCH + end.unix_duration();
        ensure!(expiry > OffsetDateTime::now_utc(), "it expired at {end}");
        let name = keystore::common_name(&certificate).unwrap_or_default();
        let mut params = params(&name, Vec::new(), 0)?;
        let parsed = Certificate::from_der(&certificate)?;
        if let Some((_, SubjectKeyIdentifier(id))) = parsed.tbs_certificate().get_extension()? {
            params.key_identifier_method = KeyIdMethod::PreSpecified(id.as_bytes().to_vec());
        }
        let sample = params.self_signed(&key)?;
        let authority = Self { issuer: Issuer::new(params, key), certificate, expiry };
        ensure!(
            authority.is_named_by(sample.der()),
            "`jangbu init` did not create it; issue certificates with the tool that did"
        );
        Ok(authority)
    }

    /// Whether a DER certificate names this CA as its issuer.
    pub(super) fn is_named_by(&self, issued: &[u8]) -> bool {
        let [own, issued] = [&self.certificate, issued].map(|der| Certificate::from_der(der).ok());
        own.zip(issued).is_some_and(|(own, issued)| {
            own.tbs_certificate().subject().to_der() == issued.tbs_certificate().issuer().to_der()
        })
    }

    /// A new key with its certificate.
    pub(super) fn issue(&self, name: &str, host: &str, days: u16) -> Result<Pair, Error> {
        let key = KeyPair::generate()?;
        let certificate = self.certify(name, &[host.to_owned()], &key, days)?;
        Ok(Pair { certificate, key: key.serialize_pem() })
    }

    /// A PEM certificate for servers only. It also covers loopback, for probes on the node's host.
    pub(super) fn certify(
        &self,
        name: &str,
        hosts: &[String],
        key: &KeyPair,
        days: u16,
    ) -> Result<String, Error> {
        let mut seen = HashSet::new();
        let hosts = hosts.iter().map(String::as_str).chain(["localhost", "127.0.0.1"]);
        let hosts = hosts.filter(|host| seen.insert(*host)).map(str::to_owned).collect();
        let mut params = params(name, hosts, days)?;
        params.not_after = params.not_after.min(self.expiry);
        // The default depends only on the key, and browsers reject a serial number that is used twice.
        let mut serial = [1; 17];
        aws_lc_rs::rand::fill(&mut serial[1..]).map_err(|_| Error::RingUnspecified)?;
        params.serial_number = Some(serial.to_vec().into());
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.issuer)?.pem())
    }
}

/// When a DER certificate expires.
pub(super) fn expiry(certificate: &[u8]) -> anyhow::Result<DateTime> {
    Ok(Certificate::from_der(certificate)?.tbs_certificate().validity().not_after.to_date_time())
}

fn params(name: &str, hosts: Vec<String>, days: u16) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = OffsetDateTime::now_utc() - CLOCK_SKEW;
    params.not_after = params.not_before + Duration::days(days.into());
    Ok(params)
}

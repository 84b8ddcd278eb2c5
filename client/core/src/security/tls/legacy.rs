//! Restates a server certificate that Java and OpenSSL accept in the form that webpki requires.
//!
//! webpki reads only version 3, takes names only from the subject alternative names, and refuses a server that is marked as
//! a CA. So it gets a copy in that form, and verifies the issuer's signature over the original bytes ([`Signed`]). Path
//! building, validity, key usage, name constraints and wildcards remain webpki's.
//!
//! Invariant: the copy has the original's issuer, validity, subject and key, and is never a CA if the original is not.

use jangbu_wire::keystore;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, DnsName, InvalidSignature, SignatureVerificationAlgorithm,
};

use super::HostNameCheck;
use super::der::{OCTET_STRING, SEQUENCE, children, content, element};

const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const DNS_NAME: u8 = 0x82;
const VERSION_3: &[u8] = &[VERSION, 3, 0x02, 1, 2];
/// 2.5.29.17 and 2.5.29.19.
const ALTERNATIVE_NAMES: &[u8] = &[0x06, 3, 0x55, 29, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x06, 3, 0x55, 29, 19];

/// The copy of a certificate.
#[derive(Debug)]
pub(super) struct Restated<'a> {
    pub(super) certificate: CertificateDer<'static>,
    /// The `TBSCertificate` of the copy, and the one that the issuer signed.
    body: Vec<u8>,
    original_body: &'a [u8],
}

/// An algorithm that verifies the original in place of the copy, and anything else as it is.
#[derive(Debug)]
pub(super) struct Signed<'a> {
    pub(super) algorithm: &'static dyn SignatureVerificationAlgorithm,
    pub(super) restated: Option<&'a Restated<'a>>,
}

impl<'a> Restated<'a> {
    /// `None` if the certificate needs no change, or is malformed.
    pub(super) fn new(original: &'a [u8], check: HostNameCheck) -> Option<Self> {
        let [original_body, algorithm, signature] = children(original)?[..] else { return None };
        if !original.starts_with(&[SEQUENCE]) {
            return None;
        }
        let mut fields = children(original_body)?;
        let mut extensions = match fields.pop_if(|last| last.starts_with(&[EXTENSIONS])) {
            Some(tagged) => children(content(tagged)?)?,
            None => Vec::new(),
        };
        if !fields.first()?.starts_with(&[VERSION]) {
            fields.insert(0, VERSION_3);
        }
        let [_, _, _, issuer, _, subject, _] = fields[..] else { return None };
        // A self-signed one keeps the mark, so that the error can name it.
        if check != HostNameCheck::AlternativeName && issuer != subject {
            extensions.retain(|extension| !is(extension, BASIC_CONSTRAINTS));
        }
        let names = (check == HostNameCheck::AlternativeOrCommonName)
            .then(|| with_common_name(original, &extensions))
            .flatten();
        if let Some(names) = &names {
            extensions.retain(|extension| !is(extension, ALTERNATIVE_NAMES));
            extensions.push(names);
        }
        let tagged = element(EXTENSIONS, &[&element(SEQUENCE, &extensions)?])?;
        fields.extend((!extensions.is_empty()).then_some(&tagged[..]));
        let body = element(SEQUENCE, &fields).filter(|body| body != original_body)?;
        let certificate = element(SEQUENCE, &[&body, algorithm, signature])?.into();
        Some(Self { certificate, body, original_body })
    }
}

fn is(extension: &[u8], id: &[u8]) -> bool {
    content(extension).is_some_and(|fields| fields.starts_with(id))
}

/// The extension of alternative names with the common name added. `None` if it has a DNS name, or the common name is none.
fn with_common_name(certificate: &[u8], extensions: &[&[u8]]) -> Option<Vec<u8>> {
    let mut names = match extensions.iter().find(|it| is(it, ALTERNATIVE_NAMES)) {
        Some(extension) => children(content(children(extension)?.last()?)?)?,
        None => Vec::new(),
    };
    if names.iter().any(|name| name.starts_with(&[DNS_NAME])) {
        return None;
    }
    let host = keystore::common_name(certificate)?;
    DnsName::try_from(host.strip_prefix("*.").unwrap_or(&host)).ok()?;
    let name = element(DNS_NAME, &[host.as_bytes()])?;
    names.push(&name);
    let value = element(OCTET_STRING, &[&element(SEQUENCE, &names)?])?;
    element(SEQUENCE, &[ALTERNATIVE_NAMES, &value])
}

impl SignatureVerificationAlgorithm for Signed<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let restated = self.restated.filter(|it| it.body == message);
        let message = restated.map_or(message, |it| it.original_body);
        self.algorithm.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

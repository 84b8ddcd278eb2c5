//! Older forms of certificates are accepted exactly if their chain and, unless that is off, their name are right.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, GeneralSubtree, IsCa, KeyPair,
    NameConstraints, SigningKey,
};
use rustls::crypto::aws_lc_rs::default_provider;

use super::super::der::{SEQUENCE, children, element};
use super::*;
use HostNameCheck::{AlternativeName, AlternativeOrCommonName, Off};

type Authority = CertifiedIssuer<'static, KeyPair>;

fn params(common_name: &str, names: &[&str]) -> CertificateParams {
    let names = Vec::from_iter(names.iter().map(ToString::to_string));
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

fn authority_params(name: &str) -> CertificateParams {
    let mut params = params(name, &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn authority(params: CertificateParams) -> Authority {
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn issue(params: &CertificateParams, ca: &Authority) -> Vec<u8> {
    params.signed_by(&KeyPair::generate().unwrap(), ca).unwrap().der().to_vec()
}

/// The same without its version and extensions.
fn issue_version_1(params: &CertificateParams, ca: &Authority) -> Vec<u8> {
    let modern = issue(params, ca);
    let parts = children(&modern).unwrap();
    let body = element(SEQUENCE, &children(parts[0]).unwrap()[1..7]).unwrap();
    let signature = element(0x03, &[&[0], &ca.key().sign(&body).unwrap()]).unwrap();
    element(SEQUENCE, &[&body, parts[1], &signature]).unwrap()
}

fn accepts(trusted: &[u8], chain: &[&[u8]], host: &str, check: HostNameCheck) -> bool {
    let mut verifier = Verifier::new(&default_provider(), check);
    verifier.trust(vec![trusted.to_vec().into()]).unwrap();
    let chain = Vec::from_iter(chain.iter().map(|der| CertificateDer::from(*der)));
    let host = ServerName::try_from(host).unwrap();
    verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], UnixTime::now()).is_ok()
}

#[test]
fn the_common_name_counts_only_without_a_dns_name() {
    let ca = authority(authority_params("ca"));
    for (common_name, names, host, expected) in [
        ("a.example", &[][..], "a.example", true),
        ("A.Example", &["127.0.0.1"], "a.example", true),
        ("a.example", &["127.0.0.1"], "127.0.0.1", true),
        ("*.b.example", &[], "a.b.example", true),
        ("*.b.example", &[], "c.a.b.example", false),
        ("a.example", &[], "b.example", false),
        ("a.example", &["b.example"], "a.example", false),
        ("127.0.0.1", &[], "127.0.0.1", false),
    ] {
        let cert = issue(&params(common_name, names), &ca);
        let verdict = |check| accepts(ca.der(), &[&cert], host, check);
        assert_eq!(verdict(AlternativeOrCommonName), expected, "{common_name} for {host}");
        assert_eq!(verdict(AlternativeName), names.contains(&host), "{common_name} for {host}");
        assert!(verdict(Off));
    }
}

#[test]
fn the_chain_is_verified_in_every_form_and_with_the_name_check_off() {
    let [ca, impostor] = ["ca", "ca"].map(|name| authority(authority_params(name)));
    let key = KeyPair::generate().unwrap();
    let middle = CertifiedIssuer::signed_by(authority_params("middle"), key, &ca).unwrap();
    let (valid, mut expired) = (params("a.example", &[]), params("a.example", &[]));
    expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
    for issue in [issue, issue_version_1] {
        for check in [AlternativeOrCommonName, Off] {
            let verdict = |chain: &[&[u8]]| accepts(ca.der(), chain, "a.example", check);
            assert!(verdict(&[&issue(&valid, &ca)]));
            assert!(verdict(&[&issue(&authority_params("a.example"), &ca)]));
            assert!(verdict(&[&issue(&valid, &middle), middle.der()]));
            assert!(!verdict(&[&issue(&valid, &middle)]));
            assert!(!verdict(&[&issue(&valid, &impostor), impostor.der()]));
            assert!(!verdict(&[&issue(&expired, &ca)]));
        }
    }
}

#[test]
fn no_change_to_a_certificate_of_version_1_is_accepted() {
    let ca = authority(authority_params("ca"));
    let cert = issue_version_1(&params("a.example", &[]), &ca);
    for at in 0..cert.len() {
        let mut changed = cert.clone();
        changed[at] ^= 1 << (at % 8);
        assert!(!accepts(ca.der(), &[&changed], "a.example", Off), "byte {at}");
    }
}

#[test]
fn name_constraints_apply_to_the_common_name() {
    let mut limited = authority_params("ca");
    let permitted_subtrees = vec![GeneralSubtree::DnsName("b.example".into())];
    limited.name_constraints =
        Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let ca = authority(limited);
    for (host, expected) in [("a.b.example", true), ("a.example", false)] {
        let cert = issue_version_1(&params(host, &[]), &ca);
        assert_eq!(accepts(ca.der(), &[&cert], host, AlternativeOrCommonName), expected);
    }
}

#[test]
fn a_trusted_server_certificate_needs_no_issuer() {
    let ca = authority(authority_params("ca"));
    let [cert, other] = [(); 2].map(|()| issue(&params("a", &["a.example"]), &ca));
    assert!(accepts(&cert, &[&cert], "a.example", AlternativeName));
    assert!(!accepts(&cert, &[&cert], "b.example", AlternativeName));
    assert!(!accepts(&cert, &[&other], "a.example", Off));
}

//! Reads certificates and private keys from PEM text.
//!
//! Line breaks are optional, because Kafka's `ssl.keystore.key` and similar properties have none. Text between blocks, a
//! byte order mark and UTF-16 are accepted. No error quotes the input.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

const ENCRYPTED: &str =
    "the private key is encrypted; decrypt it with `openssl pkey -in FILE -out key.pem`";

/// Every certificate, in order.
pub(super) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let text = compact(pem);
    let bodies = blocks(&text)?.into_iter().filter(|(label, _)| *label == "CERTIFICATE");
    let all = bodies.map(|(_, body)| decode(body).map(CertificateDer::from));
    let all = all.collect::<Result<Vec<_>, _>>()?;
    if all.is_empty() {
        return Err(
            "no PEM certificate found; DER, JKS and PKCS#12 files must be converted to PEM",
        );
    }
    Ok(all)
}

/// The first private key: PKCS#8, PKCS#1 or SEC1.
pub(super) fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    let text = compact(pem);
    let found = blocks(&text)?.into_iter().find(|(label, _)| label.ends_with("PRIVATEKEY"));
    match found.ok_or("no PEM private key found")? {
        ("ENCRYPTEDPRIVATEKEY", _) => Err(ENCRYPTED),
        (_, body) if body.starts_with("Proc-Type:") => Err(ENCRYPTED),
        ("PRIVATEKEY", body) => Ok(PrivateKeyDer::Pkcs8(decode(body)?.into())),
        ("RSAPRIVATEKEY", body) => Ok(PrivateKeyDer::Pkcs1(decode(body)?.into())),
        ("ECPRIVATEKEY", body) => Ok(PrivateKeyDer::Sec1(decode(body)?.into())),
        _ => Err("the private key is not in PKCS#8, PKCS#1 or SEC1 format"),
    }
}

/// The printable ASCII characters, without spaces.
fn compact(pem: &[u8]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(pem.len()));
    text.extend(pem.iter().copied().filter(u8::is_ascii_graphic).map(char::from));
    text
}

/// The label and body of each block of compacted text.
fn blocks(text: &str) -> Result<Vec<(&str, &str)>, &'static str> {
    let blocks = text.split("-----BEGIN").skip(1).map(|block| {
        let (label, rest) = block.split_once("-----")?;
        Some((label, rest.split_once("-----END")?.0))
    });
    blocks.collect::<Option<_>>().ok_or("a PEM block is truncated")
}

fn decode(body: &str) -> Result<Vec<u8>, &'static str> {
    STANDARD.decode(body).map_err(|_| "a PEM block is not valid base64")
}

#[cfg(test)]
mod tests {
    use proptest::proptest;
    use rustls::pki_types::PrivateKeyDer;

    use super::{certificates, private_key};

    fn block(label: &str, body: &str) -> String {
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
    }

    #[test]
    fn files_are_read_however_they_were_saved() {
        let text = [
            "Bag Attributes\n".to_owned(),
            block("CERTIFICATE", "AQ\nID"),
            block("EC PARAMETERS", "AAAA"),
            block("EC PRIVATE KEY", "BwgJ"),
            block("CERTIFICATE", "BAUG"),
        ]
        .concat();
        let utf16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let forms = [windows, text.replace('\n', " "), text.replace('\n', ""), text];
        for form in forms.map(String::into_bytes).into_iter().chain([utf16]) {
            let all: Vec<_> = certificates(&form).unwrap().iter().map(|it| it.to_vec()).collect();
            assert_eq!(all, [[1, 2, 3], [4, 5, 6]]);
            assert_eq!(private_key(&form).unwrap(), PrivateKeyDer::Sec1(vec![7, 8, 9].into()));
        }
    }

    #[test]
    fn errors_name_the_cause() {
        for (text, cause) in [
            (block("ENCRYPTED PRIVATE KEY", "AQID"), "encrypted"),
            (block("RSA PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\n\nAQID"), "encrypted"),
            (block("OPENSSH PRIVATE KEY", "AQID"), "PKCS#8"),
            (block("PRIVATE KEY", "?"), "base64"),
            (block("PRIVATE KEY", "AQID").replace("END", ""), "truncated"),
            (block("CERTIFICATE", "AQID"), "no PEM private key"),
        ] {
            assert!(private_key(text.as_bytes()).unwrap_err().contains(cause), "{text}");
        }
        assert!(certificates(&[0xfe, 0xed, 0xfe, 0xed]).unwrap_err().contains("JKS"));
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(
            text in "(-----|BEGIN |END |CERTIFICATE|PRIVATE KEY|AQID|=|.){0,40}"
        ) {
            assert!(certificates(text.as_bytes()).is_err() || text.contains("CERTIFICATE"));
            assert!(private_key(text.as_bytes()).is_err() || text.contains("PRIVATE KEY"));
        }
    }
}

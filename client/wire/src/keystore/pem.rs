//! Reads certificates and private keys from PEM text.
//!
//! Line breaks are optional, because Kafka's `ssl.keystore.key` and similar properties have none. Text between blocks may
//! be in any 8-bit encoding. No error quotes the input.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encoding_rs::WINDOWS_1252;
use zeroize::Zeroizing;

use super::kdf::Password;
use super::{Error, Result, Secret, UNSUPPORTED, asn1, encryption};
use crate::text::decode_unmixed;

/// Every certificate, in order.
pub(super) fn certificates(pem: &[u8]) -> Result<Vec<Vec<u8>>> {
    let text = compact(pem)?;
    let blocks = blocks(&text)?;
    if matches!(blocks[..], [("PKCS7", _)]) {
        return Err(UNSUPPORTED);
    }
    let bodies = blocks.into_iter().filter(|(label, _)| *label == "CERTIFICATE");
    bodies.map(|(_, body)| decode(body)).collect()
}

/// The first private key.
pub(super) fn private_key(pem: &[u8], password: &mut Password<'_>) -> Result<Option<Secret>> {
    let text = compact(pem)?;
    let found = blocks(&text)?.into_iter().find(|(label, _)| label.ends_with("PRIVATEKEY"));
    let key = found.map(|(label, body)| match (label, body.split_once("DEK-Info:")) {
        ("ENCRYPTEDPRIVATEKEY", _) => {
            encryption::decrypt_key(asn1::parse(&decode(body)?)?, password)
        }
        (_, Some((_, rest))) => traditional(rest, password),
        ("PRIVATEKEY" | "RSAPRIVATEKEY" | "ECPRIVATEKEY", _) => decode(body).map(Secret::new),
        _ => Err(Error::Unusable("the private key is not in PKCS#8, PKCS#1 or SEC1 format")),
    });
    key.transpose()
}

/// Decrypts `CIPHER,IVBODY`, where the IV is one cipher block in hexadecimal.
fn traditional(text: &str, password: &Password<'_>) -> Result<Secret> {
    let (cipher, rest) = text.split_once(',').ok_or(UNSUPPORTED)?;
    let bytes = if cipher.starts_with("DES") { 8 } else { 16 };
    let (iv, body) = rest.split_at_checked(2 * bytes).ok_or(UNSUPPORTED)?;
    let iv = u128::from_str_radix(iv, 16).map_err(|_| UNSUPPORTED)?.to_be_bytes();
    encryption::decrypt_traditional(cipher, &iv[16 - bytes..], &decode(body)?, password)
}

/// The printable ASCII characters, without spaces and without lines that are commented out with `#`.
fn compact(pem: &[u8]) -> Result<Zeroizing<String>> {
    let pem = Zeroizing::new(decode_unmixed(pem, WINDOWS_1252).map_err(Error::NotText)?);
    let mut text = Zeroizing::new(String::with_capacity(pem.len()));
    for line in pem.split(['\r', '\n']) {
        let mut line = line.chars().filter(char::is_ascii_graphic).peekable();
        if line.peek() != Some(&'#') {
            text.extend(line);
        }
    }
    Ok(text)
}

/// The label and body of each block of compacted text.
fn blocks(text: &str) -> Result<Vec<(&str, &str)>> {
    let blocks = text.split("-----BEGIN").skip(1).map(|block| {
        let (label, rest) = block.split_once("-----")?;
        Some((label, rest.split_once("-----END")?.0))
    });
    blocks
        .collect::<Option<_>>()
        .ok_or(Error::Unusable("a PEM block has no END line; the file is truncated"))
}

fn decode(body: &str) -> Result<Vec<u8>> {
    STANDARD.decode(body).map_err(|_| Error::Unusable("a PEM block is not valid base64"))
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use crate::keystore::{certificates, private_key};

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
            let all: Vec<_> = certificates(&form, None).unwrap();
            assert_eq!(all, [[1, 2, 3], [4, 5, 6]]);
            assert_eq!(private_key(&form, None).unwrap(), vec![7, 8, 9].into());
        }
    }

    #[test]
    fn a_block_that_was_appended_in_another_encoding_is_refused() {
        let text = block("CERTIFICATE", "AQID");
        let utf16: Vec<u8> =
            format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let longer = format!("{text}\n");
        for parts in
            [[&utf16, text.as_bytes()], [&utf16, longer.as_bytes()], [text.as_bytes(), &utf16]]
        {
            let error = certificates(&parts.concat(), None).unwrap_err().to_string();
            assert!(error.contains("line 4: ") && error.contains("UTF-16"), "{error}");
        }
        let named = [b"friendlyName: Zo\xeb\n", text.as_bytes()].concat();
        assert_eq!(certificates(&named, None).unwrap(), [[1, 2, 3]]);
    }

    #[test]
    fn a_block_that_is_commented_out_is_skipped() {
        let withdrawn = block("CERTIFICATE", "BAUG").replace("-----B", "# -----B");
        let text = withdrawn + &block("CERTIFICATE", "AQID");
        assert_eq!(certificates(text.as_bytes(), None).unwrap(), [[1, 2, 3]]);
    }

    #[test]
    fn errors_name_the_cause() {
        for (text, cause) in [
            (block("OPENSSH PRIVATE KEY", "AQID"), "PKCS#8"),
            (block("PRIVATE KEY", "?"), "base64"),
            (block("PRIVATE KEY", "AQID").replace("END", ""), "truncated"),
            (block("CERTIFICATE", "AQID"), "no private key"),
        ] {
            assert!(
                private_key(text.as_bytes(), None).unwrap_err().to_string().contains(cause),
                "{text}"
            );
        }
        assert!(
            certificates(&[0xfe, 0xed, 0xfe, 0xed], None).unwrap_err().to_string().contains("JKS")
        );
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(
            text in "(-----|BEGIN |END |CERTIFICATE|PRIVATE KEY|AQID|=|.){0,40}"
        ) {
            assert!(certificates(text.as_bytes(), None).is_err() || text.contains("CERTIFICATE"));
            assert!(private_key(text.as_bytes(), None).is_err() || text.contains("PRIVATE KEY"));
        }
    }
}

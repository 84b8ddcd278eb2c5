//! What OpenSSL writes loads as the same key and chain, and damage never causes a panic.

use std::process::Command;

use tempfile::TempDir;

use super::*;

const PASSWORD: &str = "p\u{e4}ss w\u{f6}rd \u{c7a5}\u{bd80}";
const STORE: &str = "pkcs12 -export -in leaf.pem -inkey leaf.key -certfile ca.pem";

struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(TempDir::new().unwrap());
        for (name, issuer) in [("ca", ""), ("other", ""), ("leaf", "-CA ca.pem -CAkey ca.key")] {
            files.openssl(&format!(
                "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN={name} \
                 -keyout {name}.key -out {name}.pem {issuer}"
            ));
        }
        files
    }

    fn openssl(&self, line: &str) -> Vec<u8> {
        let mut command = Command::new("openssl");
        command.args(line.split_whitespace()).current_dir(&self.0).env("PASSWORD", PASSWORD);
        let output = command.output().expect("openssl is installed");
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }

    fn certificate(&self, name: &str) -> Vec<u8> {
        self.openssl(&format!("x509 -in {name}.pem -outform der"))
    }

    fn key(&self) -> Vec<u8> {
        self.openssl("pkcs8 -topk8 -nocrypt -in leaf.key -outform der")
    }
}

#[track_caller]
fn assert_needs_the_password(file: &[u8], key: &[u8], form: &str) {
    assert_eq!(private_key(file, Some(PASSWORD)), Ok(key.to_vec().into()), "{form}");
    assert_eq!(private_key(file, Some("other")), Err(Error::WrongPassword), "{form}");
    assert_eq!(private_key(file, None), Err(Error::NoPassword), "{form}");
}

#[test]
fn key_stores_load_with_every_supported_cipher() {
    let files = Files::new();
    let (key, chain) = (files.key(), ["leaf", "ca"].map(|name| files.certificate(name)));
    for form in [
        "",
        "-legacy",
        "-legacy -certpbe PBE-SHA1-RC2-128 -nomaciter",
        "-keypbe aes-128-cbc -certpbe aes-192-cbc -macalg sha512",
        "-keypbe NONE -certpbe NONE -macalg sha384",
        "-nomac",
    ] {
        let store = files.openssl(&format!("{STORE} {form} -passout env:PASSWORD"));
        assert_needs_the_password(&store, &key, form);
        assert_eq!(certificates(&store, Some(PASSWORD)).unwrap(), chain, "{form}");
        let open = files.openssl(&format!("{STORE} {form} -passout pass:"));
        assert_eq!(*private_key(&open, None).unwrap(), key, "{form}");
    }
}

#[test]
fn encrypted_keys_load_with_every_supported_cipher() {
    let files = Files::new();
    let encrypted = |form| files.openssl(&format!("{form} -in leaf.key -passout env:PASSWORD"));
    let (pkcs8, sec1) = (files.key(), files.openssl("ec -in leaf.key -outform der"));
    for (form, key) in [
        ("pkcs8 -topk8", &pkcs8),
        ("pkcs8 -topk8 -outform der", &pkcs8),
        ("pkcs8 -topk8 -v2 des3 -v2prf hmacWithSHA1", &pkcs8),
        ("pkcs8 -topk8 -v2 aes128 -v2prf hmacWithSHA512", &pkcs8),
        ("pkcs8 -topk8 -v1 PBE-SHA1-3DES", &pkcs8),
        ("ec -des3", &sec1),
        ("ec -aes128", &sec1),
        ("ec -aes256", &sec1),
    ] {
        assert_needs_the_password(&encrypted(form), key, form);
    }
    for form in ["pkcs8 -topk8 -scrypt", "ec -camellia128"] {
        assert_eq!(private_key(&encrypted(form), Some(PASSWORD)), Err(UNSUPPORTED), "{form}");
    }
}

#[test]
fn a_chain_is_ordered_without_duplicates_and_strangers() {
    let files = Files::new();
    let all = ["ca", "other", "leaf", "ca"].map(|name| files.certificate(name));
    let key = files.openssl("pkey -in leaf.key -pubout -outform der");
    assert_eq!(chain(&all, &key).unwrap().unwrap(), all[2..]);
    assert_eq!(chain(&all[..2], &key), Ok(None));
    assert_eq!(certificates(&all[0], None).unwrap(), all[..1]);
}

#[test]
fn a_damaged_store_is_refused_or_gives_the_same_key() {
    let files = Files::new();
    let key = files.key();
    for form in ["", "-nomac", "-legacy -nomac"] {
        let store = files.openssl(&format!("{STORE} -iter 1 {form} -passout pass:a"));
        for at in 0..store.len() {
            assert!(private_key(&store[..at], Some("a")).is_err());
            let mut damaged = store.clone();
            damaged[at] ^= 1 << (at % 8);
            let found = private_key(&damaged, Some("a"));
            // Without a MAC, damage may go unnoticed. With another version, the file is passed on as a DER key.
            let is_sound = found.ok().is_none_or(|found| *found == key || *found == damaged);
            assert!(is_sound || form.contains("-nomac"), "byte {at}");
        }
    }
}

#[test]
fn excessive_iterations_are_refused_before_the_work() {
    let algorithm = aws_lc_rs::pbkdf2::PBKDF2_HMAC_SHA256;
    let error = Password::new(None).pbkdf2(algorithm, (b"salt", u32::MAX), 32).unwrap_err();
    assert!(error.to_string().contains("iterations"));
}

//! Reads Java's JKS key stores and trust stores, and the certificates of JCEKS stores. Numbers are big-endian.
//!
//! ```text
//! store       = magic:u32 version:u32 count:u32 entry* SHA-1(password "Mighty Aphrodite" all before)
//! entry       = 1:u32 alias:text time:u64 key:bytes count:u32 certificate* | 2:u32 alias:text time:u64 certificate
//! certificate = type:text (only in version 2) DER:bytes
//! text, bytes = a length (u16, u32) and that many bytes
//! ```
//!
//! Invariant: given a password, the digest is verified before anything is read.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use jangbu_wire::keystore::{Error, Secret};

use super::der;

const MAGICS: [[u8; 4]; 2] = [[0xfe, 0xed, 0xfe, 0xed], [0xce, 0xce, 0xce, 0xce]];
/// 1.3.6.1.4.1.42.2.17.1.1, the cipher of a JKS key.
const KEY_PROTECTOR: &[u8] = &[0x06, 10, 0x2b, 6, 1, 4, 1, 42, 2, 17, 1, 1];
const UNSUPPORTED: Error = Error::Unusable(
    "the store is damaged, or is JCEKS with a key; convert it with `keytool -importkeystore \
     -srckeystore FILE -destkeystore NEW.p12 -deststoretype pkcs12`",
);
const SEVERAL_KEYS: Error = Error::Unusable(
    "the key store has several keys; copy one with `keytool -importkeystore -srckeystore FILE \
     -srcalias ALIAS -destkeystore NEW.p12`",
);

pub(super) struct Store<'a>(Vec<Entry<'a>>);

struct Entry<'a> {
    /// An `EncryptedPrivateKeyInfo`; `None` for a trusted certificate.
    key: Option<&'a [u8]>,
    chain: Vec<&'a [u8]>,
}

struct Input<'a>(&'a [u8]);

pub(super) fn is_store(file: &[u8]) -> bool {
    MAGICS.iter().any(|magic| file.starts_with(magic))
}

impl<'a> Store<'a> {
    pub(super) fn open(file: &'a [u8], password: Option<&str>) -> Result<Self, Error> {
        let (body, digest) = file.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(UNSUPPORTED)?;
        if let Some(password) = password {
            verify(&sha1(&[&utf16(password), b"Mighty Aphrodite", body]), digest)?;
        }
        Input(body).entries().map(Self).ok_or(UNSUPPORTED)
    }

    /// What Java trusts: the first certificate of each entry.
    pub(super) fn trusted(&self) -> Vec<Vec<u8>> {
        self.0.iter().filter_map(|entry| Some(entry.chain.first()?.to_vec())).collect()
    }

    /// The certificates that belong to keys.
    pub(super) fn chains(&self) -> Vec<Vec<u8>> {
        let keys = self.0.iter().filter(|entry| entry.key.is_some());
        keys.flat_map(|entry| &entry.chain).map(|der| der.to_vec()).collect()
    }

    /// The only key, as PKCS#8.
    pub(super) fn private_key(&self, password: Option<&str>) -> Result<Secret, Error> {
        match Vec::from_iter(self.0.iter().filter_map(|entry| entry.key))[..] {
            [] => Err(Error::Unusable("the file has no private key")),
            [key] => decrypt(key, &utf16(password.ok_or(Error::NoPassword)?)),
            _ => Err(SEVERAL_KEYS),
        }
    }
}

/// A key is a salt, the plaintext XORed with a chain of digests, and a digest of the plaintext.
fn decrypt(key: &[u8], password: &[u8]) -> Result<Secret, Error> {
    let parts = || {
        let [algorithm, data] = der::children(key)?[..] else { return None };
        let data = der::content(data).filter(|_| {
            der::children(algorithm).is_some_and(|it| it.first() == Some(&KEY_PROTECTOR))
        });
        let (salt, rest) = data?.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
        Some((salt, rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?))
    };
    let (salt, (encrypted, digest)) = parts().ok_or(UNSUPPORTED)?;
    let (mut plain, mut mask) = (Secret::new(encrypted.to_vec()), Secret::new(salt.to_vec()));
    for block in plain.chunks_mut(SHA1_OUTPUT_LEN) {
        let next = sha1(&[password, &mask]);
        mask.copy_from_slice(next.as_ref());
        block.iter_mut().zip(mask.iter()).for_each(|(byte, mask)| *byte ^= mask);
    }
    verify(&sha1(&[password, &plain]), digest).map(|()| plain)
}

fn utf16(password: &str) -> Secret {
    Secret::new(password.encode_utf16().flat_map(u16::to_be_bytes).collect())
}

fn sha1(parts: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish()
}

fn verify(digest: &Digest, expected: &[u8]) -> Result<(), Error> {
    verify_slices_are_equal(digest.as_ref(), expected).map_err(|_| Error::WrongPassword)
}

impl<'a> Input<'a> {
    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        let (_magic, version, count) = (self.number(4)?, self.number(4)?, self.number(4)?);
        (0..count).map(|_| self.entry(version)).collect()
    }

    fn entry(&mut self, version: usize) -> Option<Entry<'a>> {
        let (kind, _alias, _time) = (self.number(4)?, self.sized(2)?, self.0.split_off(..8)?);
        let (key, count) = match kind {
            1 => (Some(self.sized(4)?), self.number(4)?),
            2 => (None, 1),
            _ => return None,
        };
        let chain = (0..count).map(|_| {
            if version > 1 {
                self.sized(2)?;
            }
            self.sized(4)
        });
        Some(Entry { key, chain: chain.collect::<Option<_>>()? })
    }

    fn number(&mut self, bytes: usize) -> Option<usize> {
        Some(self.0.split_off(..bytes)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    }

    fn sized(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let length = self.number(length_bytes)?;
        self.0.split_off(..length)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::proptest;

    use super::{Error, MAGICS, Store};

    /// A store of version 2 with one trusted certificate, whose digest is that of the password `a`.
    fn store() -> Vec<u8> {
        let entry = b"\0\0\0\x02\0\x02ca\0\0\0\0\0\0\0\0\0\x05X.509\0\0\0\x03der";
        let body = [&MAGICS[0][..], &[0, 0, 0, 2, 0, 0, 0, 1], entry].concat();
        let digest = super::sha1(&[b"\0a", b"Mighty Aphrodite", &body]);
        [&body, digest.as_ref()].concat()
    }

    #[test]
    fn a_password_is_optional_but_checked() {
        let file = store();
        for password in [None, Some("a")] {
            assert_eq!(Store::open(&file, password).unwrap().trusted(), [b"der"]);
        }
        assert_eq!(Store::open(&file, Some("b")).err(), Some(Error::WrongPassword));
        assert!((0..file.len()).all(|end| Store::open(&file[..end], None).is_err()));
    }

    proptest! {
        #[test]
        fn damage_never_causes_a_panic(changes in vec((0..60_usize, 0..=255_u8), 1..4)) {
            let mut file = store();
            changes.into_iter().for_each(|(at, byte)| file[at] = byte);
            assert!(Store::open(&file, None).and_then(|it| it.private_key(Some("a"))).is_err());
        }
    }
}

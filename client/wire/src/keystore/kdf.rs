//! Derives keys from the password of a file.
//!
//! Invariant: the derivations for one file take at most [`ITERATIONS_MAX`] iterations together.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2;
pub(super) use pkcs12::kdf::Pkcs12KeyType as Purpose;
use sha1::digest::block_api::BlockSizeUser;
use sha1::digest::{Digest, FixedOutputReset};
use zeroize::Zeroizing;

use super::{Error, Result, Secret, UNSUPPORTED};

/// A few seconds. keytool uses 10,000 for each derivation, and OpenSSL 2,048.
const ITERATIONS_MAX: u32 = 10_000_000;

/// A missing password is tried as an empty one.
pub(super) struct Password<'a> {
    text: &'a str,
    /// Whether its UTF-16 form ends with a NUL. Some programs omit that for an empty password.
    is_terminated: bool,
    iterations_left: u32,
}

impl<'a> Password<'a> {
    pub(super) fn new(text: Option<&'a str>) -> Self {
        Self { text: text.unwrap_or(""), is_terminated: true, iterations_left: ITERATIONS_MAX }
    }

    /// The error for a file that it does not open.
    pub(super) fn rejected(&self) -> Error {
        if self.text.is_empty() { Error::NoPassword } else { Error::WrongPassword }
    }

    /// Switches to the other form of an empty password; false if there is none left to try.
    pub(super) fn try_other_form(&mut self) -> bool {
        self.text.is_empty() && std::mem::take(&mut self.is_terminated)
    }

    fn spend(&mut self, iterations: u32) -> Result<NonZeroU32> {
        self.iterations_left = self.iterations_left.checked_sub(iterations).ok_or(
            Error::Unusable("the file needs over 10 million hash iterations; export it with fewer"),
        )?;
        NonZeroU32::new(iterations).ok_or(UNSUPPORTED)
    }

    pub(super) fn pbkdf2(
        &mut self,
        algorithm: pbkdf2::Algorithm,
        (salt, iterations): (&[u8], u32),
        bytes: usize,
    ) -> Result<Secret> {
        let mut key = Zeroizing::new(vec![0; bytes]);
        pbkdf2::derive(algorithm, self.spend(iterations)?, salt, self.text.as_bytes(), &mut key);
        Ok(key)
    }

    /// RFC 7292, B.2.
    pub(super) fn pkcs12<Hash: Digest + FixedOutputReset + BlockSizeUser>(
        &mut self,
        purpose: Purpose,
        (salt, iterations): (&[u8], u32),
        bytes: usize,
    ) -> Result<Secret> {
        let units = self.text.encode_utf16().chain(self.is_terminated.then_some(0));
        let text: Secret = Zeroizing::new(units.flat_map(u16::to_be_bytes).collect());
        let rounds = self.spend(iterations)?.get().cast_signed();
        let key = pkcs12::kdf::derive_key::<Hash>(&text, salt, purpose, rounds, bytes);
        key.map(Zeroizing::new).map_err(|_| UNSUPPORTED)
    }

    /// OpenSSL's `EVP_BytesToKey` with one round of MD5, for PEM blocks with a `DEK-Info` header.
    pub(super) fn traditional(&self, salt: &[u8], bytes: usize) -> Secret {
        let mut key = Secret::default();
        while key.len() < bytes {
            let last = &key[key.len().saturating_sub(16)..];
            let input = Zeroizing::new([last, self.text.as_bytes(), salt].concat());
            key.extend(md5::compute(&*input).0);
        }
        key.truncate(bytes);
        key
    }
}

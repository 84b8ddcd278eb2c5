//! Derives keys from the password of a file.
//!
//! Invariant: the derivations for one file take at most [`ITERATIONS_MAX`] iterations together.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, pbkdf2};
use zeroize::Zeroizing;

use super::{Error, Result, Secret, UNSUPPORTED};

/// A few seconds. keytool uses 10,000 for each derivation, and OpenSSL 2,048.
const ITERATIONS_MAX: u32 = 10_000_000;

/// What a PKCS#12 derivation is for (RFC 7292, B.3).
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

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
    pub(super) fn pkcs12(
        &mut self,
        hash: &'static digest::Algorithm,
        purpose: Purpose,
        (salt, iterations): (&[u8], u32),
        bytes: usize,
    ) -> Result<Secret> {
        let block = hash.block_len();
        let units = self.text.encode_utf16().chain(self.is_terminated.then_some(0));
        let text: Secret = Zeroizing::new(units.flat_map(u16::to_be_bytes).collect());
        let mut input = Zeroizing::new(vec![purpose as u8; block]);
        for part in [salt, &text] {
            input.extend(part.iter().cycle().take(part.len().next_multiple_of(block)));
        }
        let mut key = Secret::default();
        while key.len() < bytes {
            let again = |last: digest::Digest, _| digest::digest(hash, last.as_ref());
            let part = (1..self.spend(iterations)?.get()).fold(digest::digest(hash, &input), again);
            let part = part.as_ref();
            key.extend_from_slice(part);
            // Each block, as a big-endian number, grows by the repeated hash plus one.
            for number in input[block..].chunks_mut(block) {
                let mut carry = true;
                for (at, byte) in number.iter_mut().enumerate().rev() {
                    (*byte, carry) = byte.carrying_add(part[at % part.len()], carry);
                }
            }
        }
        key.truncate(bytes);
        Ok(key)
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

//! Replaces decryption and PKCS#12 without the `keystore` feature: a file that needs them is refused.

use std::marker::PhantomData;

use super::asn1::Value;
use super::{Error, Result, Secret};

const DISABLED: Error = Error::Unusable(
    "PKCS#12 and encrypted keys need the `keystore` feature; enable it, or use unencrypted PEM",
);

pub(super) struct Password<'a>(PhantomData<&'a str>);

impl<'a> Password<'a> {
    pub(super) fn new(_: Option<&'a str>) -> Self {
        Self(PhantomData)
    }
}

pub(super) fn certificates(_: &[u8], _: &mut Password<'_>) -> Result<Vec<Vec<u8>>> {
    Err(DISABLED)
}

pub(super) fn private_key(_: &[u8], _: &mut Password<'_>) -> Result<Option<Secret>> {
    Err(DISABLED)
}

pub(super) fn decrypt_key(_: Value<'_>, _: &mut Password<'_>) -> Result<Secret> {
    Err(DISABLED)
}

pub(super) fn decrypt_traditional(_: &str, _: &[u8], _: &[u8], _: &Password<'_>) -> Result<Secret> {
    Err(DISABLED)
}

//! Users and their SCRAM credentials ([`jangbu_wire::scram`]).
//!
//! Not here: the messages of a login (`scram/exchange.rs`), where users are stored (the controller).

pub(super) mod exchange;

use std::collections::BTreeMap;

use aws_lc_rs::digest;

pub(super) use jangbu_wire::scram::random;
pub use jangbu_wire::scram::{Credential, ITERATIONS_MAX, ITERATIONS_MIN, Mechanism};

/// A user's credentials.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct User {
    pub sha256: Option<Credential>,
    pub sha512: Option<Credential>,
    /// Set for the bootstrap user, whom ACLs do not restrict.
    pub is_super: bool,
}

impl User {
    /// A digest that changes with either credential. Sessions store it.
    pub fn fingerprint(&self) -> Vec<u8> {
        let mut context = digest::Context::new(&digest::SHA256);
        self.sha256.iter().chain(&self.sha512).for_each(|it| context.update(&it.stored_key));
        context.finish().as_ref().to_vec()
    }

    /// The credential for one mechanism.
    pub fn credential(&self, mechanism: Mechanism) -> Option<&Credential> {
        match mechanism {
            Mechanism::Sha256 => self.sha256.as_ref(),
            Mechanism::Sha512 => self.sha512.as_ref(),
        }
    }
}

/// Users by name.
pub type Users = BTreeMap<String, User>;

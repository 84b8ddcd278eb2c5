//! One SASL login: client messages in, server messages and finally a principal out.
//!
//! Not here: framing, deadlines and sessions (`server/kafka/src/connection/authenticate.rs`).

use std::time::SystemTime;

use super::{Authenticator, Error, Mechanism, messages};
use crate::security::principal::Principal;
use crate::security::scram::exchange::{Challenge, ClientFirst};
use crate::security::scram::{self, Users};
use jangbu_boxed::boxed;

/// The server's reaction to an acceptable message.
pub struct Step {
    /// The message for the client; it may be empty.
    pub reply: Vec<u8>,
    /// Set once the login is complete.
    pub login: Option<Login>,
}

/// A completed login.
#[derive(Debug)]
pub struct Login {
    pub principal: Principal,
    /// When the client's token expires.
    pub expires: Option<SystemTime>,
}

/// A login in progress. It must not be used after an error or a [`Login`].
pub struct Exchange {
    mechanism: Mechanism,
    user: Option<String>,
    challenge: Option<Challenge>,
}

impl Exchange {
    /// A login that waits for the client's first message.
    pub fn new(mechanism: Mechanism) -> Self {
        Self { mechanism, user: None, challenge: None }
    }

    /// The name that the client has claimed, which is unverified until the login is complete.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Processes the client's next message.
    ///
    /// # Errors
    /// Any [`Error`]; the login has failed.
    #[boxed]
    pub async fn step(
        &mut self,
        authenticator: &Authenticator,
        users: &Users,
        message: &[u8],
    ) -> Result<Step, Error> {
        let (principal, expires) = match self.mechanism {
            Mechanism::Scram(mechanism) => {
                return self.scram(mechanism, authenticator, users, message);
            }
            Mechanism::Plain => {
                let (user, password) = messages::plain(message)?;
                self.user = Some(user.to_owned());
                (authenticator.password(users, user, password).await?, None)
            }
            Mechanism::OAuthBearer => {
                let (gs2, token) = messages::bearer(message)?;
                let (principal, expires) = authenticator.token(token).await?;
                self.user = Some(principal.name().to_owned());
                gs2.check(principal.name())?;
                (principal, Some(expires))
            }
        };
        Ok(Step { reply: Vec::new(), login: Some(Login { principal, expires }) })
    }

    fn scram(
        &mut self,
        mechanism: scram::Mechanism,
        authenticator: &Authenticator,
        users: &Users,
        message: &[u8],
    ) -> Result<Step, Error> {
        if let (Some(challenge), Some(user)) = (self.challenge.take(), self.user.as_deref()) {
            let reply = challenge.verify(message)?.into_bytes();
            let login = Login { principal: Principal::user(user), expires: None };
            return Ok(Step { reply, login: Some(login) });
        }
        let first = ClientFirst::parse(message)?;
        let credential = authenticator.credential(users, &first.user, mechanism);
        let (challenge, reply) = Challenge::new(mechanism, &first, credential, &scram::random());
        self.user = Some(first.user);
        self.challenge = Some(challenge);
        Ok(Step { reply: reply.into_bytes(), login: None })
    }
}

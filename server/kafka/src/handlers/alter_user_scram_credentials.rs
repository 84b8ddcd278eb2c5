//! AlterUserScramCredentials (51), version 0: sets and deletes SCRAM credentials (KIP-554).
//!
//! As in Kafka, a request changes at most one credential per user. The valid changes are one metadata command. The salted
//! password is reduced to its stored and server keys here, and is never stored or forwarded.
//!
//! jangbu's client sends a request without changes, but with a tagged field, to count or end the connections of a user.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};

use super::create_acls::check_entries;
use super::describe_acls::text;
use crate::call::Call;
use jangbu_base::security::scram::{Credential, ITERATIONS_MAX, ITERATIONS_MIN, Mechanism, Users};
use jangbu_broker::topics::Refusal;
use jangbu_broker::{Broker, logins, users};
use jangbu_controller::CredentialChange;

const SALT_BYTES_MAX: usize = 128;
/// In a request: the user whose connections to count. In the response: their number in 64 bits, and the 32-bit id of each broker
/// that was not counted, all big-endian.
const TAG_CONNECTIONS: i32 = 27_234;
/// In a request: the user whose connections to end. The response has it too, empty.
const TAG_DISCONNECT: i32 = 27_235;

/// What becomes of each user in a request.
type Changes<'a> = BTreeMap<&'a str, Result<CredentialChange, Refusal>>;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    if request.deletions.is_empty() && request.upsertions.is_empty() {
        for tag in [TAG_CONNECTIONS, TAG_DISCONNECT] {
            if let Some(name) = request.unknown_tagged_fields.get(&tag) {
                let name = String::from_utf8_lossy(name);
                let response = AlterUserScramCredentialsResponse::default();
                return match manage_connections(broker, call, tag, &name).await {
                    Ok(value) => response.with_unknown_tagged_field(tag, value.into()),
                    Err(refusal) => response.with_results(vec![result("", Some(&refusal))]),
                };
            }
        }
    }
    let results = match current_users(broker, &request).await.map(|users| plan(&users, &request)) {
        Ok(mut changes) => {
            // This overrides DUPLICATE_RESOURCE, so a client can ask before it deletes the first of two credentials.
            let deletions = request.deletions.iter().map(|it| (it.name.as_str(), it.mechanism));
            let endangered = users::endangered(broker, &deletions.collect());
            for (_, change) in changes.iter_mut().filter(|(name, _)| endangered.contains(**name)) {
                *change = Err(users::last_administrator());
            }
            let valid: Vec<&CredentialChange> = changes.values().flatten().collect();
            let failure = users::alter(broker, call.access(), &valid).await.err();
            let results = changes
                .iter()
                .map(|(name, change)| result(name, change.as_ref().err().or(failure.as_ref())));
            results.collect()
        }
        Err(refusal) => {
            let deleted = request.deletions.iter().map(|deletion| &deletion.name);
            let mut names: Vec<_> =
                deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
            names.sort_unstable();
            names.dedup();
            names.into_iter().map(|name| result(name, Some(&refusal))).collect()
        }
    };
    AlterUserScramCredentialsResponse::default().with_results(results)
}

/// Returns the value of `tag` in the response.
async fn manage_connections(
    broker: &Broker,
    call: &Call,
    tag: i32,
    name: &str,
) -> Result<Vec<u8>, Refusal> {
    users::check_name(name)?;
    if tag == TAG_DISCONNECT {
        logins::end(broker, call.access(), name).await?;
        return Ok(Vec::new());
    }
    let count = logins::count(broker, name).await;
    let uncounted = count.uncounted.into_iter().flat_map(i32::to_be_bytes);
    Ok(count.open.to_be_bytes().into_iter().chain(uncounted).collect())
}

/// The users to validate a request against, including every change that any broker has acknowledged.
async fn current_users(
    broker: &Broker,
    request: &AlterUserScramCredentialsRequest,
) -> Result<Arc<Users>, Refusal> {
    check_entries(request.deletions.len() + request.upsertions.len())?;
    users::current(broker).await
}

fn plan<'a>(users: &Users, request: &'a AlterUserScramCredentialsRequest) -> Changes<'a> {
    let deletions = request.deletions.iter().map(|one| (one.name.as_str(), deletion(users, one)));
    let upsertions = request.upsertions.iter().map(|one| (one.name.as_str(), upsertion(one)));
    let mut changes = Changes::new();
    for (name, change) in deletions.chain(upsertions) {
        let known = changes.entry(name).and_modify(|earlier| {
            if earlier.is_ok() {
                let message = "A user credential cannot be altered twice in the same request";
                *earlier = Err(Refusal::new(ResponseError::DuplicateResource, message));
            }
        });
        known.or_insert(change);
    }
    changes
}

fn deletion(users: &Users, entry: &ScramCredentialDeletion) -> Result<CredentialChange, Refusal> {
    let mechanism = identify(&entry.name, entry.mechanism)?;
    if users.get(entry.name.as_str()).and_then(|user| user.credential(mechanism)).is_none() {
        let message = "Attempt to delete a user credential that does not exist";
        return Err(Refusal::new(ResponseError::ResourceNotFound, message));
    }
    Ok(CredentialChange { user: entry.name.to_string(), mechanism, credential: None })
}

fn upsertion(entry: &ScramCredentialUpsertion) -> Result<CredentialChange, Refusal> {
    let mechanism = identify(&entry.name, entry.mechanism)?;
    let iterations = u32::try_from(entry.iterations).unwrap_or(0);
    if iterations < ITERATIONS_MIN {
        return Err(unacceptable("Too few iterations"));
    }
    if iterations > ITERATIONS_MAX {
        return Err(unacceptable("Too many iterations"));
    }
    users::check_name(&entry.name)?;
    if !(1..=SALT_BYTES_MAX).contains(&entry.salt.len()) {
        return Err(unacceptable(format!("Salt must be 1 to {SALT_BYTES_MAX} bytes")));
    }
    let key_bytes = mechanism.key_bytes();
    if entry.salted_password.len() != key_bytes {
        return Err(unacceptable(format!("Salted password must be {key_bytes} bytes")));
    }
    let credential =
        Credential::from_salted(mechanism, entry.salt.to_vec(), iterations, &entry.salted_password);
    Ok(CredentialChange { user: entry.name.to_string(), mechanism, credential: Some(credential) })
}

/// Checks the two fields that identify a credential.
fn identify(name: &str, mechanism: i8) -> Result<Mechanism, Refusal> {
    if name.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    Mechanism::from_code(mechanism).ok_or_else(|| {
        Refusal::new(ResponseError::UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
    })
}

fn unacceptable(message: impl Into<String>) -> Refusal {
    Refusal::new(ResponseError::UnacceptableCredential, message)
}

fn result(name: &str, refusal: Option<&Refusal>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(text(name))
        .with_error_code(refusal.map_or(0, |refusal| refusal.code.code()))
        .with_error_message(refusal.map(|refusal| text(&refusal.message)))
}

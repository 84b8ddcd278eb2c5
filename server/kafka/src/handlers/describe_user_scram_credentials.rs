//! DescribeUserScramCredentials (50), version 0: the mechanisms and iteration counts of users' credentials (KIP-554).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use jangbu_base::security::scram::{Mechanism, User, Users};
use jangbu_broker::Broker;
use jangbu_broker::topics::catch_up;

/// jangbu's tagged field on a user that is stored as a super user. Other clients ignore it.
const TAG_SUPER_USER: i32 = 27_234;

pub(crate) async fn handle(
    broker: &Broker,
    _call: &Call,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let mut requested = BTreeMap::<StrBytes, usize>::new();
    for user in request.users.into_iter().flatten() {
        *requested.entry(user.name).or_default() += 1;
    }
    catch_up(broker).await;
    let users = Arc::clone(&broker.controller.image().users);
    let results = if requested.is_empty() {
        users.iter().map(|(name, user)| described(name.clone().into(), user)).collect()
    } else {
        requested.into_iter().map(|(name, times)| named(&users, name, times)).collect()
    };
    DescribeUserScramCredentialsResponse::default().with_results(results)
}

/// The result for a user that the request names so many times.
fn named(users: &Users, name: StrBytes, times: usize) -> DescribeUserScramCredentialsResult {
    let (code, text) = if times > 1 {
        let text = "Cannot describe SCRAM credentials for the same user twice in a single request";
        (ResponseError::DuplicateResource, text)
    } else if let Some(user) = users.get(name.as_str()) {
        return described(name, user);
    } else {
        let text = "Attempt to describe a user credential that does not exist";
        (ResponseError::ResourceNotFound, text)
    };
    DescribeUserScramCredentialsResult::default()
        .with_error_code(code.code())
        .with_error_message(Some(StrBytes::from_string(format!("{text}: {name}"))))
        .with_user(name)
}

fn described(name: StrBytes, user: &User) -> DescribeUserScramCredentialsResult {
    let info = |mechanism: Mechanism| {
        let iterations = user.credential(mechanism)?.iterations.cast_signed();
        Some(CredentialInfo::default().with_mechanism(mechanism.code()).with_iterations(iterations))
    };
    let tags = user.is_super.then(|| (TAG_SUPER_USER, Bytes::new()));
    DescribeUserScramCredentialsResult::default()
        .with_user(name)
        .with_credential_infos(Mechanism::ALL.into_iter().filter_map(info).collect())
        .with_unknown_tagged_fields(tags.into_iter().collect())
}

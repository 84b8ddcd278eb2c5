//! CreateAcls (30), versions 1 to 3: stores ACLs (KIP-140, KIP-290).
//!
//! Each ACL is validated by itself. The valid ones are stored by one metadata command, so all of them or none.
//! If a Deny is refused, so is every Allow of the request, which would otherwise grant more than was asked for.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use super::describe_acls::{invalid, text};
use crate::call::Call;
use jangbu_base::security::acl::{Acl, Codes, Permission};
use jangbu_broker::Broker;
use jangbu_broker::acls::{check_enabled, create, validate};
use jangbu_broker::topics::Refusal;

/// Entries in one request that changes ACLs or users, as in Kafka.
const ENTRIES_MAX: usize = 10_000;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: CreateAclsRequest,
) -> CreateAclsResponse {
    let count = request.creations.len();
    if let Err(refusal) = check_enabled(call.access()).and_then(|()| check_entries(count)) {
        return CreateAclsResponse::default().with_results(vec![result(Some(&refusal)); count]);
    }
    let mut parsed: Vec<_> = request.creations.iter().map(|it| parse(broker, it)).collect();
    withhold_grants(&request.creations, &mut parsed);
    let valid: Vec<&Acl> = parsed.iter().flatten().collect();
    let failure = create(broker, call.access(), &valid).await.err();
    let results = parsed.iter().map(|acl| result(acl.as_ref().err().or(failure.as_ref())));
    CreateAclsResponse::default().with_results(results.collect())
}

/// Refuses a request with more than [`ENTRIES_MAX`] entries.
pub(super) fn check_entries(count: usize) -> Result<(), Refusal> {
    if count <= ENTRIES_MAX {
        return Ok(());
    }
    let message = format!("a request may have at most {ENTRIES_MAX} entries");
    Err(Refusal::new(ResponseError::PolicyViolation, message))
}

fn withhold_grants(creations: &[AclCreation], parsed: &mut [Result<Acl, Refusal>]) {
    let refused = creations.iter().zip(parsed.iter()).find_map(|(creation, acl)| {
        acl.as_ref().err().filter(|_| creation.permission_type == Permission::Deny.code())
    });
    let Some(refused) = refused else { return };
    let message = format!("a Deny of the same request was refused: {:.300}", refused.message);
    for acl in parsed {
        if acl.as_ref().is_ok_and(|it| it.permission == Permission::Allow) {
            *acl = Err(invalid(message.clone()));
        }
    }
}

fn parse(broker: &Broker, creation: &AclCreation) -> Result<Acl, Refusal> {
    let codes = Codes {
        resource_type: creation.resource_type,
        name: creation.resource_name.as_str(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.as_str(),
        host: creation.host.as_str(),
        operation: creation.operation,
        permission: creation.permission_type,
    };
    let acl = Acl::new(codes).map_err(invalid)?;
    validate(broker, &acl)?;
    Ok(acl)
}

fn result(refusal: Option<&Refusal>) -> AclCreationResult {
    AclCreationResult::default()
        .with_error_code(refusal.map_or(0, |refusal| refusal.code.code()))
        .with_error_message(Some(text(refusal.map_or("", |refusal| &refusal.message))))
}

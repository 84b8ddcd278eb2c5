//! The caller of a relayed operation, on the wire.
//!
//! Invariant: no node runs an operation without the groups that its caller has.

use crate::v1::error::ApiError;
use jangbu_base::protocol::proto::peer::Relay;
use jangbu_base::security::principal::{Caller, Groups, Principal};

/// Release 0.5.0 sends this before the operation of a caller with groups. It applies the groups without it, too.
const WITH_GROUPS: &str = "groups in ";

/// A relay with only its operation and its caller set.
pub(super) fn encode(operation: &str, Caller { principal, host }: &Caller) -> Relay {
    Relay {
        operation: operation.to_owned(),
        user: principal.name().to_owned(),
        groups: principal.groups().map(Groups::encode),
        host: host.to_string(),
        is_node: principal.is_node(),
        ..Relay::default()
    }
}

/// The inverse of [`encode`].
pub(super) fn decode(relay: &Relay) -> Result<(&str, Caller), ApiError> {
    let host = relay.host.parse().map_err(|_| ApiError::internal("a relay has no client host"))?;
    let operation = relay.operation.strip_prefix(WITH_GROUPS).unwrap_or(&relay.operation);
    let groups = relay.groups.as_deref().map(Groups::decode);
    let principal =
        if relay.is_node { Principal::node() } else { Principal::with_groups(&relay.user, groups) };
    Ok((operation, Caller { principal, host }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_of_a_caller_arrive_also_from_release_0_5() {
        for groups in [None, Some(""), Some("a\nb")].map(|lines| lines.map(Groups::decode)) {
            let principal = Principal::with_groups("dana", groups.clone());
            let relay = encode("read", &Caller { principal, host: [127, 0, 0, 1].into() });
            let released = Relay { operation: "groups in read".to_owned(), ..relay.clone() };
            for relay in [relay, released] {
                let (operation, caller) = decode(&relay).unwrap();
                assert_eq!((operation, caller.principal.groups()), ("read", groups.as_ref()));
            }
        }
    }
}

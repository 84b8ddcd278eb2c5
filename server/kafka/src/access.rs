//! The rule column of the dispatch table: what a request needs, and who checks it.
//!
//! A rule that decides on a whole request is enforced here, before the handler runs. A request that can be allowed in part is
//! checked by its handler, resource by resource; `server/tests/node/authorization_rules.rs` sends every API to prove it.
//!
//! Not here: the responses to denied requests (`access/denials.rs`), the decision (`server/broker/src/access.rs`).

mod denials;

use std::fmt;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::{Request, StrBytes};

use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::access::Access;

/// What a caller needs for the requests of one API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Nothing but the authentication of its listener.
    Open,
    /// The operation on the cluster.
    Cluster(Operation),
    /// Either operation on the cluster. A denial is audited with the first.
    ClusterEither(Operation, Operation),
    /// The operation on the request's group. The handler checks any topics.
    Group(Operation),
    /// Write on the request's transactional id, then Read on its group if it names one. The handler checks any topics.
    Transaction,
    /// What the handler checks.
    Handler(&'static str),
}

impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open => formatter.write_str("no ACL"),
            Self::Cluster(operation) => write!(formatter, "{operation:?} on the cluster"),
            Self::ClusterEither(one, other) => {
                write!(formatter, "{one:?} or {other:?} on the cluster")
            }
            Self::Group(operation) => write!(formatter, "{operation:?} on the group"),
            Self::Transaction => formatter.write_str("Write on the transactional id"),
            Self::Handler(needs) => formatter.write_str(needs),
        }
    }
}

/// Why a whole request is denied.
#[derive(Debug)]
pub(super) struct Denial {
    code: i16,
    message: Option<StrBytes>,
    version: i16,
}

/// A request that dispatch can deny as a whole.
pub(super) trait Guarded: Request {
    fn group(&self) -> Option<&str> {
        None
    }

    fn transactional_id(&self) -> Option<&str> {
        None
    }

    /// The response that Kafka gives.
    fn deny(self, denial: &Denial) -> Self::Response;
}

impl Rule {
    /// Returns the request if the handler may see it.
    ///
    /// # Errors
    /// The response to a denied request.
    pub(super) fn admit<R: Guarded>(
        self,
        access: &Access,
        version: i16,
        request: R,
    ) -> Result<R, R::Response> {
        let Err(error) = self.check(access, &request) else { return Ok(request) };
        let message = StrBytes::from_string(format!("not authorized: the request needs {self}"));
        Err(request.deny(&Denial { code: error.code(), message: Some(message), version }))
    }

    /// A request that lacks the resource of its rule is denied.
    fn check(self, access: &Access, request: &impl Guarded) -> Result<(), ResponseError> {
        match self {
            Self::Open | Self::Handler(_) => Ok(()),
            Self::Cluster(operation) => access.check(operation, Resource::Cluster),
            Self::ClusterEither(_, other) if access.allows(other, Resource::Cluster) => Ok(()),
            Self::ClusterEither(one, _) => access.check(one, Resource::Cluster),
            Self::Group(operation) => {
                let group = request.group().ok_or(ResponseError::GroupAuthorizationFailed)?;
                access.check(operation, Resource::Group(group))
            }
            Self::Transaction => {
                let id = request.transactional_id();
                let id = id.ok_or(ResponseError::TransactionalIdAuthorizationFailed)?;
                access.check(Operation::Write, Resource::TransactionalId(id))?;
                request
                    .group()
                    .map_or(Ok(()), |group| access.check(Operation::Read, Resource::Group(group)))
            }
        }
    }
}

//! The peer requests of share groups: how they are batched, and their bounds.

use std::time::Duration;

use jangbu_wire::protobuf::count;
use prost::Message;

use super::{COMMIT_TIMEOUT, RESUME_EVERY};
use crate::outbox::{ITEMS_MAX, Item};
use crate::share::{backlog, isolation};
use jangbu_base::protocol::proto::share::{
    Backlog, Isolate, Key, Measure, Operation, Outcome, Request, Response,
};
use jangbu_replication::peer;

/// Unfinished ranges in one request: more than a full batch and the largest state have together.
const RANGES_MAX: usize = 1 << 18;
/// The lists of a request or response, by field number.
const ITEMS: &[&[u32]] = &[&[1], &[2], &[3], &[4]];
/// The ranges in the writes and measurements of a request.
const RANGES: &[&[u32]] = &[&[1, 3, 2], &[3, 2, 2]];

impl Item for Operation {
    type Reply = Outcome;
    const TIMEOUT: Duration = COMMIT_TIMEOUT.saturating_add(Duration::from_secs(1));

    fn request(operations: Vec<Self>) -> peer::Request {
        encode(&Request { operations, ..Request::default() })
    }

    fn replies(response: peer::Response) -> Option<Vec<Outcome>> {
        Some(decode_response(response)?.outcomes)
    }
}

impl Item for Measure {
    type Reply = Backlog;
    const TIMEOUT: Duration = backlog::TIMEOUT;

    fn request(measure: Vec<Self>) -> peer::Request {
        encode(&Request { measure, ..Request::default() })
    }

    fn replies(response: peer::Response) -> Option<Vec<Backlog>> {
        Some(decode_response(response)?.backlogs)
    }
}

impl Item for Isolate {
    /// Whether the member still holds records.
    type Reply = bool;
    const TIMEOUT: Duration = isolation::REPLY_WAIT;

    fn request(isolate: Vec<Self>) -> peer::Request {
        encode(&Request { isolate, ..Request::default() })
    }

    fn replies(response: peer::Response) -> Option<Vec<bool>> {
        Some(decode_response(response)?.is_busy)
    }
}

/// A reminder to open a share partition. It is repeated, so it needs no reply.
impl Item for Key {
    type Reply = ();
    const TIMEOUT: Duration = RESUME_EVERY;

    fn request(resume: Vec<Self>) -> peer::Request {
        encode(&Request { resume, ..Request::default() })
    }

    fn replies(_: peer::Response) -> Option<Vec<()>> {
        None
    }
}

fn encode(request: &Request) -> peer::Request {
    peer::Request::Share(request.encode_to_vec().into())
}

pub(super) fn decode_request(bytes: &[u8]) -> Option<Request> {
    let is_bounded = count(bytes, ITEMS)? <= ITEMS_MAX && count(bytes, RANGES)? <= RANGES_MAX;
    is_bounded.then(|| Request::decode(bytes).ok())?
}

fn decode_response(response: peer::Response) -> Option<Response> {
    let peer::Response::Share(bytes) = response else { return None };
    (count(&bytes, ITEMS)? <= ITEMS_MAX).then(|| Response::decode(bytes).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::protocol::proto::share::operation::Kind;
    use jangbu_base::protocol::proto::share::{Range, State};

    #[test]
    fn a_request_with_too_many_operations_or_ranges_is_refused() {
        let decodes = |writes: usize, ranges: usize| {
            let state =
                State { unfinished: vec![Range::default(); ranges], owner: 7, ..State::default() };
            let operations = vec![Operation { key: None, kind: Some(Kind::Write(state)) }; writes];
            decode_request(&Request { operations, ..Request::default() }.encode_to_vec()).is_some()
        };
        assert!(decodes(ITEMS_MAX, 1));
        assert!(!decodes(ITEMS_MAX + 1, 1));
        assert!(!decodes(1, RANGES_MAX + 1));
    }
}

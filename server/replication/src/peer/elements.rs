//! Counts what a message would hold once decoded, before it is: two bytes on the wire can become more than a hundred
//! in memory.
//!
//! Not here: what the counted elements mean (`server/base/proto/peer.proto`).

use jangbu_wire::protobuf::{count, count_keys};

/// Entries, appends, results or addresses of one message.
pub(super) const ELEMENTS_MAX: usize = 1 << 16;

/// The repeated messages of a `Request`, as field numbers from the outside in: entries of an append, appends of
/// heartbeats and of a shared frame, entries in those, partitions of a verification, and markers, the last two also in a detour.
pub(super) const OF_REQUEST: &[&[u32]] = &[
    &[3, 6],
    &[4, 1],
    &[4, 1, 6],
    &[18, 1],
    &[18, 1, 6],
    &[70, 4],
    &[71, 1],
    &[72, 3, 4],
    &[72, 4, 1],
];
/// Those of a `Response`: results of heartbeats, addresses of peers and copies for a repair.
pub(super) const OF_RESPONSE: &[&[u32]] = &[&[5, 1], &[10, 4], &[10, 73], &[30, 1], &[61, 1]];

/// Whether a response about keys can be decoded.
pub fn bounded_keys(message: &[u8]) -> bool {
    count_keys(message).is_some_and(|total| total <= ELEMENTS_MAX)
}

/// Whether a message can be decoded without more memory than its elements may take; `false` as well when it is no
/// message at all.
pub(super) fn bounded(message: &[u8], paths: &[&[u32]]) -> bool {
    count(message, paths).is_some_and(|total| total <= ELEMENTS_MAX)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use jangbu_base::protocol::proto::peer::{Append, Entry, Heartbeats, Request, request::Body};

    fn append(entries: usize) -> Append {
        let entry = Entry { term: 3, index: 9, kind: 1, payload_bytes: 10 };
        Append { group: 5, entries: vec![entry; entries], ..Append::default() }
    }

    fn encoded(body: Body) -> Vec<u8> {
        Request { sequence: 7, body: Some(body) }.encode_to_vec()
    }

    #[test]
    fn elements_are_counted_at_their_depth() {
        let message = encoded(Body::Append(append(12)));
        assert_eq!(count(&message, &[&[3, 6]]), Some(12));
        assert_eq!(count(&message, &[&[4, 1]]), Some(0));
        let message = encoded(Body::Heartbeats(Heartbeats { appends: vec![append(2); 5] }));
        assert_eq!(count(&message, &[&[4, 1]]), Some(5));
        assert_eq!(count(&message, &[&[4, 1, 6]]), Some(10));
    }

    #[test]
    fn more_than_a_message_may_hold_is_refused_before_decoding() {
        assert!(bounded(&encoded(Body::Append(append(ELEMENTS_MAX))), OF_REQUEST));
        assert!(!bounded(&encoded(Body::Append(append(ELEMENTS_MAX + 1))), OF_REQUEST));
        let spread = Heartbeats { appends: vec![append(255); 256] };
        assert!(bounded(&encoded(Body::Heartbeats(spread.clone())), OF_REQUEST));
        let spread = Heartbeats { appends: vec![append(256); 256] };
        assert!(!bounded(&encoded(Body::Heartbeats(spread)), OF_REQUEST));
    }

    #[test]
    fn bytes_that_are_no_message_are_refused() {
        let message = encoded(Body::Append(append(3)));
        assert!(!bounded(&message[..message.len() - 1], OF_REQUEST));
        assert!(!bounded(&[0x1a, 0xff, 0xff, 0xff, 0xff, 0x7f], OF_REQUEST));
        assert!(!bounded(&[0x1b], OF_REQUEST), "groups are used by no message");
    }
}

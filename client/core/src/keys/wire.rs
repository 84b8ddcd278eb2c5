//! The messages of jangbu's own API 10000, as `server/base/proto/get.proto` has them, and their bounds.
//!
//! Invariant: a response is decoded only once it is known to hold no more than [`ELEMENTS_MAX`] records and headers.

use bytes::Bytes;
use jangbu_wire::protobuf::count_keys;
pub(super) use jangbu_wire::protobuf::get::get_request::Wanted;
pub(super) use jangbu_wire::protobuf::get::{GetRequest, GetResponse, Header, KeyRecord};
use prost::Message;

use crate::{Error, Result};

/// Records and headers of one response.
const ELEMENTS_MAX: usize = 1 << 16;

/// Decodes a response.
///
/// # Errors
/// [`Error::Malformed`].
pub(super) fn decode(bytes: Bytes) -> Result<GetResponse> {
    let malformed = |reason: String| Error::malformed("the GetKeys response", reason);
    match count_keys(&bytes) {
        Some(count) if count <= ELEMENTS_MAX => {}
        Some(count) => {
            let text = format!("{count} records and headers exceed the limit of {ELEMENTS_MAX}");
            return Err(malformed(text));
        }
        None => return Err(malformed("invalid protobuf message".to_owned())),
    }
    GetResponse::decode(bytes).map_err(|error| malformed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    fn response(records: usize, headers: usize) -> Bytes {
        let header = Header { name: "h".into(), value: None };
        let record = KeyRecord {
            key: "k".into(),
            value: Some("v".into()),
            headers: vec![header; headers],
            ..KeyRecord::default()
        };
        let response = GetResponse { records: vec![record; records], ..GetResponse::default() };
        response.encode_to_vec().into()
    }

    #[test]
    fn a_response_with_more_than_it_may_hold_is_refused_before_it_is_decoded() {
        assert_eq!(count_keys(&response(3, 2)), Some(9));
        assert_eq!(decode(response(3, 2)).unwrap().records.len(), 3);
        assert!(decode(response(1, ELEMENTS_MAX - 1)).is_ok());
        assert!(decode(response(1, ELEMENTS_MAX)).is_err());
        assert!(decode(response(ELEMENTS_MAX + 1, 0)).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(bytes.into());
        }
    }
}

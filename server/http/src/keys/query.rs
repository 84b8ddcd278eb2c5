//! What a request for keys asks for: its path and its parameters, percent-encoded.
//!
//! Invariant: bytes from the network never panic here; what is not understood is a sentence.

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use jangbu_base::protocol::proto::get::GetRequest;
use jangbu_broker::lookup::Partitioner;

/// How a value is returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// As it is.
    Raw,
    /// With its place, time and headers.
    Json,
    Base64,
}

impl Format {
    /// What a parameter calls it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Json => "json",
            Self::Base64 => "base64",
        }
    }

    fn find(name: &[u8]) -> Option<Self> {
        [Self::Raw, Self::Json, Self::Base64].into_iter().find(|one| one.name().as_bytes() == name)
    }
}

/// The parameters of a request, each once.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Params {
    pub(super) partition: Option<i32>,
    pub(super) partitioner: Option<Partitioner>,
    pub(super) at_offset: Option<i64>,
    pub(super) at_time_ms: Option<i64>,
    pub(super) history: Option<u32>,
    pub(super) stale_ok: bool,
    pub(super) format: Option<Format>,
    pub(super) prefix: Option<Bytes>,
    pub(super) limit: Option<usize>,
    pub(super) after: Option<Bytes>,
    /// The partition to go on with.
    pub(super) from: i32,
}

/// What can be said about one key, and about a list.
pub(super) const OF_KEY: &[&str] =
    &["partition", "at-offset", "at-time", "history", "stale-ok", "format", "partitioner"];
pub(super) const OF_KEYS: &[&str] =
    &["prefix", "limit", "after", "from", "partition", "at-offset", "stale-ok", "format"];

/// Records of a history, unless the parameter says how many.
const HISTORY_DEFAULT: u32 = 100;

impl Params {
    /// Reads the part of a URL behind the `?`.
    ///
    /// # Errors
    /// What is wrong, as a sentence for the client.
    pub(super) fn parse(query: &str, known: &[&str]) -> Result<Self, String> {
        let mut params = Self::default();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            if !known.contains(&name) {
                return Err(format!(
                    "unknown parameter {name}; supported parameters: {}",
                    known.join(", ")
                ));
            }
            // In a query, unlike in a path, a plus stands for a blank.
            params.set(name, &decode(&value.replace('+', "%20"))?)?;
        }
        if params.partition.is_some() && params.partitioner.is_some() {
            return Err("partition and partitioner are mutually exclusive".to_owned());
        }
        Ok(params)
    }

    fn set(&mut self, name: &str, value: &Bytes) -> Result<(), String> {
        match name {
            "prefix" => self.prefix = Some(value.clone()),
            "after" => self.after = Some(value.clone()),
            "partition" => self.partition = Some(number(name, value)?),
            "partitioner" => {
                let unknown = "partitioner must be murmur2, crc32, fnv1a or fnv1a-reference";
                self.partitioner = Some(Partitioner::find(value).ok_or(unknown)?);
            }
            "from" => self.from = number(name, value)?,
            "at-offset" => self.at_offset = Some(number(name, value)?),
            "at-time" => self.at_time_ms = Some(number(name, value)?),
            "limit" => self.limit = Some(number(name, value)?),
            "history" if value.is_empty() => self.history = Some(HISTORY_DEFAULT),
            "history" => self.history = Some(number::<u32>(name, value)?.max(1)),
            "stale-ok" => {
                self.stale_ok = match &value[..] {
                    b"" | b"true" => true,
                    b"false" => false,
                    _ => return Err("stale-ok must be true or false".to_owned()),
                }
            }
            _ => {
                let format = Format::find(value).ok_or("format must be raw, json or base64")?;
                self.format = Some(format);
            }
        }
        Ok(())
    }

    /// The request that begins with what is said here.
    pub(super) fn request(&self) -> GetRequest {
        let Self { at_offset, at_time_ms, stale_ok, .. } = *self;
        GetRequest { at_offset, at_time_ms, stale_ok, ..GetRequest::default() }
    }
}

fn number<T: std::str::FromStr>(name: &str, value: &[u8]) -> Result<T, String> {
    let text = String::from_utf8_lossy(value);
    text.parse().map_err(|_| format!("{name} must be a number, not '{text}'"))
}

/// Topic and key of `/topics/{topic}/keys/{key}`, the key being there or not.
///
/// # Errors
/// What is wrong, as a sentence for the client.
pub(crate) fn parse_path(path: &str) -> Result<(String, Option<Bytes>), String> {
    let not_found = || format!("invalid path {path}; expected /topics/TOPIC/keys/KEY");
    let rest = path.strip_prefix("/topics/").ok_or_else(not_found)?;
    let (topic, rest) = rest.split_once('/').ok_or_else(not_found)?;
    let rest = rest.strip_prefix("keys").ok_or_else(not_found)?;
    let key = rest.strip_prefix('/').map(decode).transpose()?;
    let topic = String::from_utf8(decode(topic)?.to_vec());
    Ok((topic.map_err(|_| "the topic name is not valid UTF-8".to_owned())?, key))
}

/// Percent-decodes.
fn decode(text: &str) -> Result<Bytes, String> {
    let is_escape = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return Err(format!(
            "invalid percent-encoding in '{text}': % must be followed by two hexadecimal digits"
        ));
    }
    Ok(percent_decode_str(text).collect())
}

/// Percent-encodes all but letters, digits and `-._~` (RFC 3986).
pub(super) fn encode(bytes: &[u8]) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    percent_encode(bytes, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn keys_may_hold_any_byte_and_slashes_need_not_be_encoded() {
        let path = |text| parse_path(text).unwrap();
        assert_eq!(path("/topics/t/keys/a%2Fb%ff+"), ("t".into(), Some(b"a/b\xff+"[..].into())));
        assert_eq!(path("/topics/t/keys/a/b"), ("t".into(), Some("a/b".into())));
        assert_eq!(path("/topics/t/keys/"), ("t".into(), Some(Bytes::new())));
        assert_eq!(path("/topics/t/keys"), ("t".into(), None));
        assert!(parse_path("/topics/t/keys/%zz").is_err());
        assert!(parse_path("/topics/t/keys/%+1").is_err());
        assert!(parse_path("/topics/t").is_err());
    }

    #[test]
    fn parameters_are_read_and_others_are_named() {
        let query = "partition=3&at-offset=9&history=5&stale-ok=true&format=json";
        let expected = Params {
            partition: Some(3),
            at_offset: Some(9),
            history: Some(5),
            stale_ok: true,
            format: Some(Format::Json),
            ..Params::default()
        };
        assert_eq!(Params::parse(query, OF_KEY), Ok(expected));
        let listed = Params::parse("prefix=a+b%2B&after=%00&limit=5", OF_KEYS).unwrap();
        assert_eq!(listed.prefix.as_deref(), Some(&b"a b+"[..]));
        assert_eq!((listed.after.as_deref(), listed.limit), (Some(&b"\0"[..]), Some(5)));
        let wrong = Params::parse("offset=9", OF_KEY).unwrap_err();
        assert!(
            wrong.starts_with(
                "unknown parameter offset; supported parameters: partition, at-offset"
            )
        );
        assert_eq!(
            Params::parse("at-time=now", OF_KEY),
            Err("at-time must be a number, not 'now'".into())
        );
        assert!(Params::parse("prefix=a", OF_KEY).is_err());
    }

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(bytes in proptest::collection::vec(any::<u8>(), 0..50)) {
            prop_assert_eq!(decode(&encode(&bytes)).unwrap(), bytes);
        }

        #[test]
        fn any_text_never_panics(text in ".{0,60}") {
            let _ = parse_path(&text);
            let _ = parse_path(&format!("/topics/{text}"));
            let _ = Params::parse(&text, OF_KEYS);
            let _ = Params::parse(&format!("after={text}"), OF_KEYS);
        }
    }
}

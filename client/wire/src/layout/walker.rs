//! Checks a message's bytes against its layout before kafka-protocol decodes them.
//!
//! kafka-protocol reserves memory for as many array elements as the sender claims, up to one per remaining byte, so a
//! large message could end the process. What a [`Walker`] accepts has every element that it claims.
//!
//! Invariants: nothing is allocated; every byte is looked at once at most, those of records not at all; the
//! stack is as deep as the layout. Bytes after the body are let through, as Kafka does.

use std::fmt;
use std::ops::Range;

use super::{Kind, Layout, Tagged};
use crate::varint;

/// The most array elements in one request, at every depth together.
pub const ELEMENTS_MAX: usize = 1_000_000;
/// The most tagged fields in one message. Senders use a handful; decoded, one takes half a kilobyte.
pub const TAGS_MAX: usize = 100_000;
/// API key, version and correlation id.
const HEADER_FIXED_BYTES: usize = 8;
const CORRELATION_ID_BYTES: usize = 4;

/// What is walked, which decides how much is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Message {
    /// An accepted request decodes without an error, and has at most [`ELEMENTS_MAX`] elements.
    Request,
    /// Only lengths and counts are checked. The metadata of a large cluster can exceed [`ELEMENTS_MAX`].
    Response,
}

/// The bytes are not a message of that API and version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub struct Malformed {
    /// What they should be.
    pub message: Message,
    /// The name of the invalid field.
    pub field: &'static str,
    /// How many bytes were read.
    pub at: usize,
    /// What is wrong.
    pub fault: Fault,
}

/// What is wrong with a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// It extends past the end of the message.
    Truncated,
    /// It is null but not nullable.
    Null,
    /// Its length is below -1.
    Negative,
    /// A varint exceeds 32 bits.
    LongVarint,
    /// A string is not UTF-8.
    NotUtf8,
    /// The byte before a nullable structure is neither 1 nor -1.
    Presence,
    /// [`ELEMENTS_MAX`] is exceeded.
    TooManyElements,
    /// [`TAGS_MAX`] is exceeded.
    TooManyTags,
    /// This tag belongs to other versions.
    UnknownTag(u32),
    /// A tagged field has another size than it states.
    TagSize,
    /// The version has no layout.
    UnknownVersion,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = match self.message {
            Message::Request => "request",
            Message::Response => "response",
        };
        write!(f, "{} at byte {}: ", self.field, self.at)?;
        match self.fault {
            Fault::Truncated => write!(f, "the {message} is truncated"),
            Fault::Null => write!(f, "must not be null"),
            Fault::Negative => write!(f, "negative length"),
            Fault::LongVarint => write!(f, "varint exceeds 32 bits"),
            Fault::NotUtf8 => write!(f, "invalid UTF-8"),
            Fault::Presence => write!(f, "invalid presence byte for a nullable struct"),
            Fault::TooManyElements => {
                write!(f, "the {message} has more than {ELEMENTS_MAX} array elements")
            }
            Fault::TooManyTags => write!(f, "the {message} has more than {TAGS_MAX} tagged fields"),
            Fault::UnknownTag(tag) => write!(f, "tag {tag} is not valid in this version"),
            Fault::TagSize => write!(f, "tagged field size does not match its content"),
            Fault::UnknownVersion => write!(f, "no schema for this version"),
        }
    }
}

/// How a length or a count is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Width {
    /// An `INT16`.
    Two,
    /// An `INT32`.
    Four,
    /// An unsigned varint.
    Varint,
}

/// A position in a message, moving forward only.
#[derive(Debug)]
pub struct Walker<'a> {
    message: Message,
    bytes: &'a [u8],
    at: usize,
    version: i16,
    /// Lengths are variable-length integers, and structures end with tagged fields (KIP-482).
    flexible: bool,
    elements: usize,
    tags: usize,
    /// The field being walked, for errors.
    field: &'static str,
    throttle_time_ms: i32,
    lengths: Option<Vec<(Range<usize>, Width)>>,
}

impl<'a> Walker<'a> {
    /// A walker at the start of `bytes`.
    #[inline]
    pub fn new(message: Message, bytes: &'a [u8], version: i16, flexible: bool) -> Self {
        Self {
            message,
            bytes,
            at: 0,
            version,
            flexible,
            elements: 0,
            tags: 0,
            field: "body",
            throttle_time_ms: 0,
            lengths: None,
        }
    }

    /// The same, but it allocates a list of [`Self::lengths`] for tests to forge.
    #[must_use]
    pub fn recording(self) -> Self {
        Self { lengths: Some(Vec::new()), ..self }
    }

    /// Where the checked lengths and counts are, if it is [recording](Self::recording).
    pub fn lengths(self) -> Vec<(Range<usize>, Width)> {
        self.lengths.unwrap_or_default()
    }

    /// How many bytes it has passed.
    pub fn at(&self) -> usize {
        self.at
    }

    /// The `throttle_time_ms` that it has passed in a response, or 0.
    pub fn throttle_time_ms(&self) -> i32 {
        self.throttle_time_ms
    }

    /// Passes a response header. `is_tagged` says whether it has tagged fields in a flexible version.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn response_header(&mut self, is_tagged: bool) -> Result<(), Malformed> {
        self.field = "header";
        self.take(CORRELATION_ID_BYTES)?;
        if self.flexible && is_tagged { self.tagged(&[]) } else { Ok(()) }
    }

    /// Passes a request header.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn request_header(&mut self) -> Result<(), Malformed> {
        self.field = "header";
        self.take(HEADER_FIXED_BYTES)?;
        self.field = "client_id";
        // Also in version 2, which is flexible otherwise.
        let length = self.length(Width::Two)?;
        self.text(length.unwrap_or(0))?;
        if self.flexible { self.tagged(&[]) } else { Ok(()) }
    }

    /// Passes a structure.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn layout(&mut self, layout: &Layout) -> Result<(), Malformed> {
        let version = self.version;
        for field in layout.fields.iter().filter(|field| field.exists(version)) {
            self.field = field.name;
            self.kind(&field.kind)?;
        }
        if self.flexible { self.tagged(layout.tagged) } else { Ok(()) }
    }

    /// Passes one value.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn kind(&mut self, kind: &Kind) -> Result<(), Malformed> {
        match *kind {
            Kind::Fixed(4) if !self.is_request() && self.field == "throttle_time_ms" => {
                self.throttle_time_ms = i32::from_be_bytes(self.array()?);
                Ok(())
            }
            Kind::Fixed(bytes) => self.take(bytes).map(drop),
            Kind::String => {
                let length = self.length(self.width(Width::Two))?;
                self.text(length.ok_or_else(|| self.malformed(Fault::Null))?)
            }
            Kind::NullableString => {
                let length = self.length(self.width(Width::Two))?;
                self.text(length.unwrap_or(0))
            }
            Kind::Bytes => {
                let length = self.length(self.width(Width::Four))?;
                let length = length.ok_or_else(|| self.malformed(Fault::Null))?;
                self.take(length).map(drop)
            }
            Kind::NullableBytes => {
                let length = self.length(self.width(Width::Four))?;
                self.take(length.unwrap_or(0)).map(drop)
            }
            Kind::Array(element) => {
                let count = self.length(self.width(Width::Four))?;
                self.elements(count.ok_or_else(|| self.malformed(Fault::Null))?, element)
            }
            Kind::NullableArray(element) => {
                let count = self.length(self.width(Width::Four))?;
                self.elements(count.unwrap_or(0), element)
            }
            Kind::Struct(layout) => self.layout(layout),
            Kind::NullableStruct(layout) => match self.take(1)? {
                [1] => self.layout(layout),
                [0xff] => Ok(()),
                _ if !self.is_request() => Ok(()),
                _ => Err(self.malformed(Fault::Presence)),
            },
        }
    }

    fn elements(&mut self, count: usize, element: &Kind) -> Result<(), Malformed> {
        // No element is empty.
        if count > self.left() {
            return Err(self.malformed(Fault::Truncated));
        }
        self.elements += count;
        if self.is_request() && self.elements > ELEMENTS_MAX {
            return Err(self.malformed(Fault::TooManyElements));
        }
        if let (Kind::Fixed(bytes), Message::Response) = (element, self.message) {
            return self.take(count.saturating_mul(*bytes)).map(drop);
        }
        for _ in 0..count {
            self.kind(element)?;
        }
        Ok(())
    }

    fn tagged(&mut self, known: &[Tagged]) -> Result<(), Malformed> {
        self.field = "tagged fields";
        let count = self.length_varint()? as usize;
        if count > self.left() {
            return Err(self.malformed(Fault::Truncated));
        }
        self.tags += count;
        if self.tags > TAGS_MAX {
            return Err(self.malformed(Fault::TooManyTags));
        }
        for _ in 0..count {
            let tag = self.varint()?;
            let size =
                if self.is_request() { self.length_varint()? } else { self.varint()? } as usize;
            match known.iter().find(|known| known.tag == tag) {
                Some(known) => self.known_tag(known, size)?,
                None => self.take(size).map(drop)?,
            }
        }
        Ok(())
    }

    /// kafka-protocol decodes the content of a tag it knows, and does not look at the size.
    fn known_tag(&mut self, known: &Tagged, size: usize) -> Result<(), Malformed> {
        self.field = known.field.name;
        if !known.field.exists(self.version) {
            return Err(self.malformed(Fault::UnknownTag(known.tag)));
        }
        let start = self.at;
        self.kind(&known.field.kind)?;
        if !self.is_request() || self.at - start == size {
            Ok(())
        } else {
            Err(self.malformed(Fault::TagSize))
        }
    }

    fn text(&mut self, length: usize) -> Result<(), Malformed> {
        let bytes = self.take(length)?;
        if self.is_request() && str::from_utf8(bytes).is_err() {
            return Err(self.malformed(Fault::NotUtf8));
        }
        Ok(())
    }

    fn width(&self, classic: Width) -> Width {
        if self.flexible { Width::Varint } else { classic }
    }

    /// A length or a count; `None` is null.
    fn length(&mut self, width: Width) -> Result<Option<usize>, Malformed> {
        let start = self.at;
        let length = match width {
            Width::Two => i32::from(i16::from_be_bytes(self.array()?)),
            Width::Four => i32::from_be_bytes(self.array()?),
            Width::Varint => return Ok(self.length_varint()?.checked_sub(1).map(|n| n as usize)),
        };
        self.note_length(start, width);
        match length {
            -1 => Ok(None),
            _ => usize::try_from(length).map(Some).map_err(|_| self.malformed(Fault::Negative)),
        }
    }

    fn length_varint(&mut self) -> Result<u32, Malformed> {
        let start = self.at;
        let value = self.varint()?;
        self.note_length(start, Width::Varint);
        Ok(value)
    }

    fn varint(&mut self) -> Result<u32, Malformed> {
        let (read, fault) = match varint::checked::<32>(&self.bytes[self.at..]) {
            Ok((value, rest)) => {
                self.at = self.bytes.len() - rest.len();
                return u32::try_from(value).map_err(|_| self.malformed(Fault::LongVarint));
            }
            Err(varint::Error::Truncated) => (self.left(), Fault::Truncated),
            Err(varint::Error::Overflow) => (5, Fault::LongVarint),
        };
        self.at += read;
        Err(self.malformed(fault))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let malformed = self.malformed(Fault::Truncated);
        let bytes = self.bytes[self.at..].first_chunk().ok_or(malformed)?;
        self.at += N;
        Ok(*bytes)
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let malformed = self.malformed(Fault::Truncated);
        let bytes = self.bytes[self.at..].get(..count).ok_or(malformed)?;
        self.at += count;
        Ok(bytes)
    }

    fn note_length(&mut self, start: usize, width: Width) {
        if let Some(lengths) = &mut self.lengths {
            lengths.push((start..self.at, width));
        }
    }

    fn is_request(&self) -> bool {
        self.message == Message::Request
    }

    fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    fn malformed(&self, fault: Fault) -> Malformed {
        Malformed { message: self.message, field: self.field, at: self.at, fault }
    }
}

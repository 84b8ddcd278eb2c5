//! The primitives of Avro's binary encoding.
//!
//! ```text
//! int, long      zigzag varint of at most 5 or 10 bytes
//! bytes, string  long length, then the bytes
//! array, map     blocks: long count, items; a count of 0 ends them
//!                a negative count is followed by the size of the block in bytes
//! ```

use jangbu_wire::varint;
pub(super) use jangbu_wire::varint::{put_length as put_count, put_zigzag as put_long};

use super::fault::Fault;
use super::graph::{Id, Union};

/// The unread part of a payload.
#[derive(Debug, Clone)]
pub(super) struct Cursor<'a> {
    rest: &'a [u8],
}

/// A run of items of an array or a map.
#[derive(Debug, Clone, Copy)]
pub(super) struct Block {
    pub(super) count: u64,
    /// The bytes that remain after the block, if it states its size.
    rest_bytes: Option<usize>,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(payload: &'a [u8]) -> Self {
        Self { rest: payload }
    }

    pub(super) fn rest_bytes(&self) -> usize {
        self.rest.len()
    }

    /// Checks that the whole payload has been read.
    #[inline]
    pub(super) fn end(&self) -> Result<(), Fault> {
        match self.rest.len() {
            0 => Ok(()),
            count => Err(Fault::new(format!("{count} trailing bytes follow the value"))),
        }
    }

    #[inline]
    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], Fault> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or_else(truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or_else(truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    #[inline]
    pub(super) fn boolean(&mut self) -> Result<bool, Fault> {
        match self.array()? {
            [0] => Ok(false),
            [1] => Ok(true),
            [other] => Err(invalid_boolean(other)),
        }
    }

    #[inline]
    pub(super) fn int(&mut self) -> Result<i64, Fault> {
        self.varint::<32>()
    }

    #[inline]
    pub(super) fn long(&mut self) -> Result<i64, Fault> {
        self.varint::<64>()
    }

    #[inline]
    fn varint<const BITS: u32>(&mut self) -> Result<i64, Fault> {
        let (code, rest) = varint::checked::<BITS>(self.rest).map_err(|error| match error {
            varint::Error::Truncated => truncated(),
            varint::Error::Overflow => overflow(BITS),
        })?;
        self.rest = rest;
        Ok(varint::from_zigzag(code))
    }

    #[inline]
    fn length(&mut self) -> Result<usize, Fault> {
        let length = self.long()?;
        match usize::try_from(length) {
            Ok(length) if length <= self.rest.len() => Ok(length),
            _ => Err(invalid_length(length, self.rest.len())),
        }
    }

    #[inline]
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.length()?;
        self.take(length)
    }

    pub(super) fn string(&mut self) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes()?).map_err(|_| invalid_utf8())
    }

    /// As [`Self::string`], and faster for short ASCII.
    #[inline]
    pub(super) fn utf8(&mut self) -> Result<&'a [u8], Fault> {
        let bytes = self.bytes()?;
        if bytes.is_ascii() || str::from_utf8(bytes).is_ok() {
            Ok(bytes)
        } else {
            Err(invalid_utf8())
        }
    }

    /// A position among the `count` symbols or branches of an enum or a union.
    #[inline]
    pub(super) fn index(&mut self, count: usize, what: &str) -> Result<usize, Fault> {
        let index = self.int()?;
        match usize::try_from(index) {
            Ok(index) if index < count => Ok(index),
            _ => Err(invalid_index(index, count, what)),
        }
    }

    #[inline]
    pub(super) fn branch(&mut self, union: &Union) -> Result<Id, Fault> {
        Ok(union.branches[self.index(union.branches.len(), "union")?])
    }

    /// The head of the next block; `None` after the last.
    #[inline]
    pub(super) fn block(&mut self) -> Result<Option<Block>, Fault> {
        let count = self.long()?;
        let rest_bytes = if count < 0 {
            let size = self.length()?;
            Some(self.rest.len() - size)
        } else {
            None
        };
        Ok((count != 0).then_some(Block { count: count.unsigned_abs(), rest_bytes }))
    }

    /// Checks the stated size of a block whose items have been read: readers skip by it.
    #[inline]
    pub(super) fn end_block(&self, block: Block) -> Result<(), Fault> {
        if block.rest_bytes.is_some_and(|expected| expected != self.rest.len()) {
            return Err(Fault::new("the stated size of a block differs from that of its items"));
        }
        Ok(())
    }
}

#[cold]
fn truncated() -> Fault {
    Fault::new("the payload ends before the value does")
}

#[cold]
fn invalid_utf8() -> Fault {
    Fault::new("the string is not valid UTF-8")
}

#[cold]
fn invalid_boolean(byte: u8) -> Fault {
    Fault::new(format!("a boolean must be 0 or 1, not {byte}"))
}

#[cold]
fn overflow(bits: u32) -> Fault {
    Fault::new(format!("the integer does not fit in {bits} bits"))
}

#[cold]
fn invalid_length(length: i64, rest_bytes: usize) -> Fault {
    Fault::new(format!("invalid length {length}: {rest_bytes} bytes remain"))
}

#[cold]
fn invalid_index(index: i64, count: usize, what: &str) -> Fault {
    Fault::new(format!("index {index} is out of range: the {what} has {count} members"))
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

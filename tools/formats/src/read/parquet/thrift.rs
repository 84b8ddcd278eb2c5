//! Scans a struct in Thrift's compact protocol without allocating for its content.
//!
//! The `parquet` crate allocates what a length or a count claims. After a scan, every length is known to be real.

use std::io::{self, Read};

const DEPTH_MAX: usize = 32;

/// Takes the field ids that lead to a value, and the value: an integer, a boolean, or `None` at the end of a struct.
pub(super) type Visit<'a> = dyn FnMut(&[i64], Option<i64>) -> io::Result<()> + 'a;

pub(super) fn scan(from: impl Read, visit: &mut Visit<'_>) -> io::Result<()> {
    Scanner { from, path: Vec::new() }.fields(visit, 0)
}

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "its metadata is malformed")
}

struct Scanner<R> {
    from: R,
    path: Vec<i64>,
}

impl<R: Read> Scanner<R> {
    fn byte(&mut self) -> io::Result<u8> {
        let mut byte = [0];
        self.from.read_exact(&mut byte).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => malformed(),
            _ => error,
        })?;
        Ok(byte[0])
    }

    fn unsigned(&mut self) -> io::Result<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(malformed())
    }

    fn signed(&mut self) -> io::Result<i64> {
        self.unsigned().map(|zigzag| (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    fn skip(&mut self, bytes: u64) -> io::Result<()> {
        (0..bytes).try_for_each(|_| self.byte().map(drop))
    }

    fn fields(&mut self, visit: &mut Visit<'_>, depth: usize) -> io::Result<()> {
        let mut id = 0;
        loop {
            let head = self.byte()?;
            id = match (head >> 4, head & 15) {
                (_, 0) => return visit(&self.path, None),
                (0, _) => i16::try_from(self.signed()?).map_err(|_| malformed())?.into(),
                (delta, _) => id + i64::from(delta),
            };
            self.path.push(id);
            match head & 15 {
                kind @ (1 | 2) => visit(&self.path, Some((kind == 1).into()))?,
                kind => self.value(kind, visit, depth + 1)?,
            }
            self.path.pop();
        }
    }

    /// The kinds are booleans, a byte, three integers, a double, bytes, a list, a set, a map, a struct and a UUID.
    fn value(&mut self, kind: u8, visit: &mut Visit<'_>, depth: usize) -> io::Result<()> {
        match kind {
            _ if depth > DEPTH_MAX => Err(malformed()),
            1..=3 => self.skip(1),
            4..=6 => self.signed().and_then(|value| visit(&self.path, Some(value))),
            7 => self.skip(8),
            8 => self.unsigned().and_then(|bytes| self.skip(bytes)),
            9 | 10 => {
                let head = self.byte()?;
                let count = if head >> 4 == 15 { self.unsigned()? } else { u64::from(head >> 4) };
                (0..count).try_for_each(|_| self.value(head & 15, visit, depth + 1))
            }
            11 => {
                let count = self.unsigned()?;
                let kinds = if count == 0 { 0 } else { self.byte()? };
                let mut kinds = (0..count).flat_map(|_| [kinds >> 4, kinds & 15]);
                kinds.try_for_each(|kind| self.value(kind, visit, depth + 1))
            }
            12 => self.fields(visit, depth),
            13 => self.skip(16),
            _ => Err(malformed()),
        }
    }
}

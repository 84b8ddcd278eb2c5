//! Buffered text for the readers: unpacked, without a byte-order mark, and transcoded to UTF-8.
//!
//! Line ends are as in the input. `decode.rs` says which input may be invalid UTF-8.

use std::io::{self, BufRead, BufReader, Cursor, Read};

const BUFFER_BYTES: usize = 1 << 16;

pub(in crate::read) struct Text {
    from: BufReader<Box<dyn Read>>,
    is_live: bool,
}

impl Text {
    pub(in crate::read) fn new(from: Box<dyn Read>, is_live: bool) -> Self {
        Self { from: BufReader::with_capacity(BUFFER_BYTES, from), is_live }
    }

    #[cfg(test)]
    pub(in crate::read) fn of(bytes: impl Into<Vec<u8>>) -> Self {
        Self::new(Box::new(Cursor::new(bytes.into())), false)
    }

    /// Whether a read may wait for another process, as on a pipe or a terminal.
    pub(in crate::read) fn is_live(&self) -> bool {
        self.is_live
    }

    /// The bytes that can be read without waiting.
    pub(in crate::read) fn buffer(&self) -> &[u8] {
        self.from.buffer()
    }

    /// Puts bytes back, so that they are read next. Each call adds a layer to later reads.
    pub(in crate::read) fn unread(&mut self, mut bytes: Vec<u8>) {
        bytes.extend_from_slice(self.buffer());
        let empty = BufReader::with_capacity(0, Box::new(io::empty()) as Box<dyn Read>);
        let rest = std::mem::replace(&mut self.from, empty).into_inner();
        *self = Self::new(Box::new(Cursor::new(bytes).chain(rest)), self.is_live);
    }
}

impl Read for Text {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.from.read(buf)
    }
}

impl BufRead for Text {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.from.fill_buf()
    }

    #[inline]
    fn consume(&mut self, amount: usize) {
        self.from.consume(amount);
    }
}

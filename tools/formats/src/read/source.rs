//! The bytes of a file, a pipe or a decompressor, whose first bytes can be examined before they are read.
//!
//! Invariant: examining a pipe never waits for more than its first line.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek};
use std::os::unix::fs::FileExt;

use anyhow::Context;

use super::input::{Counter, Options};

/// The bytes that detection sees.
const HEAD_BYTES: usize = 4096;
/// The size of a temporary copy, for formats that cannot be read as a stream.
const SPOOL_BYTES_MAX: u64 = 4 << 30;

pub(super) struct Source {
    /// The first bytes, which `from` yields too.
    pub(super) head: Vec<u8>,
    pub(super) from: Box<dyn Read>,
    /// Whether a read may wait for another process.
    pub(super) is_live: bool,
    /// The regular file with exactly these bytes, if there is one.
    file: Option<File>,
}

impl Source {
    /// Reads a file of any kind, and counts its bytes.
    pub(super) fn file(file: File, counter: &Counter) -> io::Result<Self> {
        if !file.metadata()?.is_file() {
            return Self::stream(Counted::new(file, counter), true);
        }
        let mut head = vec![0; HEAD_BYTES];
        let bytes = file.read_at(&mut head, 0)?;
        head.truncate(bytes);
        let from = Box::new(Counted::new(file.try_clone()?, counter));
        Ok(Self { head, from, is_live: false, file: Some(file) })
    }

    pub(super) fn stream(mut from: impl Read + 'static, is_live: bool) -> io::Result<Self> {
        let (mut head, mut filled) = (vec![0; HEAD_BYTES], 0);
        while filled < HEAD_BYTES && !(is_live && head[..filled].contains(&b'\n')) {
            match from.read(&mut head[filled..]) {
                Ok(0) => break,
                Ok(bytes) => filled += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        head.truncate(filled);
        let from = Box::new(Cursor::new(head.clone()).chain(from));
        Ok(Self { head, from, is_live, file: None })
    }

    /// Decompresses the bytes. `codec` names the format in errors.
    pub(super) fn unpack<R: Read + 'static>(
        self,
        codec: &'static str,
        decoder: impl FnOnce(Box<dyn Read>) -> io::Result<R>,
    ) -> io::Result<Self> {
        Self::stream(Unpacking { from: decoder(self.from)?, codec }, self.is_live)
    }

    /// A seekable file with the bytes. A copy is counted as it is made, so `options` then gets a counter that nobody reads.
    pub(super) fn into_file(self, options: &mut Options) -> anyhow::Result<File> {
        if let Some(mut file) = self.file {
            file.rewind()?;
            return Ok(file);
        }
        options.counter = Counter::default();
        let cannot = || format!("cannot copy {} to a temporary file; check TMPDIR", options.name);
        let mut file = tempfile::tempfile().with_context(cannot)?;
        match io::copy(&mut self.from.take(SPOOL_BYTES_MAX + 1), &mut file) {
            Ok(bytes) if bytes > SPOOL_BYTES_MAX => {
                let limit = SPOOL_BYTES_MAX >> 30;
                let reason = format!(
                    "this format needs a temporary copy, which is limited to {limit} GiB; pass it as an unpacked file"
                );
                return Err(options.bad(0, reason));
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(options.bad(0, error.to_string()));
            }
            Err(error) => return Err(error).with_context(cannot),
        }
        file.rewind().with_context(cannot)?;
        Ok(file)
    }
}

/// Counts what is read. After the end it reads no more, because a terminal would wait again.
pub(super) struct Counted<R> {
    from: R,
    counter: Counter,
    has_ended: bool,
}

impl<R> Counted<R> {
    pub(super) fn new(from: R, counter: &Counter) -> Self {
        Self { from, counter: counter.clone(), has_ended: false }
    }
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.has_ended || buf.is_empty() {
            return Ok(0);
        }
        let bytes = self.from.read(buf)?;
        self.has_ended = bytes == 0;
        self.counter.add(bytes as u64);
        Ok(bytes)
    }
}

/// Reports a decompressor's errors as invalid data, so that no reader takes one for the end of the input.
pub(super) struct Unpacking<R> {
    pub(super) from: R,
    pub(super) codec: &'static str,
}

impl<R: Read> Read for Unpacking<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.from.read(buf).map_err(|error| match error.raw_os_error() {
            Some(_) => error,
            None => io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the {} data is truncated or corrupt ({error})", self.codec),
            ),
        })
    }
}
